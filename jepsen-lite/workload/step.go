package workload

import (
	"cmp"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// script decides what one client does next. observe receives what the answer to a step showed.
type script interface {
	next() step
	observe(step, observation)
}

// step is one operation to do.
type step struct {
	kind   history.Kind
	space  *shard.Keyspace
	key    string
	field  string // of a map: the field to put or remove
	value  string // to write; of a delete, its id
	expect string // of a cas
	level  store.Level
	bound  time.Duration // of level bounded
	w      store.W       // ap: how many replicas must acknowledge a write
	covers *observation  // ap: the read that this write covers
	blind  bool          // siblings: write without covering any value

	anyMode  bool // the request must be valid on cp and on ap
	migrates bool // of a lock: see Config

	delta    int64         // of an incr
	txn      *store.Txn    // of a txn
	lists    appending     // of a txn: what it does with lists; txn is then nil
	page     int           // of a scan or a count with prefix key: items per page
	reverse  bool          // of a scan
	ttl      time.Duration // of a put or a lock
	ttlSteps []store.Step  // of a put: a transaction that is sent in its place, or nil
	lease    leaseRef      // of a keepalive or a revoke
	guard    *guard        // of a fenced put
	heldLock *client.Lock  // of an unlock

	// widePrefix makes a Go client scan this prefix in all groups, in place of key. See scanWide.
	widePrefix string

	via        string // of a get: see history.Call
	allGroups  bool   // of a get via a watch: that has the key as its prefix
	newSession bool   // the step is the first of a session

	watched bool // Redis: a get begins with WATCH, and a cas relies on the WATCH of that get

	localRead bool // for a strong get: read the contacted node's replica, if the target allows it
	directCall
}

// directCall is a call to one node, without a client that would route it to the leader.
type directCall struct {
	direct  Direct
	at      string
	group   store.GroupID
	timeout time.Duration
}

// guard is a lock and the fence that a write carries.
type guard struct {
	lock  string
	fence client.Fence
}

// observation is what an answer showed of a key. If known is false, it showed nothing.
type observation struct {
	known   bool
	values  []string // as served; none if the key was absent
	held    []string // ap: all siblings, as covered by the context
	context []byte   // ap
	name    []byte   // ap: the context of a write

	items []history.Item // found by a scan, or by the gets of a txn
	lease leaseRef       // created by a put with a TTL
	lock  *client.Lock   // held since this answer
}

// request returns the read or the command of the step.
func (s step) request() history.Request {
	r := history.Request{Keyspace: s.space.Name, Mode: s.space.Mode, Policy: s.space.Policy}
	if s.kind == history.Get || s.kind == history.Scan || s.kind == history.Count {
		r.Query = new(s.query())
		return r
	}
	r.Command = s.command()
	if s.covers != nil {
		r.Covers = append([]string{}, s.covers.held...)
	}
	return r
}

// call returns the step as the history records it.
func (s step) call() history.Call {
	c := s.request().Call()
	// Scans and locks have no request of their own, and the store does not get the label of a delete.
	c.Kind, c.Value, c.Via = s.kind, s.value, s.via
	switch {
	case s.kind == history.Scan || s.kind == history.Count:
		c.Key, c.Prefix, c.Reverse = "", cmp.Or(s.widePrefix, s.key), s.reverse
	case s.lists != nil:
		c.Then = s.lists
	}
	if s.guard != nil {
		c.Lock, c.Guard = s.guard.lock, s.guard.fence.Revision
	}
	return c
}

// levelName returns the name of a level, with its bound if it has one.
func levelName(level store.Level, bound time.Duration) string {
	if level == store.Bounded {
		return level.String() + ":" + bound.String()
	}
	return level.String()
}

func (s step) query() store.Query {
	// On lww the hidden siblings are requested too, because the context covers them.
	return store.Query{Key: s.key, Level: s.level, Bound: s.bound, Siblings: s.space.Mode == store.AP && !s.anyMode}
}

func (s step) command() store.Command {
	c := store.Command{Op: store.Put, Key: s.key, Field: s.field, Value: []byte(s.value), Blind: s.blind, TTL: s.ttl, W: s.w}
	switch s.kind {
	case history.Incr:
		return store.Command{Op: store.Increment, Key: s.key, Delta: s.delta, W: s.w}
	case history.Add:
		return store.Command{Op: store.Put, Key: s.key, Field: s.value, W: s.w}
	case history.Remove:
		return store.Command{Op: store.Delete, Key: s.key, Field: cmp.Or(s.field, s.value), W: s.w}
	case history.Txn:
		return store.Command{Op: store.Transact, Txn: s.txn}
	case history.DeletePrefix:
		return store.Command{Op: store.DeletePrefix, Prefix: s.key}
	case history.KeepAlive:
		return store.Command{Op: store.KeepAlive, Lease: s.lease.id}
	case history.Revoke:
		return store.Command{Op: store.Revoke, Lease: s.lease.id}
	case history.Delete:
		c.Op, c.Value = store.Delete, nil
	case history.CAS:
		c.If = store.Condition{Kind: store.IfValue, Value: []byte(s.expect)}
	}
	if s.covers != nil {
		c.Context = s.covers.context
	}
	return c
}

// read converts the answer to a get.
func (s step) read(page store.Page, err error) (history.Answer, observation) {
	a := misreported(s.request().ReadAnswer(page, err))
	if err != nil {
		return a, observation{}
	}
	saw := observation{known: true, values: a.Values, context: page.Context}
	for _, item := range page.Items {
		for _, sibling := range item.Siblings {
			saw.held = append(saw.held, string(sibling.Value))
		}
	}
	return a, saw
}

// wrote converts the answer to a write. A cas whose condition did not hold also shows the current
// value.
func (s step) wrote(r store.Result, err error) (history.Answer, observation) {
	a := misreported(s.request().WriteAnswer(r, err))
	switch {
	case s.kind == history.CAS && a.Code == store.Conflict:
		return a, observation{known: true, values: a.Values}
	case err != nil:
	case s.space.Mode == store.AP:
		return a, observation{name: r.Context}
	case s.kind == history.Put:
		return a, observation{lease: leaseRef{r.Lease, r.Proof.Group.Shard}}
	case s.kind == history.Txn:
		return a, observation{known: true, items: itemsRead(s.txn, r)}
	}
	return a, observation{}
}

func answer(p store.Proof, err error) history.Answer { return misreported(history.AnswerOf(p, err)) }

// misreported returns a, unless a planted bug changes its outcome.
func misreported(a history.Answer) history.Answer {
	if mutant.M19 && a.Outcome == store.Unclear {
		a.Outcome, a.Code = store.Failed, store.Unavailable
	}
	return a
}

func texts(values [][]byte) []string {
	out := make([]string, len(values))
	for i, v := range values {
		out[i] = string(v)
	}
	return out
}
