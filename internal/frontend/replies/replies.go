// Package replies has the JSON form of what a cluster answers. The HTTP API and kvctl with -o json share it.
// Fields that do not apply are left out.
package replies

import (
	"encoding/base64"
	"time"
	"unicode/utf8"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// APRole is the role that replicas of ap groups report.
const APRole = "replica"

// Reply is the reply to a read or a write of one key.
type Reply struct {
	Outcome store.Outcome `json:"outcome"`
	Found   *bool         `json:"found,omitempty"`
	Content
	Revision *uint64 `json:"revision,omitempty"`
	Replaced *uint64 `json:"replaced,omitempty"`
	Context  string  `json:"context,omitempty"`
	Acked    *int    `json:"acked,omitempty"`
	Wanted   *int    `json:"wanted,omitempty"`
	Proof
	Created *uint64 `json:"created,omitempty"` // cp, reads of a key that exists
	Version *uint64 `json:"version,omitempty"`
	Lease   uint64  `json:"lease,omitempty"` // the key is attached to it
}

// Content is the content of a key. On cp it is value, or value_base64 if it is not UTF-8. On ap it is
// values, and also value if there is exactly one.
type Content struct {
	Value       *string  `json:"value,omitempty"`
	ValueBase64 *string  `json:"value_base64,omitempty"`
	Values      []string `json:"values,omitzero"`
	Fields      []string `json:"fields,omitempty"` // of a map: the field of each entry of values
	// RemainingMS is the remaining lifetime of each entry of values, 0 if it does not expire, or on cp
	// of the value. It is absent if none expires.
	RemainingMS []float64 `json:"remaining_ms,omitempty"`
	// ValuesBase64 is present in addition to values if one of them is not UTF-8.
	ValuesBase64 []string `json:"values_base64,omitempty"`
}

// Proof tells which replica answered and how consistent the answer is.
type Proof struct {
	LevelAsked  string   `json:"level_asked,omitempty"`
	LevelServed string   `json:"level_served,omitempty"`
	Node        string   `json:"node,omitempty"`
	Group       string   `json:"group,omitempty"`
	Role        string   `json:"role,omitempty"`
	Term        uint64   `json:"term,omitempty"`
	WaitedMS    *float64 `json:"waited_ms,omitempty"`
	StalenessMS *float64 `json:"staleness_ms,omitempty"`
	Degraded    *bool    `json:"degraded,omitempty"`

	WaitedFor string `json:"-"`
	Vector    string `json:"-"` // ap: what the replica has applied
}

// ProofOf returns the JSON form of a proof. It is empty if no node answered.
func ProofOf(p store.Proof) (out Proof) {
	if p.Node == "" {
		return out
	}
	waited := format.Milliseconds(p.Waited)
	out = Proof{Node: p.Node, Group: p.Group.String(), Role: p.Role, Term: p.Term, WaitedMS: &waited, WaitedFor: p.WaitedFor, Vector: p.Vector}
	if p.Served != store.LevelDefault {
		out.LevelAsked, out.LevelServed, out.Degraded = p.Asked.String(), p.Served.String(), &p.Degraded
	}
	if p.Fresh {
		staleness := format.Milliseconds(p.Staleness)
		out.StalenessMS = &staleness
	}
	return out
}

// SetValue sets the value of a key that has one.
func (c *Content) SetValue(v []byte) {
	text := string(v)
	if utf8.Valid(v) {
		c.Value = &text
		return
	}
	text = base64.StdEncoding.EncodeToString(v)
	c.ValueBase64 = &text
}

// SetValues sets the values of an ap key, and its value if there is exactly one.
func (c *Content) SetValues(values [][]byte, fields []string, remaining []time.Duration) {
	c.Values, c.Fields = []string{}, fields
	text := true
	for _, v := range values {
		c.Values = append(c.Values, string(v))
		text = text && utf8.Valid(v)
	}
	for _, v := range values {
		if !text {
			c.ValuesBase64 = append(c.ValuesBase64, base64.StdEncoding.EncodeToString(v))
		}
	}
	c.setRemaining(remaining...)
	if len(values) == 1 {
		c.SetValue(values[0])
	}
}

func (c *Content) setRemaining(remaining ...time.Duration) {
	for _, d := range remaining {
		c.RemainingMS = append(c.RemainingMS, format.Milliseconds(d))
	}
}

// EncodeContext returns the text of a context.
func EncodeContext(context []byte) string { return base64.RawURLEncoding.EncodeToString(context) }

// Read returns the reply to a read that was answered.
func Read(item client.Item) Reply {
	r := Reply{Outcome: store.OK, Found: &item.Found, Proof: ProofOf(item.Proof)}
	if item.Proof.Role == APRole {
		r.Context = EncodeContext(item.Context)
		r.SetValues(item.Values, item.Fields, item.Remaining)
		return r
	}
	r.Revision = &item.Revision
	if item.Found {
		r.Created, r.Version, r.Lease = &item.Created, &item.Version, item.Lease
		r.SetValue(item.Value)
		r.setRemaining(item.Remaining...)
	}
	return r
}

// Write returns the reply to a write that ended with err. After Conflict it has what the condition saw.
func Write(result client.Result, err error) Reply {
	r := Reply{Outcome: store.OutcomeOf(err), Proof: ProofOf(result.Proof)}
	code := store.Code("")
	if err != nil {
		code = store.AsError(err).Code
	}
	switch {
	case code == store.Conflict && (result.Revision > 0 || !result.Found): // otherwise the keyspace is ap, and the error has no value
		r.Found, r.Revision = &result.Found, &result.Revision
		if result.Found {
			r.SetValue(result.Value)
		}
		return r
	case code == store.NotReplicated, err == nil && result.Proof.Role == APRole:
		r.Acked, r.Wanted, r.Context = &result.Acked, &result.Wanted, EncodeContext(result.Context)
	case err == nil:
		r.Revision, r.Replaced, r.Lease = &result.Revision, &result.Replaced, result.Lease
	default:
		return r
	}
	if result.Value != nil { // the sum of an increment
		r.SetValue(result.Value)
	}
	return r
}
