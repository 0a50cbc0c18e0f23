package webui

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// opRequest is a read or a write of one key.
type opRequest struct {
	Do       string  `json:"do"` // get, put, delete
	At       string  `json:"at"` // the node that receives the request; "" for any
	Keyspace string  `json:"keyspace"`
	Key      string  `json:"key"`
	Value    string  `json:"value"`
	Level    string  `json:"level"`
	Client   string  `json:"client"`  // name on the timeline and in the history
	Session  string  `json:"session"` // token from the previous reply
	Context  string  `json:"context"` // ap: from the read whose values a write replaces
	Blind    bool    `json:"blind"`   // siblings: add a value without replacing any
	W        string  `json:"w"`       // ap: replicas that must acknowledge a write
	Timeout  float64 `json:"timeout_ms"`
}

// opReply is the result of an operation. Its fields are named as in the output of kvctl -o json.
type opReply struct {
	ID       int64         `json:"id"`
	Outcome  store.Outcome `json:"outcome"`
	Found    *bool         `json:"found,omitempty"`
	Values   []shownValue  `json:"values"`
	Revision uint64        `json:"revision,omitempty"`
	Replaced uint64        `json:"replaced,omitempty"`
	Context  string        `json:"context,omitempty"`
	Acked    int           `json:"acked,omitempty"`
	Wanted   int           `json:"wanted,omitempty"`
	Proof    *proof        `json:"proof,omitempty"`
	Session  string        `json:"session"`
	TookMS   float64       `json:"took_ms"`
	Error    *failure      `json:"error,omitempty"`
}

// opBegan and opEnded are the events that put an operation on the timeline.
type opBegan struct {
	ID       int64   `json:"id"`
	T        float64 `json:"t"`
	Client   string  `json:"client"`
	At       string  `json:"at"`
	Do       string  `json:"do"`
	Keyspace string  `json:"keyspace"`
	Key      string  `json:"key"`
	Value    string  `json:"value,omitempty"`
	Level    string  `json:"level,omitempty"`
	Blind    bool    `json:"blind,omitempty"`
}

type opEnded struct {
	ID      int64         `json:"id"`
	T       float64       `json:"t"`
	Outcome store.Outcome `json:"outcome"`
	Code    store.Code    `json:"code,omitempty"`
	Node    string        `json:"node,omitempty"`
	Values  []string      `json:"values,omitempty"`
}

// maxLabel is the maximum length in bytes of a key or a value on the timeline.
const maxLabel = 60

func shorten(s string) string { return format.Shorten(s, maxLabel) }

// clientName matches the client names that a browser may choose.
var clientName = regexp.MustCompile(`^[a-z0-9 -]{1,24}$`)

// operate runs one operation. If the store rejects the operation, that is a result and not an
// error. Errors are invalid requests and sessions that are busy.
func (p *Page) operate(r *http.Request, in opRequest) (any, error) {
	if !clientName.MatchString(in.Client) {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("client is %.40q", in.Client), Try: "up to 24 of a to z, 0 to 9, space and -"}
	}
	if in.At != "" && !slices.Contains(p.cfg.Cluster.Nodes(), in.At) {
		return nil, noNode(in.At, p.cfg.Cluster.Nodes())
	}
	if !p.opLog.lockSession(in.Client) {
		return nil, &store.Error{Code: store.Overloaded, Msg: in.Client + " has an operation in progress, and a session does one at a time", Try: "again when it has finished, or as another client"}
	}
	defer p.opLog.unlockSession(in.Client)
	o, err := p.prepare(r.Context(), in)
	if err != nil {
		return nil, err
	}
	p.syncRecording(r.Context())
	before, began := p.lastState.Load(), time.Now()
	reply := o.run(r.Context())
	p.pollNow()
	p.updateRecording(func(r *recording) { r.addOperation(before, began, o, reply) })
	return reply, nil
}

// op is a validated opRequest.
type op struct {
	page     *Page
	in       opRequest
	keyspace shard.Keyspace
	at       *client.Client

	session    *client.Session
	level      store.Level
	bound      time.Duration
	w          store.W
	request    history.Request
	timeout    time.Duration
	valuesRead [][]byte // result of a read
}

func (p *Page) prepare(ctx context.Context, in opRequest) (o *op, err error) {
	o = &op{page: p, in: in, timeout: defaultTimeout}
	if in.Timeout != 0 {
		o.timeout = time.Duration(in.Timeout * float64(time.Millisecond))
	}
	if !(o.timeout > 0 && o.timeout <= maxTimeout) {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("timeout_ms is %g, it must be above 0 and at most %d", in.Timeout, maxTimeout.Milliseconds()), Try: "2000"}
	}
	if in.Do != "get" && in.Do != "put" && in.Do != "delete" {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("unknown action %.40q in the field do", in.Do), Try: "get, put or delete"}
	}
	if err := cmp.Or(contract.CheckKey(in.Key), contract.CheckValue([]byte(in.Value))); err != nil {
		return nil, err
	}
	if o.level, o.bound, err = store.ParseLevelBound(in.Level); err != nil {
		return nil, err
	}
	if o.w, err = store.ParseW(in.W); err != nil {
		return nil, err
	}
	causalContext, err := base64.RawURLEncoding.DecodeString(in.Context)
	if err != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the context %.40q is not valid", in.Context), Try: "the context of a read"}
	}
	covers, known := p.opLog.coversOf(in.Context)
	if in.Context != "" && !known {
		return nil, &store.Error{Code: store.Invalid, Msg: "the context belongs to a read that is unknown to the web UI", Try: "read the key again"}
	}
	if o.at, err = p.clients.at(ctx, in.At); err != nil {
		return nil, err
	}
	if o.session, err = o.at.ResumeSession(in.Session); err != nil {
		return nil, err
	}
	o.keyspace, err = p.keyspace(ctx, in.Keyspace)
	o.request = o.requestWith(causalContext, covers)
	return o, err
}

// requestWith returns the query or the command of the operation. A write replaces covers, which are the values of its
// context.
func (o *op) requestWith(causalContext []byte, covers []string) history.Request {
	r := history.Request{Keyspace: o.keyspace.Name, Mode: o.keyspace.Mode, Policy: o.keyspace.Policy}
	switch o.in.Do {
	case "get":
		r.Query = &store.Query{Key: o.in.Key, Level: o.level, Bound: o.bound, Siblings: r.Mode == store.AP}
		return r
	case "delete":
		r.Command = store.Command{Op: store.Delete, Key: o.in.Key, Blind: o.in.Blind, W: o.w}
	default:
		r.Command = store.Command{Op: store.Put, Key: o.in.Key, Value: []byte(o.in.Value), Blind: o.in.Blind, W: o.w}
	}
	if len(causalContext) > 0 {
		r.Command.Context, r.Covers = causalContext, covers
	}
	return r
}

// run executes the operation, publishes its beginning and end, and adds both to the history. The
// call is recorded before the request is sent, and the answer after the response has arrived.
func (o *op) run(ctx context.Context) opReply {
	in := o.in
	start := time.Now()
	id := o.page.opLog.invoke(o.historyCall())
	o.page.broker.publish("began", opBegan{
		ID: id, T: millis(start), Client: in.Client, At: in.At, Do: in.Do, Keyspace: in.Keyspace,
		Key: shorten(in.Key), Value: shorten(in.Value), Level: in.Level, Blind: in.Blind,
	})
	var reply opReply
	var a history.Answer
	if in.Do == "get" {
		reply, a = o.read(ctx)
	} else {
		reply, a = o.write(ctx)
	}
	o.page.opLog.complete(id, a)
	reply.ID, reply.Session, reply.TookMS = id, o.session.Token(), time.Since(start).Seconds()*1000
	e := opEnded{ID: id, T: millis(time.Now()), Outcome: reply.Outcome}
	for _, v := range reply.Values {
		e.Values = append(e.Values, shorten(v.Text))
	}
	if reply.Proof != nil {
		e.Node = reply.Proof.Node
		reply.Proof.Vector = o.page.actors.Expand(reply.Proof.Group, reply.Proof.Vector)
	}
	if reply.Error != nil {
		e.Code = reply.Error.Code
	}
	o.page.broker.publish("ended", e)
	return reply
}

func (o *op) read(ctx context.Context) (opReply, history.Answer) {
	page, err := o.at.Keyspace(o.keyspace.Name).Read(ctx, *o.request.Query, client.In(o.session), client.WithTimeout(o.timeout))
	a := o.request.ReadAnswer(page, err)
	reply := opReply{Outcome: a.Outcome, Found: a.Found, Values: []shownValue{}, Context: a.Context, Proof: proofOf(page.Proof, o.keyspace.Mode)}
	if err != nil {
		reply.Error = failureOf(err)
		return reply, a
	}
	var held []string
	for _, item := range page.Items {
		reply.Values, o.valuesRead = showValues(item.Values), item.Values
		for _, s := range item.Siblings {
			held = append(held, historyValue(s.Value))
		}
	}
	a.Value, a.Values = historyValue([]byte(a.Value)), historyValues(o.valuesRead)
	if o.keyspace.Mode == store.AP {
		o.page.opLog.addCovers(reply.Context, held)
	} else {
		reply.Revision = *a.Revision
	}
	return reply, a
}

func (o *op) write(ctx context.Context) (opReply, history.Answer) {
	c := o.request.Command
	r, err := o.at.Keyspace(o.keyspace.Name).Write(ctx, c, client.In(o.session), client.WithTimeout(o.timeout))
	a := o.request.WriteAnswer(r, err)
	reply := opReply{Outcome: a.Outcome, Values: []shownValue{}, Proof: proofOf(r.Proof, o.keyspace.Mode), Acked: r.Acked, Wanted: r.Wanted}
	if o.keyspace.Mode == store.AP {
		a.Dot = token.DotOfWrite(o.session.Token(), o.keyspace.Group(c.Key), c.Key, r.Context)
	}
	switch {
	case err != nil:
		reply.Error = failureOf(err)
	case o.keyspace.Mode == store.CP:
		reply.Revision, reply.Replaced = r.Revision, r.Replaced
	default:
		reply.Context = base64.RawURLEncoding.EncodeToString(r.Context)
	}
	return reply, a
}

// historyValues returns values as they appear in the history.
func historyValues(values [][]byte) []string {
	out := make([]string, len(values))
	for i, v := range values {
		out[i] = historyValue(v)
	}
	return out
}

// proof describes how an answer was produced and how fresh it is.
type proof struct {
	Node        string   `json:"node"`
	Group       string   `json:"group"`
	Role        string   `json:"role"`
	Term        uint64   `json:"term,omitempty"`
	Vector      string   `json:"vector,omitempty"`
	Asked       string   `json:"level_asked,omitempty"`
	Served      string   `json:"level_served,omitempty"`
	WaitedMS    float64  `json:"waited_ms"`
	WaitedFor   string   `json:"waited_for,omitempty"`
	StalenessMS *float64 `json:"staleness_ms,omitempty"`
	PACELC      string   `json:"pacelc,omitempty"`
}

func proofOf(p store.Proof, mode store.Mode) *proof {
	if p.Node == "" {
		return nil
	}
	out := &proof{
		Node: p.Node, Group: p.Group.String(), Role: p.Role, Term: p.Term, Vector: p.Vector,
		WaitedMS: p.Waited.Seconds() * 1000, WaitedFor: p.WaitedFor,
	}
	if p.Served != store.LevelDefault {
		out.Asked, out.Served, out.PACELC = p.Asked.String(), p.Served.String(), p.Served.PACELC(mode)
	}
	if p.Fresh {
		out.StalenessMS = new(p.Staleness.Seconds() * 1000)
	}
	return out
}

// shownValue is a value for display. Long values are clipped, and binary ones are encoded in
// base64.
type shownValue struct {
	Text    string `json:"text"`
	Size    int    `json:"size"`
	Binary  bool   `json:"binary,omitempty"`
	Clipped bool   `json:"clipped,omitempty"`
}

// clipAt is the number of bytes of a value that are shown.
const clipAt = 4 << 10

func showValue(v []byte) shownValue {
	s := shownValue{Size: len(v), Binary: !utf8.Valid(v), Clipped: len(v) > clipAt}
	if s.Clipped {
		v = v[:clipAt]
		for !s.Binary && !utf8.Valid(v) {
			v = v[:len(v)-1]
		}
	}
	s.Text = string(v)
	if s.Binary {
		s.Text = base64.StdEncoding.EncodeToString(v)
	}
	return s
}

func showValues(values [][]byte) []shownValue {
	out := []shownValue{}
	for _, v := range values {
		out = append(out, showValue(v))
	}
	return out
}
