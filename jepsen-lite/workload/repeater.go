package workload

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Direct is a target whose nodes can be called individually, without a client that routes and
// retries. No fault may cut these connections.
type Direct interface {
	KV(name string) (kvpb.KVClient, error)
}

// repeater is a client that repeats earlier requests, soon or long after the first attempt, at any
// node, whether or not they were answered. It has its own exactly-once session. Occasionally it
// names a session that the group does not know, as a client does whose session was evicted.
type repeater struct {
	*process
	direct Direct
	prefix string // of all its keys, which are in one group
	node   string // last known leader of the group; "" if unknown

	sessionLimit uint64 // see Config

	session uint64
	number  uint64
	sent    []pastRequest
}

// pastRequest is a request that may be repeated.
type pastRequest struct {
	step
	request store.Request
}

// Chances of a repeater in percent, and the number of requests that it may repeat.
const (
	chanceRepeat         = 50
	chanceUnknownSession = 4
	chanceFillTable      = 2
	chanceMove           = 20
	openRequests         = 24
)

func (r *repeater) operate(ctx context.Context) error {
	if r.session == 0 {
		r.openSession(ctx)
		return nil
	}
	if r.sessionLimit > 0 && r.node != "" && r.rng.IntN(100) < chanceFillTable {
		r.fillTable(ctx)
	}
	var s pastRequest
	switch n := r.rng.IntN(100); {
	case n < chanceRepeat && len(r.sent) > 0:
		s = r.sent[r.rng.IntN(len(r.sent))]
	default:
		s = r.newRequest(n >= 100-chanceUnknownSession)
	}
	r.send(ctx, s)
	return nil
}

// newRequest returns a new request. If bogus is set, the request names an unknown session. It still
// takes the next number of the real session, and may be repeated like any other.
func (r *repeater) newRequest(bogus bool) pastRequest {
	r.number++
	s := pastRequest{step: r.script.next(), request: store.Request{Session: r.session, Number: r.number}}
	for s.kind == history.Get {
		s.step = r.script.next()
	}
	if bogus {
		s.request.Session = r.session + 1_000_000_000
	}
	r.sent = append(r.sent, s)
	if len(r.sent) > openRequests {
		r.sent = slices.Delete(r.sent, 0, 1)
	}
	return s
}

// openSession opens the exactly-once session, which the history does not record. If it fails, the
// next tick tries again.
func (r *repeater) openSession(ctx context.Context) {
	space := r.script.next().space
	result, err := r.call(ctx, r.groupOf(space, r.prefix), store.Command{Op: store.OpenSession})
	if err == nil {
		r.session = result.Revision
	}
	r.followKeyspace(ctx, space.Name, answer(result.Proof, err))
}

// fillTable opens so many sessions at the last known leader that it evicts those of the clients, and abandons them.
func (r *repeater) fillTable(ctx context.Context) {
	kv, err := r.direct.KV(r.node)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	group := r.groupOf(r.script.next().space, r.prefix)
	var opening sync.WaitGroup
	for range r.sessionLimit {
		opening.Go(func() {
			// After an error the table is less full.
			_, _ = kv.Write(ctx, &kvpb.WriteRequest{KeyspaceId: group.Keyspace, Shard: group.Shard, Op: kvpb.Op_OP_OPEN_SESSION})
		})
	}
	opening.Wait()
}

func (r *repeater) send(ctx context.Context, s pastRequest) {
	call := s.call()
	call.Request = fmt.Sprintf("%d-%d", s.request.Session, s.request.Number)
	if s.space.Groups > 1 || r.migrates { // the sessions of different groups may have the same ID
		call.Request += fmt.Sprintf("/%d", r.id)
	}
	id := r.invokeAt(r.node, call)
	c := s.command()
	c.Request = s.request
	c.Request.Lowest = r.sent[0].request.Number
	result, err := r.call(ctx, r.groupOf(s.space, r.prefix), c)
	a, _ := s.wrote(result, err)
	r.complete(id, a)
	r.followKeyspace(ctx, s.space.Name, a)
	if (r.recovers || r.migrates || r.sessionLimit > 0) && a.Code == store.SessionExpired && s.request.Session == r.session {
		r.session = 0 // its requests are still repeated
	}
}

// call sends the command once, to the last known leader or to a random node.
func (r *repeater) call(ctx context.Context, group store.GroupID, c store.Command) (store.Result, error) {
	if r.node == "" || r.rng.IntN(100) < chanceMove {
		nodes := r.target.Nodes()
		r.node = nodes[r.rng.IntN(len(nodes))]
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	kv, err := r.direct.KV(r.node)
	if err != nil {
		r.node = ""
		return store.Result{}, &store.Error{Code: store.Unavailable, Cause: err}
	}
	request := protocol.ToCommand(c)
	request.KeyspaceId, request.Shard = group.Keyspace, group.Shard
	response, err := kv.Write(ctx, request)
	if err != nil {
		r.node = ""
		return store.Result{}, mayBeApplied(err)
	}
	result, err := protocol.FromResult(response)
	if e := store.AsError(err); e != nil && e.Code == store.NotLeader {
		r.node = e.Leader
	}
	return result, err
}

// mayBeApplied returns the error of a call with Unavailable changed to Unknown: the request may
// have been applied even if the connection failed.
func mayBeApplied(err error) error {
	e := storeerr.Copy(protocol.FromStatus(err))
	if e.Code == store.Unavailable {
		e.Code = store.Unknown
	}
	return e
}
