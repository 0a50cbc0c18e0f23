package client

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/failsafe-go/failsafe-go"

	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/client/internal/sequence"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// dispatcher gets a call on one group served, and adds the answer to the session. Open chooses one:
// direct makes the attempts itself, and pinned leaves them to the node of Config.At. wait is that of a
// sendFunc.
type dispatcher interface {
	// findsGroups reports whether a call with a key needs only the name of its keyspace, and no group.
	findsGroups() bool
	read(ctx context.Context, ks shard.Keyspace, group store.GroupID, q store.Query, s *Session, wait time.Duration) (store.Page, error)
	write(ctx context.Context, ks shard.Keyspace, group store.GroupID, cmd store.Command, s *Session, wait time.Duration) (store.Result, error)
	// watch opens a stream, if possible at another node than last, and returns the node that it has
	// asked. ctx limits the opening, and life the stream.
	watch(life, ctx context.Context, ks shard.Keyspace, r *kvpb.WatchRequest, last string) (*transport.WatchStream, string, error)
	// close releases what the groups keep for this client.
	close()
}

// pinned is the dispatcher of a client with Config.At. It sends every call to that node, whose own
// client makes the attempts. So there is one attempt here, which has all of the call's time.
type pinned struct {
	c    *Client
	node string
}

// pinnedCall is an exchange with its response, which saves an allocation.
type pinnedCall[R any] struct {
	transport.Exchange
	response R
}

func (p pinned) findsGroups() bool { return true }

func (p pinned) close() {}

func (p pinned) read(ctx context.Context, ks shard.Keyspace, group store.GroupID, q store.Query, s *Session, wait time.Duration) (page store.Page, err error) {
	began := time.Now()
	defer func() { err = p.explain("get", ks, p.forCaller(ctx, began, err)) }()
	var tok []byte
	if isResumable(ks, q) { // the entries of the other groups must not be shortened
		tok, err = s.encodeFor(group)
	} else {
		tok, err = p.c.wholeToken(ctx, s)
	}
	if err != nil {
		return page, err
	}
	r, x := protocol.ToQuery(q), new(pinnedCall[kvpb.ReadResponse])
	r.Keyspace, r.Shard, r.Token, r.Trace, r.User = ks.Name, group.Shard, tok, p.c.traceContext(ctx), protocol.UserOf(ctx)
	r.KeyspaceId, r.SessionWaitNs, x.Request, x.Response = group.Keyspace, int64(wait), r, &x.response
	w := p.c.admitter.workOf(ks.Name, &q)
	ticket, err := p.admittedTrip(ctx, opOf(q), &x.Exchange, p.laneOf(ks.Name, q.Key, q.Level, store.WLocal), w)
	defer func() { p.c.admitter.readDone(&ticket, w, &page, err) }()
	if err != nil {
		return page, transport.AsRead(err)
	}
	page, err = protocol.FromPage(&x.response)
	s.noteError(err)
	if err == nil {
		err = s.merge(x.response.GetToken(), tok)
	}
	return page, err
}

func (p pinned) write(ctx context.Context, ks shard.Keyspace, group store.GroupID, c store.Command, s *Session, wait time.Duration) (result store.Result, err error) {
	began := time.Now()
	defer func() { err = p.explain(c.Name(), ks, p.forCaller(ctx, began, err)) }()
	tok, err := p.c.wholeToken(ctx, s)
	if err != nil {
		return result, err
	}
	r, x := protocol.ToCommand(c), new(pinnedCall[kvpb.WriteResponse])
	r.Keyspace, r.Shard, r.Token, r.Trace, r.User = ks.Name, group.Shard, tok, p.c.traceContext(ctx), protocol.UserOf(ctx)
	r.KeyspaceId, r.SessionWaitNs, x.Request, x.Response = group.Keyspace, int64(wait), r, &x.response
	w := work{Work: admission.OfWrite(c.Op, r)}
	p.c.admitter.notePut(ks.Name, &c)
	ticket, err := p.admittedTrip(ctx, c.Name(), &x.Exchange, p.laneOf(ks.Name, c.Key, store.LevelDefault, c.W), w)
	defer func() { ticket.Done(w.SizeWith(&result), err) }()
	if err != nil {
		return result, err
	}
	result, err = protocol.FromResult(&x.response)
	switch merged := s.merge(x.response.GetToken(), tok); {
	case merged == nil:
	case err == nil:
		err = &store.Error{Code: store.Unknown, Msg: "the session token in the response cannot be read", Cause: merged}
	case isDefinite(err):
		err = forgotten(err, merged)
	}
	return result, err
}

func (p pinned) watch(life, ctx context.Context, ks shard.Keyspace, r *kvpb.WatchRequest, _ string) (stream *transport.WatchStream, _ string, err error) {
	err = p.roundTrip(ctx, &transport.Exchange{Send: func(ctx context.Context, cc *transport.Conn) (came transport.Reach, err error) {
		stream, came, err = cc.OpenWatch(life, ctx, kvpb.Front_Watch_FullMethodName, r)
		return came, err
	}})
	return stream, p.node, p.explain("watch", ks, transport.AsRead(err))
}

// admittedTrip is roundTrip, after the work was admitted. The caller must release the ticket.
func (p pinned) admittedTrip(ctx context.Context, op string, x *transport.Exchange, l lane, w work) (admission.Ticket, error) {
	ticket, err := p.c.admitter.enter(ctx, l, w, 0)
	if err != nil {
		p.c.reportRejection(op, l.keyspace, RejectedByAdmission, err)
		return ticket, err
	}
	x.Expected = ticket.Size
	ctx, free := ticket.Watch(ctx)
	defer free()
	err = p.roundTrip(ctx, x)
	if err != nil {
		p.c.reportRejection(op, l.keyspace, RejectedByNode, err)
	} else if refused := protocol.FromError(x.Response.GetError()); refused != nil {
		p.c.reportRejection(op, l.keyspace, RejectedByNode, refused)
	}
	return ticket, err
}

// roundTrip makes the attempt. If the address of the node is unknown, it first fetches the topology. If the
// connection breaks, it repeats the request on a new one, unless that is a write that may have arrived.
func (p pinned) roundTrip(ctx context.Context, x *transport.Exchange) error {
	x.Node = p.node
	if p.c.router.Addr(p.node) == "" {
		if err := p.c.contact(ctx, ""); err != nil {
			return err
		}
		if p.c.router.Addr(p.node) == "" {
			return &store.Error{Code: store.Invalid, Node: p.node, Msg: "the cluster has no node of this name"}
		}
	}
	node, began := p.c.router.Node(p.node), time.Now()
	x.Wait.RoundTrip = node.RoundTrip()
	err := p.c.transport.RoundTrip(ctx, x)
	const repeats = 2 // an extra connection and the first one may both be broken
	for i := 0; i < repeats && x.CanRepeat(err); i++ {
		x.Conn, x.Reach = nil, transport.Unsent
		err = p.c.transport.RoundTrip(ctx, x)
	}
	if err == nil {
		node.LimitRoundTrip(time.Since(began))
		if x.Wait.InTransit() {
			deadline.Renew(ctx)
		}
	}
	if x.Response != nil {
		protocol.FromSpans(ctx, x.Response.GetSpans())
	}
	return err
}

// forCaller returns the error of a read or a write as the application gets it. nil stays nil.
func (p pinned) forCaller(ctx context.Context, began time.Time, err error) error {
	return noteTimeout(ctx, began, p.c.router.Node(p.node).RoundTrip(), p.c.forCaller(ctx, err))
}

// explain adds the operation, the node and the keyspace to an error that lacks them.
func (p pinned) explain(op string, ks shard.Keyspace, err error) error {
	if err == nil {
		return nil
	}
	return store.AsError(err).WithCall(op, ks.Name, store.GroupID{}, p.node)
}

// direct is the dispatcher of a client that calls the members of each group itself.
type direct struct {
	c            *Client
	flights      flights
	hedges       map[store.Level]failsafe.Executor[raced] // nil: there are none
	boundedHosts route.Hosts

	mu     sync.Mutex
	groups map[writeClass]*sequence.Numbers
	opened map[store.GroupID]func() // closes the exactly-once session of a cp group
}

func newDirect(c *Client) *direct {
	return &direct{
		c: c, hedges: newHedges(c.cfg.Resilience.Hedge),
		groups: make(map[writeClass]*sequence.Numbers), opened: make(map[store.GroupID]func()),
	}
}

func (d *direct) findsGroups() bool { return false }

// read makes the call of a read in a session.
func (d *direct) read(ctx context.Context, ks shard.Keyspace, group store.GroupID, q store.Query, s *Session, wait time.Duration) (page store.Page, err error) {
	r := &groupRead{direct: d, keyspace: ks, group: group, query: q, hosts: d.hostsOf(q, s), wait: wait, mayHedge: d.hedges != nil && !q.Scan()}
	if r.token, err = s.encodeFor(group); err != nil {
		return page, err
	}
	if q.Page != "" {
		// What the session has seen was asked for with the first page. The view stays
		// as it was, whatever the session has written since.
		r.token = nil
	}
	if d.c.shared(q) {
		err = r.join(ctx, s)
	} else {
		err = r.run(ctx)
	}
	if err != nil {
		s.noteError(err)
		return store.Page{}, err
	}
	return r.page, s.read(d.c.router.Topology(), answer{r.group, r.page.Entry, r.page.Deps, r.page.Signatures, r.token, q.Level, isResumable(ks, q)})
}

// hostsOf returns the nodes that are known to serve such reads. For bounded reads all sessions
// share them.
func (d *direct) hostsOf(q store.Query, s *Session) *route.Hosts {
	switch q.Level {
	case store.Bounded:
		return &d.boundedHosts
	case store.Eventual:
		return nil // every node serves it
	}
	return &s.hosts
}

// write makes the call of a write in a session.
func (d *direct) write(ctx context.Context, ks shard.Keyspace, group store.GroupID, cmd store.Command, s *Session, wait time.Duration) (result store.Result, err error) {
	tok, err := d.c.wholeToken(ctx, s)
	if err != nil {
		return result, err
	}
	w := writeCalls.Get().(*writeCall)
	defer func() { *w = writeCall{}; writeCalls.Put(w) }()
	w.operation = operation{c: d.c, op: cmd.Name(), keyspace: ks, group: group, repeatable: atSameNode, hosts: &s.hosts, sessionWait: wait}
	w.needsAcks = ks.Mode == store.AP && cmp.Or(cmd.W, ks.W) > store.WLocal
	if ks.Mode == store.CP {
		w.repeatable, w.prefersLeader, w.needsLeader, w.ordered = inGroup, true, true, s.own
	}
	if cmd.Op != store.KeepAlive { // repeating one is harmless
		w.numbers = d.numbers(&w.operation)
		if err := w.numbers.Open(ctx); err != nil { // before the write takes a place at its gate
			return result, err
		}
	}
	cmd.Request = store.Request{}
	w.setCommand(&cmd, tok)
	w.work.Work = admission.OfWrite(cmd.Op, &w.write)
	d.c.admitter.notePut(ks.Name, &cmd)
	result, err = w.result(w.run(ctx))
	result.Proof.Unordered = ks.Mode == store.CP && w.ordered != s.own
	return result, d.c.remember(s, group, tok, result, err)
}

// writeCall is a call with the messages of a write. They are reused, because they are most of what a
// write would allocate.
type writeCall struct {
	call
	write  kvpb.WriteRequest
	answer protocol.WriteAnswer
}

var writeCalls = sync.Pool{New: func() any { return new(writeCall) }}

// setCommand makes a command the request of the call.
func (k *writeCall) setCommand(cmd *store.Command, tok []byte) {
	r := &k.write
	protocol.SetCommand(r, cmd)
	r.Cluster, r.Keyspace, r.KeyspaceId, r.Shard, r.Token = k.c.router.Cluster(), k.keyspace.Name, k.group.Keyspace, k.group.Shard, tok
	r.SessionWaitNs = int64(k.waitAtNode())
	k.Request, k.Response = r, &k.answer
}

// result returns what the last attempt was answered, after run has returned err.
func (k *writeCall) result(err error) (store.Result, error) {
	if k.Reach != transport.Answered {
		return store.Result{}, err
	}
	return k.Response.(*protocol.WriteAnswer).Result, err
}

// writeClass identifies the writes that share an exactly-once session and its window. In a minority, writes that
// wait for other replicas last until their deadline, and must not hold up those with w=local.
type writeClass struct {
	group     store.GroupID
	needsAcks bool
}

func (d *direct) numbers(op *operation) *sequence.Numbers {
	class := writeClass{op.group, op.needsAcks}
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.groups[class]
	if n == nil {
		ks, open := op.keyspace, randomSession
		if ks.Mode == store.CP {
			open = func(ctx context.Context) (uint64, error) {
				return d.openWriteSession(ctx, d.c.router.Current(ks), class.group)
			}
		}
		n = sequence.New(open)
		d.groups[class] = n
	}
	return n
}

func randomSession(context.Context) (uint64, error) { return rand.Uint64() | 1, nil }

// openWriteSession opens an exactly-once session in a cp group. If two callers open one at the same
// time, the unused one is evicted by the group.
func (d *direct) openWriteSession(ctx context.Context, ks shard.Keyspace, group store.GroupID) (uint64, error) {
	ctx = protocol.WithoutUser(ctx) // all users of a node's own client share the session, also those who may only read
	result, err := d.sessionCommand(ctx, ks, group, store.Command{Op: store.OpenSession})
	if err != nil {
		return 0, err
	}
	life := tracing.Apart(context.WithoutCancel(ctx)) // whoever opens it, it is closed for all
	d.mu.Lock()
	defer d.mu.Unlock()
	d.opened[group] = func() {
		ctx, cancel := context.WithTimeout(life, closeTimeout)
		defer cancel()
		// If the request is lost, the group evicts the session after it was idle for long.
		_, _ = d.sessionCommand(ctx, ks, group, store.Command{Op: store.CloseSession, Request: store.Request{Session: result.Revision}})
	}
	return result.Revision, nil
}

// closeTimeout bounds the closing of the sessions of a client that ends.
const closeTimeout = 250 * time.Millisecond

func (d *direct) sessionCommand(ctx context.Context, ks shard.Keyspace, group store.GroupID, cmd store.Command) (store.Result, error) {
	k := new(writeCall)
	k.operation = operation{c: d.c, op: cmd.Name(), keyspace: ks, group: group, prefersLeader: true, needsLeader: true}
	k.setCommand(&cmd, nil)
	return k.result(k.run(ctx))
}

// close closes what openWriteSession has opened, all at once.
func (d *direct) close() {
	d.mu.Lock()
	opened := d.opened
	d.opened = make(map[store.GroupID]func())
	d.mu.Unlock()
	var all sync.WaitGroup
	for _, leave := range opened {
		all.Go(leave)
	}
	all.Wait()
}

func (d *direct) watch(life, ctx context.Context, ks shard.Keyspace, r *kvpb.WatchRequest, last string) (stream *transport.WatchStream, node string, err error) {
	node, err = d.c.openStream(ctx, ks, r.GetShard(), last, func(ctx context.Context, cc *transport.Conn) (came transport.Reach, err error) {
		stream, came, err = cc.OpenWatch(d.c.withTraceContext(life, ctx), ctx, kvpb.KV_Watch_FullMethodName, r)
		return came, err
	})
	return stream, node, err
}

// openStream calls open with the members of a group until that succeeds, and returns the last of them. It
// starts after the node last, so that reconnects reach every member even if each gets only one attempt.
func (c *Client) openStream(ctx context.Context, ks shard.Keyspace, n uint32, last string, open func(context.Context, *transport.Conn) (transport.Reach, error)) (string, error) {
	k := &call{operation: operation{c: c, op: "watch", keyspace: c.router.Current(ks), group: store.GroupID{Keyspace: ks.ID, Shard: n}}}
	k.prefersLeader = route.LeaderPreferred(ctx)
	k.pick = func(route []string) []string {
		next := slices.Index(route, last) + 1
		return slices.Concat(route[next:], route[:next])
	}
	k.Send = func(ctx context.Context, cc *transport.Conn) (transport.Reach, error) {
		limit := deadline.With(ctx, k.Wait.Until)
		limit.Soften(nil)
		defer limit.Free()
		return open(limit, cc)
	}
	err := k.run(ctx)
	return k.Node, err
}
