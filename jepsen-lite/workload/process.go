package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// process is one client of the run. It has one session and does one operation at a time. While it
// runs, only its own goroutine uses its fields.
type process struct {
	id        int
	script    script
	rng       *rand.Rand
	endpoints []string // nodes to connect to, drawn per operation; "" lets the client choose
	timeout   time.Duration
	lossy     bool          // see Config
	recovers  bool          // see Config
	migrates  bool          // see Config
	shared    *sharedClient // if not nil, it makes the calls with a via, or else all calls, and these without a session

	target    Target
	clients   map[string]*client.Client // by node, as in places
	conns     map[string]*conn          // by node, with the entries HTTP and Redis
	watchedAt string                    // Redis: the node of the last watched get
	lastReads map[string]step           // by key: reads that follow the load
	token     string                    // of the session, after the last operation
	restarts  int                       // sessions that were given up
	gaveUp    bool                      // the last operation has given up writes
	refusals  int                       // SessionUnreachable errors since the last success
	newID     uint64                    // of the keyspace that direct calls or watches name, if it was replaced
	newGroups uint32                    // of that keyspace
	userToken string                    // "" if the client is no user of its own
	rec       *history.Recorder
	count     Stats

	closers    []io.Closer                 // what onTick has opened
	onTick     func(context.Context) error // called per tick in place of operate, if not nil
	standalone func(context.Context) error // called once in place of the loop over ticks, if not nil
}

// run does one operation per tick until ticks is closed. It returns a panic as an error, so that
// the other processes go on.
func (p *process) run(ctx context.Context, ticks <-chan struct{}) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("workload: client %d crashed: %v\n%s", p.id, v, debug.Stack())
		}
	}()
	defer func() { err = errors.Join(err, p.close()) }()
	if p.standalone != nil {
		return p.standalone(ctx)
	}
	operate := p.operate
	if p.onTick != nil {
		operate = p.onTick
	}
	for range ticks {
		if err := operate(ctx); err != nil {
			return fmt.Errorf("workload: client %d: %w", p.id, err)
		}
	}
	return p.readLast(ctx)
}

// operate does the next step of the script and records its outcome. It returns an error only for
// failures that no fault explains: a client that cannot be created, or an invalid token.
func (p *process) operate(ctx context.Context) error {
	if _, named := p.script.(*requests); p.shared != nil && !named {
		p.operateShared(ctx)
		return nil
	}
	if p.entry().NeedsProtocols() {
		p.operateByProtocol(ctx, p.script.next())
		return nil
	}
	at := p.chooseNode()
	c, err := p.open(ctx, at)
	if err != nil {
		return err
	}
	s := p.script.next()
	if s.newSession && !p.gaveUp { // a checker takes the next session for the continuation of this one
		p.beginSession()
	}
	if s.via != "" && p.entry() != At {
		at, c = "", p.shared.client
	}
	session, err := c.ResumeSession(p.token)
	if err != nil {
		return err
	}
	s.timeout = p.timeout
	if direct, ok := p.target.(Direct); ok && p.readsReplica(s, at) {
		s.directCall = directCall{direct: direct, at: at, group: p.groupOf(s.space, s.key), timeout: p.timeout}
	}
	id := p.invokeAt(at, s.call())
	a, saw := s.send(ctx, c, client.In(session), client.WithTimeout(p.timeout))
	p.token = session.Token()
	if p.isStuck(a) {
		a.GaveUp = p.giveUpLostWrites(ctx, c, session)
	}
	p.gaveUp = len(a.GaveUp) > 0
	p.completeStep(id, s, a, saw)
	if s.direct != nil {
		p.followKeyspace(ctx, s.space.Name, a)
	}
	return nil
}

// groupOf returns the group that a direct call names for a key.
func (p *process) groupOf(space *shard.Keyspace, key string) store.GroupID {
	current := shard.Keyspace{ID: cmp.Or(p.newID, space.ID), Groups: cmp.Or(p.newGroups, space.Groups)}
	return current.Group(key)
}

// followKeyspace looks up the ID and the groups of a keyspace after a direct call was not served. After an error the next
// such call leads here again.
func (p *process) followKeyspace(ctx context.Context, name string, a history.Answer) {
	if !p.recovers && !p.migrates || a.Outcome == store.OK {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	c, err := p.open(ctx, "")
	if err != nil {
		return
	}
	t, err := c.Topology(ctx)
	if err != nil {
		return
	}
	if k, ok := t.Keyspace(name); ok {
		p.newID, p.newGroups = k.ID, k.Groups
	}
}

// maxRefusals is the number of SessionUnreachable errors without a success after which a session is stuck.
const maxRefusals = 3

// isStuck notes an answer, and reports whether the session must give up writes to go on. Replicas report a
// loss only after many seconds without a fault, and until then return SessionUnreachable.
func (p *process) isStuck(a history.Answer) bool {
	switch {
	case a.Outcome == store.OK:
		p.refusals = 0
	case a.Code == store.SessionUnreachable:
		p.refusals++
		return p.lossy && p.refusals >= maxRefusals
	}
	return p.lossy && a.Code == store.WritesLost
}

// giveUpLostWrites removes from the session what is lost or unreachable, and returns that. The rest gets a
// new name in the history, so that no checker expects what was removed. After an error the session is
// unchanged, and the next refusal leads here again.
func (p *process) giveUpLostWrites(ctx context.Context, c *client.Client, session *client.Session) []history.GivenUp {
	ctx, cancel := context.WithTimeout(ctx, giveUpTimeouts*p.timeout)
	defer cancel()
	missing, err := c.GiveUp(ctx, session)
	if err != nil || len(missing) == 0 {
		return nil
	}
	before := p.token
	p.token, p.restarts, p.refusals = session.Token(), p.restarts+1, 0
	return givenUp(before, p.token, missing)
}

// giveUpTimeouts is how many times the timeout of an operation GiveUp may take.
const giveUpTimeouts = 3

// readsReplica reports whether the step is a read of the node's own replica. A node that joined during the
// run is assumed to have one.
func (p *process) readsReplica(s step, node string) bool {
	if !s.localRead || node == "" || p.entry() != Mixed {
		return false
	}
	members := s.space.Members(s.space.Shard(s.key))
	return members == nil || slices.Contains(members, node) || !slices.Contains(p.endpoints, node)
}

// invokeAt records that the process sends a call of its session to a node, or to any node if that is "".
// It returns the ID of the operation.
func (p *process) invokeAt(node string, call history.Call) int64 {
	call.Process, call.Session, call.Node = p.id, p.sessionName(), node
	call.Volatile = p.lossy && call.Mode == store.AP.String()
	return p.rec.Invoke(call)
}

// complete records and counts the answer to an operation.
func (p *process) complete(id int64, a history.Answer) {
	p.rec.Complete(id, a)
	p.count.add(a)
}

// completeStep records the answer to a step, and passes on to the script what it showed.
func (p *process) completeStep(id int64, s step, a history.Answer, saw observation) {
	a.Dot = s.dot(a, saw.name, p.token)
	p.complete(id, a)
	p.script.observe(s, saw)
	if a.Code == store.TokenMismatch && p.recovers {
		p.beginSession()
	}
}

// beginSession gives up the session. The next operation is the first of a new one.
func (p *process) beginSession() { p.token, p.restarts, p.refusals = "", p.restarts+1, 0 }

// sessionName returns the name of the present session in the history.
func (p *process) sessionName() string {
	if p.restarts == 0 {
		return fmt.Sprintf("s%d", p.id)
	}
	return fmt.Sprintf("s%d.%d", p.id, p.restarts)
}

// chooseNode returns the node that the client connects to for the next operation, or "" if the
// client chooses. A node that has left the cluster is replaced by another one.
func (p *process) chooseNode() string {
	at := p.endpoints[p.rng.IntN(len(p.endpoints))]
	nodes := p.target.Nodes()
	switch {
	case p.entry() == Client:
		return ""
	case at == "" && p.entry() == Mixed, slices.Contains(nodes, at):
		return at
	}
	return nodes[p.id%len(nodes)]
}

// send sends the step. It returns the answer for the history, and what the script learns from it.
func (s step) send(ctx context.Context, c *client.Client, opts ...client.Option) (history.Answer, observation) {
	k := c.Keyspace(s.space.Name)
	switch s.kind {
	case history.Get:
		if s.direct != nil {
			return s.read(s.readAt(ctx))
		}
		if s.via != "" {
			return s.getVia(ctx, k, opts)
		}
	case history.Scan:
		if s.widePrefix != "" {
			return s.scanWide(ctx, k, opts), observation{}
		}
	case history.DeletePrefix:
		if s.space.Mode == store.AP {
			return s.deletePrefixOnAP(ctx, k, opts), observation{}
		}
	case history.KeepAlive, history.Revoke:
		opts = append(opts, client.InGroup(s.lease.shard))
	case history.Lock:
		return s.lock(ctx, k, opts)
	case history.Unlock:
		return answer(store.Proof{}, s.heldLock.Unlock(ctx)), observation{}
	}
	if s.guard != nil {
		opts = append(opts, client.Fenced(s.guard.fence))
	}
	return s.sendTo(ctx, k, opts)
}

// keyspace is the part of client.Keyspace that the HTTP API also offers.
type keyspace interface {
	Read(context.Context, store.Query, ...client.Option) (store.Page, error)
	Write(context.Context, store.Command, ...client.Option) (store.Result, error)
}

// sendTo is send for a step that needs only reads and writes.
func (s step) sendTo(ctx context.Context, k keyspace, opts []client.Option) (history.Answer, observation) {
	switch {
	case s.kind == history.Get:
		return s.read(k.Read(ctx, s.query(), opts...))
	case s.kind == history.Scan || s.kind == history.Count:
		return s.scan(ctx, k, opts)
	case s.ttlSteps != nil:
		return s.wrote(s.putBySteps(ctx, k, opts))
	case s.lists != nil:
		return retryConflicts(func() history.Answer { return s.lists.try(ctx, k, opts) }), observation{}
	}
	return s.wrote(k.Write(ctx, s.command(), opts...))
}

func (p *process) open(ctx context.Context, at string) (*client.Client, error) {
	if c := p.clients[at]; c != nil {
		return c, nil
	}
	c, err := p.connect(ctx, at)
	if err != nil {
		return nil, err
	}
	p.clients[at] = c
	return c, nil
}

func (p *process) connect(ctx context.Context, at string) (*client.Client, error) {
	if p.userToken != "" {
		return p.target.(Users).ClientAs(ctx, at, p.userToken)
	}
	return p.target.Client(ctx, at)
}

func (p *process) close() error {
	for _, c := range p.conns {
		c.close()
	}
	var errs error
	for _, c := range p.closers {
		errs = errors.Join(errs, c.Close())
	}
	for _, c := range p.clients {
		errs = errors.Join(errs, c.Close())
	}
	return errs
}

// Stats counts the operations of a run by outcome. Dropped counts those that were due while every
// client was busy.
type Stats struct {
	OK, Failed, Unknown int
	Dropped             int
	Conflicts           int // part of Failed: a condition did not hold
}

func (s *Stats) add(a history.Answer) {
	switch a.Outcome {
	case store.OK:
		s.OK++
	case store.Failed:
		s.Failed++
		if a.Code == store.Conflict {
			s.Conflicts++
		}
	default:
		s.Unknown++
	}
}

// Join adds the counts of t to s.
func (s *Stats) Join(t Stats) {
	s.OK += t.OK
	s.Failed += t.Failed
	s.Unknown += t.Unknown
	s.Dropped += t.Dropped
	s.Conflicts += t.Conflicts
}
