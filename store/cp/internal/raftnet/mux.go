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
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/wake"
)

// Mux provides the connections of every group of a node, over the node's one link.Endpoint. A
// connection begins with twenty bytes: its group and the group's lineage.
//
// Mux also sends and receives the shared heartbeats of the node's groups (beats.go).
type Mux struct {
	ep    *link.Endpoint
	began time.Time

	opened  wake.Broadcast // a group was opened
	written atomic.Int64   // when a group was last written to, roughly, as the time since began
	woken   wake.Broadcast // a group is written to again after a pause

	mu      sync.Mutex
	byGroup map[store.GroupID]*Transport
	ordered []*Transport           // the same transports, in the order in which they were opened
	beat    time.Duration          // between two shared heartbeats; 0 stands for defaultBeat
	senders map[string]*beatSender // by the name of the other node
}

const (
	// groupHeader is how long a new connection may take to name its group.
	groupHeader = 5 * time.Second
	// groupWait is how long an incoming connection waits for its group to be opened. Nodes open a
	// new group at different moments, and after a refusal the other node would pause before its
	// next attempt.
	groupWait = time.Second
)

// NewMux returns the mux of a node. The groups can communicate only while Run runs.
func NewMux(ep *link.Endpoint) *Mux {
	return &Mux{ep: ep, began: time.Now(), byGroup: make(map[store.GroupID]*Transport), senders: make(map[string]*beatSender)}
}

// Run passes incoming connections to their groups, and sends shared heartbeats, until ctx ends.
func (m *Mux) Run(ctx context.Context) error {
	ln := m.ep.Listener(link.Raft)
	stop := context.AfterFunc(ctx, func() { _ = ln.Close() })
	defer stop()
	var conns sync.WaitGroup
	defer conns.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conns.Go(func() { m.sendBeats(ctx) })
	conns.Go(func() { m.watchLeaders(ctx) })
	for {
		conn, err := ln.Accept()
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return nil
			}
			return err
		}
		conns.Go(func() { m.route(ctx, conn) })
	}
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
	if group == beatGroup {
		m.receiveBeats(conn)
		return
	}
	t := m.await(ctx, group)
	if t == nil || t.ctx.Err() != nil || !t.cfg.Lineage.Admits(binary.BigEndian.Uint64(head[12:])) {
		_ = conn.Close()
		return
	}
	if conn, err := t.track(conn); err == nil {
		go serve(conn, t.receive)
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
	t := &Transport{
		cfg: cfg, mux: m, conns: make(map[*trackedConn]struct{}),
		loops: snapshotLoops{group: cfg.Group, report: cfg.SnapshotLoop, members: make(map[raft.ServerID]*snapshotRun)},
	}
	t.network = &network{node: cfg.Node, connect: t.connect}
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
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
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
	s := m.sender(to)
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.trip.typical
}

func (m *Mux) sender(to string) *beatSender {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.senders[to]
}

// sendBeats runs a beatSender for each node that has a group in common with this one, until ctx
// ends.
func (m *Mux) sendBeats(ctx context.Context) {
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
				s := &beatSender{mux: m, to: name}
				life, stop := context.WithCancel(ctx)
				stops[name] = stop
				m.setSender(name, s)
				running.Go(func() { s.run(life) })
			}
		}
		for name, stop := range stops {
			if !needed[name] {
				stop()
				delete(stops, name)
				m.setSender(name, nil)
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

// beatLook is how often sendBeats checks which nodes the members of the groups are on.
const beatLook = time.Second

func (m *Mux) setSender(to string, s *beatSender) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s == nil {
		delete(m.senders, to)
	} else {
		m.senders[to] = s
	}
}

const (
	tripSamples = 15
	// maxTrip is the longest round trip by which time-outs are extended.
	maxTrip = 2 * time.Second
	// tripNoise is the usual difference between round trips on a busy machine.
	tripNoise = 20 * time.Millisecond
)

// roundTrips keeps the last round trips to a node, and their median. A lost packet, a busy machine
// or a paused process does not change the median. If the link has become slower, the median follows
// after a few heartbeats.
type roundTrips struct {
	last    [tripSamples]time.Duration
	count   int
	typical time.Duration
}

// unsettled reports whether there are few samples, or the last one is far from the others:
// the link may have changed.
func (t *roundTrips) unsettled() bool {
	if t.count < tripSamples {
		return true
	}
	last := t.last[(t.count-1)%tripSamples]
	return (last - t.typical).Abs() > t.typical/2+tripNoise
}

func (t *roundTrips) add(trip time.Duration) {
	t.last[t.count%tripSamples] = trip
	t.count++
	known := t.last
	sorted := known[:min(t.count, tripSamples)]
	slices.Sort(sorted)
	t.typical = min(sorted[len(sorted)/2], maxTrip)
}

// pauses records the longest recent pause between two messages of a node. The value decreases over
// some hundred messages. It is high if machines are busy or packets are lost.
type pauses struct {
	last    time.Time
	longest time.Duration
}

// longestPause is the longest pause that is recorded.
const longestPause = time.Second

// record records a message. expected is true if another one should follow soon.
func (p *pauses) record(now time.Time, expected bool) {
	if !p.last.IsZero() {
		p.longest = max(min(now.Sub(p.last), longestPause), p.longest-p.longest/128)
	}
	if p.last = now; !expected {
		p.last = time.Time{}
	}
}

// expectPause records that the next message will follow after this pause.
func (p *pauses) expectPause(pause time.Duration) { p.longest = max(p.longest, pause) }

// beyond returns by how much the longest pause exceeds the time between two heartbeats, but at most
// a heartbeat time-out.
func (p *pauses) beyond(beat time.Duration) time.Duration {
	return min(max(p.longest-beat, 0), BeatsPerTimeout*beat)
}
