// Package raftnet carries the messages of hashicorp/raft between the nodes of a cluster.
//
// A node has one [Mux], and each of its groups has a [Transport]. The mux sends one heartbeat to each
// other node for all groups together and measures the round trip. A transport answers Raft's own
// heartbeats from that knowledge, so an idle group sends nothing and keeps no connection.
//
// The package does not call Raft. It learns what it needs through [Member], and passes incoming
// requests to [Config.Process]. Package raftgroup lists where it deviates from the library.
package raftnet

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// Mux provides the connections of every group of a node, over the node's one link.Endpoint. A
// connection begins with twenty bytes: its group and the group's lineage.
//
// Mux also sends and receives what the node's groups share: heartbeats (beats.go), small appends and
// votes (appends.go), pipelines to distant nodes (distance.go) and the questions of read-index rounds (terms.go).
type Mux struct {
	ep    *link.Endpoint
	began time.Time

	opened  wake.Broadcast // a group was opened
	written atomic.Int64   // when a group was last written to, roughly, as the time since began
	woken   wake.Broadcast // a group is written to again after a pause

	mu      sync.Mutex
	byGroup map[store.GroupID]*Transport
	ordered []*Transport    // the same transports, in the order in which they were opened
	beat    time.Duration   // between two shared heartbeats; 0 stands for defaultBeat
	peers   map[string]peer // by the name of the other node
}

// peer holds the senders to another node, and what has arrived from it.
type peer struct {
	beats   *beatSender
	appends *appendSender
	// bypass takes the requests that must not wait behind appends.
	bypass *appendSender
	terms  *termSender
	// dials has a value for each dial that counts toward maxDials.
	dials    chan struct{}
	arrivals *arrivals
}

const (
	// groupHeader is how long a new connection may take to name its group.
	groupHeader = 5 * time.Second
	// groupWait is how long an incoming connection waits for its group to be opened. Nodes open a
	// new group at different moments, and after a refusal the other node would pause before its
	// next attempt.
	groupWait = time.Second
	// sharedHello is the first byte that a node sends on a connection that groups share. Nodes of 0.9.0 need it.
	sharedHello = 1
	// shareAgain is the pause before a shared connection is dialed again, during which groups do without it.
	shareAgain = 3 * time.Second
)

// NewMux returns the mux of a node. The groups can communicate only while Run runs.
func NewMux(ep *link.Endpoint) *Mux {
	return &Mux{ep: ep, began: time.Now(), byGroup: make(map[store.GroupID]*Transport), peers: make(map[string]peer)}
}

// Run passes incoming connections to their groups, and sends shared heartbeats, until ctx ends.
func (m *Mux) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running.Go(func() { m.runPeers(ctx) })
	running.Go(func() { m.watchLeaders(ctx) })
	return link.Serve(ctx, m.ep.Listener(link.Raft), m.route)
}

func (m *Mux) route(ctx context.Context, conn net.Conn) {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	var head [20]byte
	_ = conn.SetReadDeadline(time.Now().Add(groupHeader))
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		_ = conn.Close()
		return
	}
	_ = conn.SetReadDeadline(time.Time{})
	group := store.GroupID{Keyspace: binary.BigEndian.Uint64(head[:8]), Shard: binary.BigEndian.Uint32(head[8:])}
	switch group {
	case beatGroup:
		m.receiveBeats(conn)
		return
	case termGroup:
		m.receiveQuestions(conn)
		return
	case appendGroup, pipelineGroup:
		_, _ = conn.Write([]byte{sharedHello}) // after an error the first read fails, too
		fallthrough
	case bulkGroup:
		m.receiveAppends(ctx, conn)
		return
	}
	t := m.await(ctx, group)
	if t == nil || t.ctx.Err() != nil || !t.cfg.Lineage.Admits(binary.BigEndian.Uint64(head[12:])) {
		_ = conn.Close()
		return
	}
	if conn, err := t.track(conn); err == nil {
		go m.serve(conn, func(r report) {
			if t.cfg.Progress.Note(); r == arriving {
				t.cfg.Member.Receiving(conn.RemoteAddr().String())
			}
		}, t.receive)
	}
}

// await waits until a group is open and returns its transport. It returns nil after groupWait.
func (m *Mux) await(ctx context.Context, group store.GroupID) *Transport {
	ctx, cancel := context.WithTimeout(ctx, groupWait)
	defer cancel()
	for {
		opened := m.opened.Next()
		if t := m.transport(group); t != nil {
			return t
		}
		select {
		case <-opened:
		case <-ctx.Done():
			return nil
		}
	}
}

func (m *Mux) transport(group store.GroupID) *Transport {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.byGroup[group]
}

// Open returns the transport for the member of a group on this node. It works until it is closed or
// ctx ends. Open returns AlreadyExists if the group has an open transport.
func (m *Mux) Open(ctx context.Context, cfg Config) (*Transport, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byGroup[cfg.Group] != nil {
		return nil, &store.Error{Code: store.AlreadyExists, Group: cfg.Group, Msg: "the group is open on this node"}
	}
	cfg.Progress = cmp.Or(cfg.Progress, new(stall.Progress))
	t := &Transport{
		cfg: cfg, mux: m, conns: make(map[*trackedConn]struct{}),
		loops: snapshotLoops{group: cfg.Group, report: cfg.SnapshotLoop, members: make(map[raft.ServerID]*snapshotRun)},
	}
	t.network = &network{node: cfg.Node, mux: m, connect: t.connect, lease: cfg.Lease}
	t.ctx, t.cancel = context.WithCancel(ctx)
	m.byGroup[cfg.Group] = t
	m.ordered = append(m.ordered, t)
	if m.beat == 0 || cfg.Beat < m.beat {
		m.beat = cfg.Beat
	}
	m.opened.All()
	return t, nil
}

func (m *Mux) remove(t *Transport) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byGroup[t.cfg.Group] == t {
		delete(m.byGroup, t.cfg.Group)
		m.ordered = slices.DeleteFunc(slices.Clone(m.ordered), func(o *Transport) bool { return o == t })
	}
}

func (m *Mux) groups() []*Transport {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ordered // the elements of a returned slice never change
}

// dial opens a connection to the member of a group on another node.
func (m *Mux) dial(ctx context.Context, to string, group store.GroupID, lineage uint64) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout+4*(m.RoundTrip(to)+m.Slowness(to)))
	defer cancel()
	conn, err := m.ep.Dial(ctx, to, link.Raft)
	if err != nil {
		return nil, err
	}
	head := binary.BigEndian.AppendUint64(nil, group.Keyspace)
	head = binary.BigEndian.AppendUint32(head, group.Shard)
	head = binary.BigEndian.AppendUint64(head, lineage)
	_ = conn.SetWriteDeadline(time.Now().Add(RequestTimeout))
	if _, err := conn.Write(head); err != nil {
		_ = conn.Close()
		return nil, err
	}
	_ = conn.SetWriteDeadline(time.Time{})
	return conn, nil
}

// dialShared opens a connection that groups share. kind is beatGroup, appendGroup, pipelineGroup or termGroup.
func (m *Mux) dialShared(ctx context.Context, to string, kind store.GroupID) (net.Conn, error) {
	conn, err := m.dial(ctx, to, kind, 0)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	var hello [1]byte
	_ = conn.SetReadDeadline(time.Now().Add(groupWait + RequestTimeout))
	if _, err := io.ReadFull(conn, hello[:]); err != nil {
		_ = conn.Close()
		return nil, err
	}
	_ = conn.SetReadDeadline(time.Time{})
	return conn, nil
}

// shareWhenWanted opens a shared connection whenever one is wanted, and passes it to use, until ctx ends.
func (m *Mux) shareWhenWanted(ctx context.Context, to string, kind store.GroupID, wanted <-chan struct{}, use func(context.Context, net.Conn)) {
	for {
		select {
		case <-wanted:
		case <-ctx.Done():
			return
		}
		if conn, err := m.dialShared(ctx, to, kind); err == nil {
			use(ctx, conn)
		}
		if sleep.For(ctx, shareAgain) != nil {
			return
		}
		select {
		case <-wanted: // it may be from before the connection was open
		default:
		}
	}
}

// watchLeaders lets the members on this node check whether their leaders are silent, until ctx
// ends.
func (m *Mux) watchLeaders(ctx context.Context) {
	for {
		opened := m.opened.Next()
		wait, together := time.Second, m.interval()/2
		for _, t := range m.groups() {
			left := time.Until(t.checkAt)
			if left <= together {
				t.dropConnections()
				left = t.cfg.Member.CheckTimeouts()
				t.checkAt = time.Now().Add(left)
			}
			wait = min(wait, left)
		}
		select {
		case <-time.After(max(wait, time.Millisecond)):
		case <-opened:
		case <-ctx.Done():
			return
		}
	}
}

// defaultBeat is the time between two heartbeats while no group is open.
const defaultBeat = 50 * time.Millisecond

func (m *Mux) interval() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return cmp.Or(m.beat, defaultBeat)
}

// UntilNext returns the time until the wall clock reaches a multiple of every, but at least an
// eighth of every. Nodes do their regular work at these times, so an idle process, and others on
// the same machine, wake up once for all of it.
func UntilNext(every time.Duration) time.Duration {
	next := every - time.Duration(time.Now().UnixNano())%every
	if next < every/8 {
		next += every
	}
	return next
}

// pace returns the current time between two heartbeats.
func (m *Mux) pace() time.Duration {
	idle := time.Since(m.began) - time.Duration(m.written.Load())
	return m.interval() * (1 + min(idle/idleStep, slowestBeat-1))
}

// wake records that a group is written to.
func (m *Mux) wake() {
	now := time.Since(m.began)
	if before := time.Duration(m.written.Swap(int64(now))); now-before >= idleStep {
		m.woken.All()
	}
}

const (
	// idleStep is the time without writes after which the time between heartbeats grows, each time
	// by its initial length.
	idleStep = 10 * time.Second
	// slowestBeat limits this growth to a multiple of the initial length.
	slowestBeat = 3
)

// UntilBeat returns the time until this node sends its next shared heartbeats.
func (m *Mux) UntilBeat() time.Duration { return UntilNext(m.pace()) }

// RoundTrip returns the typical round trip to another node, or 0 while it is unknown.
func (m *Mux) RoundTrip(to string) time.Duration {
	s := m.peer(to).beats
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.trip.typical
}

// Distant reports whether another node is far away. Unlike its round trip, that does not depend on the load.
func (m *Mux) Distant(to string) bool {
	s := m.peer(to).beats
	return s != nil && s.distant()
}

// peer returns the senders to another node. They are nil if it has no group in common with this one.
func (m *Mux) peer(name string) peer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.peers[name]
}

// runPeers runs the senders to each node that has a group in common with this one, until ctx ends.
func (m *Mux) runPeers(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	stops := make(map[string]context.CancelFunc)
	for {
		opened := m.opened.Next()
		needed := make(map[string]bool)
		for _, t := range m.groups() {
			for _, name := range t.cfg.Member.Peers() {
				needed[name] = name != m.ep.Name()
			}
		}
		for name := range needed {
			if needed[name] && stops[name] == nil {
				life, stop := context.WithCancel(ctx)
				p := peer{
					beats: &beatSender{mux: m, to: name}, terms: newTermSender(name),
					appends: &appendSender{mux: m, to: name, ctx: life}, bypass: &appendSender{mux: m, to: name, ctx: life},
					dials: make(chan struct{}, maxDials), arrivals: new(arrivals),
				}
				stops[name] = stop
				m.setPeer(name, p)
				running.Go(func() { p.beats.run(life) })
				running.Go(func() { m.shareWhenWanted(life, name, termGroup, p.terms.wanted, p.terms.use) })
			}
		}
		for name, stop := range stops {
			if !needed[name] {
				stop()
				delete(stops, name)
				m.setPeer(name, peer{})
			}
		}
		select {
		case <-opened:
		case <-time.After(beatLook):
		case <-ctx.Done():
			return
		}
	}
}

// beatLook is how often runPeers checks which nodes the members of the groups are on.
const beatLook = time.Second

func (m *Mux) setPeer(name string, p peer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p.beats == nil {
		delete(m.peers, name)
	} else {
		m.peers[name] = p
	}
}
