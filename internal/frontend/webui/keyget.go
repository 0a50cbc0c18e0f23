package webui

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/browse"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// This file reads the chosen key for the browser of keys: its value, its replicas and its history.

const (
	replicaTimeout = time.Second      // after which a replica counts as unreachable
	historyTimeout = 20 * time.Second // to read the changes of a key
	historySize    = 20               // changes that are shown
	previewValues  = 4                // values in a preview
	previewBytes   = 120              // of each of them
)

// getRequest asks for a key.
type getRequest struct {
	Keyspace string `json:"keyspace"`
	Key      string `json:"key"`
	At       string `json:"at"`    // the replica whose values are wanted, if it answers
	Known    string `json:"known"` // the Version whose values the browser has
}

// keyDetail is a key as one replica holds it, and a summary of each replica.
type keyDetail struct {
	Mode     string        `json:"mode"`
	Conflict string        `json:"conflict,omitempty"`
	At       string        `json:"at"`      // empty if no replica answers
	Version  string        `json:"version"` // see versionOf
	Values   [][]byte      `json:"values"`  // nil if the browser has them
	Fields   []string      `json:"fields"`  // likewise
	TTLs     []float64     `json:"ttls_ms"` // of each value; 0 is none
	Revision uint64        `json:"revision,omitempty"`
	Lease    uint64        `json:"lease,omitempty"`
	Replicas []heldSummary `json:"replicas"`
}

// heldSummary describes what one replica holds of a key.
type heldSummary struct {
	Node string `json:"node"`
	// State is same or unreachable; on cp also behind, and on ap differs. The replica is compared
	// with the most advanced replica on cp, and with that of keyDetail.At on ap.
	State    string  `json:"state"`
	Why      string  `json:"why,omitempty"`
	Revision uint64  `json:"revision,omitempty"`
	Written  uint64  `json:"written,omitempty"` // ap: the time of the newest value, in ms since the Unix epoch
	Preview  preview `json:"preview"`
}

// held is the answer of one replica.
type held struct {
	node    string
	item    store.Item // without values if the key is absent
	applied uint64     // cp: the revision of the group
	err     error
}

// getKey reads a key from each of its replicas directly, so that it also answers without a majority.
func (p *Page) getKey(r *http.Request, in getRequest) (any, error) {
	if err := contract.CheckKey(in.Key); err != nil {
		return nil, err
	}
	k, err := p.currentKeyspace(r.Context(), in.Keyspace)
	if err != nil {
		return nil, err
	}
	all, err := p.readReplicas(r.Context(), k, in.Key)
	if err != nil {
		return nil, err
	}
	shown := chooseReplica(all, in.At, p.cfg.From)
	item := shown.item
	d := keyDetail{
		Mode: k.Mode.String(), Conflict: policyOf(k), At: shown.node, Revision: item.Revision, Lease: item.Lease,
		Version: versionOf(k.ID, item.Revision, item.Fields, item.Values),
	}
	if d.Version != in.Known {
		d.Values, d.Fields = item.Values, item.Fields
	}
	for _, ttl := range item.Remaining {
		d.TTLs = append(d.TTLs, format.Milliseconds(ttl))
	}
	reference, unlike := shown, "differs"
	if k.Mode == store.CP {
		reference, unlike = chooseReplica(all, "", ""), "behind"
	}
	for _, h := range all {
		d.Replicas = append(d.Replicas, h.summary(reference.item, unlike))
	}
	return d, nil
}

// readReplicas returns the response of each replica of a key, or Denied.
func (p *Page) readReplicas(ctx context.Context, k shard.Keyspace, key string) ([]held, error) {
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	members := slices.Sorted(slices.Values(k.Members(k.Shard(key))))
	all := make([]held, len(members))
	clusterstate.Each(members, func(i int, node string) {
		page, err := p.readReplica(ctx, k, node, key)
		all[i] = held{node: node, applied: page.Revision, err: err}
		if len(page.Items) > 0 {
			all[i].item = page.Items[0]
		}
	})
	if i := slices.IndexFunc(all, func(h held) bool { return errors.Is(h.err, store.Denied) }); i >= 0 {
		return nil, all[i].err
	}
	return all, nil
}

// chooseReplica returns the replica of the node wanted, if that node has answered. Otherwise it returns the
// most advanced replica. Among equal ones it prefers a replica with the key, and then the node near. It
// returns the zero value if no node has answered.
func chooseReplica(all []held, wanted, near string) (best held) {
	rank := func(h held) []uint64 {
		return []uint64{oneIf(h.node == wanted), h.applied, oneIf(len(h.item.Values) > 0), oneIf(h.node == near)}
	}
	for _, h := range all {
		if h.err == nil && (best.node == "" || slices.Compare(rank(h), rank(best)) > 0) {
			best = h
		}
	}
	return best
}

func oneIf(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// summary describes the replica. Its state is unlike if it holds other writes than reference.
func (h held) summary(reference store.Item, unlike string) heldSummary {
	s := heldSummary{Node: h.node, State: "same", Revision: h.item.Revision, Preview: previewOf(h.item.Fields, h.item.Values)}
	switch {
	case h.err != nil:
		s.State, s.Why = "unreachable", h.err.Error()
	case !slices.Equal(writesOf(h.item), writesOf(reference)):
		s.State = unlike
	}
	for _, sibling := range h.item.Siblings {
		s.Written = max(s.Written, sibling.Stamp>>16)
	}
	return s
}

// writesOf identifies what an item holds: on cp by its revision, on ap by the dots of its siblings. A delete
// can change a counter without changing its dots, so the values count too.
func writesOf(item store.Item) []string {
	writes := []string{versionOf(0, item.Revision, item.Fields, item.Values)}
	for _, s := range item.Siblings {
		writes = append(writes, s.Dot)
	}
	slices.Sort(writes)
	return writes
}

// versionOf returns a digest of all that a read shows of a key, or "" if the key is absent. It includes the ID
// of the keyspace, because a later keyspace of the same name repeats revisions.
func versionOf(keyspace, revision uint64, fields []string, values [][]byte) string {
	if len(values) == 0 {
		return ""
	}
	digest := sha256.New()
	fmt.Fprintf(digest, "%d %d %q", keyspace, revision, fields)
	for _, v := range values {
		fmt.Fprintf(digest, " %d:", len(v))
		digest.Write(v)
	}
	return fmt.Sprintf("%x", digest.Sum(nil))
}

// preview is the beginning of the first values of a key.
type preview struct {
	Values []previewValue `json:"values"`
	Count  int            `json:"count"` // of all values
}

type previewValue struct {
	Field string `json:"field,omitempty"`
	Start []byte `json:"start"`
	Size  int    `json:"size"`
}

func previewOf(fields []string, values [][]byte) preview {
	p := preview{Values: []previewValue{}, Count: len(values)}
	for i, v := range values[:min(len(values), previewValues)] {
		shown := previewValue{Start: v[:min(len(v), previewBytes)], Size: len(v)}
		if i < len(fields) {
			shown.Field = shorten(fields[i])
		}
		p.Values = append(p.Values, shown)
	}
	return p
}

// pastChange is a change in the history of a key.
type pastChange struct {
	Revision uint64  `json:"revision,omitempty"` // on cp only
	Did      string  `json:"did"`                // written, deleted, expired or browse.GapText
	Preview  preview `json:"preview"`            // of the key after the change
}

// historyRequest asks for the history of a key.
type historyRequest struct {
	keyRequest
	At string `json:"at"` // as in getRequest
}

// historyNode returns the node at which to read a history. On ap it is the one whose value getKey returns. On cp
// all replicas have the same changes, and it is one that reaches a majority.
func (p *Page) historyNode(ctx context.Context, k shard.Keyspace, in historyRequest) (string, error) {
	if k.Mode == store.AP {
		all, err := p.readReplicas(ctx, k, in.Key)
		if node := chooseReplica(all, in.At, p.cfg.From).node; node != "" || err != nil {
			return node, err
		}
	}
	c, err := p.clients.at(ctx, "")
	if err != nil {
		return "", err
	}
	page, err := c.Keyspace(k.Name).Read(ctx, store.Query{Key: in.Key}, client.In(c.NewSession()))
	return page.Proof.Node, err
}

// keyHistory returns the newest changes of a key, and says which replica they come from and how complete they are.
func (p *Page) keyHistory(r *http.Request, in historyRequest) (any, error) {
	if err := contract.CheckKey(in.Key); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), historyTimeout)
	defer cancel()
	k, err := p.currentKeyspace(ctx, in.Keyspace)
	if err != nil {
		return nil, err
	}
	node, err := p.historyNode(ctx, k, in)
	if err != nil {
		return nil, err
	}
	c, err := p.clients.at(ctx, node)
	if err != nil {
		return nil, err
	}
	h, err := browse.HistoryOf(ctx, c, k.Name, in.Key, historySize, client.In(c.NewSession()))
	if err != nil {
		return nil, err
	}
	changes := []pastChange{}
	for _, change := range h.Changes {
		past := pastChangeOf(change)
		if k.Mode == store.CP && !change.Gap {
			past.Revision = change.Revision
		}
		changes = append(changes, past)
	}
	return map[string]any{"at": node, "changes": changes, "unconfirmed": h.Unconfirmed, "complete": h.Complete(), "reach": h.Reach()}, nil
}

func pastChangeOf(c browse.Change) pastChange {
	e := c.Event
	did, values := "written", e.Values
	switch {
	case c.Gap:
		did = browse.GapText
	case e.Expired:
		did = "expired"
	case e.Deleted:
		did = "deleted"
	case len(values) == 0:
		values = [][]byte{e.Value}
	}
	return pastChange{Did: did, Preview: previewOf(e.Fields, values)}
}
