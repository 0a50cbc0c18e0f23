package link

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// CarryConfig configures an endpoint whose messages another program carries.
type CarryConfig struct {
	Node string
	// Send sends a frame of at most MaxFrame bytes, which belongs to the carrier from then on. The
	// frame may be lost, delayed, duplicated or reordered, but not changed. Send is called by
	// several goroutines and must not wait for the frame to arrive.
	Send func(to string, frame []byte)
}

// MaxFrame is the maximum size of a frame.
const MaxFrame = headLen + MaxPacket

// maxStreams limits the connections of an endpoint. goneKept is how many ended connections are
// remembered, so that a late frame does not open one again.
const (
	maxStreams = 4096
	goneKept   = 1024
)

// Carrier connects nodes by messages that may be lost, such as those of Maelstrom. A connection is
// a sequence of numbered segments, which are repeated until they are acknowledged. So a partition
// holds bytes back, and they go on after it. It does not detect two processes of one node.
type Carrier struct {
	cfg      CarryConfig
	endpoint *Endpoint

	mu      sync.Mutex
	streams map[streamID]*stream
	gone    map[streamID]uint64 // what each had taken: the number of its next segment
	order   []streamID          // of gone, oldest first
}

// streamID identifies a connection at one of its ends.
type streamID struct {
	peer   string
	number uint64
	dialed bool // by us
}

// Carry opens an endpoint. Its address is the name of the node.
func Carry(cfg CarryConfig) (*Carrier, error) {
	if err := contract.CheckName("node", cfg.Node); err != nil {
		return nil, err
	}
	c := &Carrier{cfg: cfg, streams: map[streamID]*stream{}, gone: map[streamID]uint64{}}
	c.endpoint = newEndpoint(cfg.Node, new(Rules), line{})
	c.endpoint.world = c
	c.endpoint.addr, c.endpoint.gossip = cfg.Node, cfg.Node
	return c, nil
}

// Endpoint returns the endpoint of the carrier.
func (c *Carrier) Endpoint() *Endpoint { return c.endpoint }

// Deliver takes a frame from another node and keeps it. It does not wait. It returns an error for a
// frame that no carrier has made.
func (c *Carrier) Deliver(from string, b []byte) error {
	f, err := openFrame(b)
	if err != nil {
		return fmt.Errorf("link: frame from %s: %w", from, err)
	}
	if f.kind == packetFrame {
		if c.endpoint.life.Err() == nil {
			c.endpoint.receive(from, f.data)
		}
		return nil
	}
	id := streamID{peer: from, number: f.stream, dialed: !f.byDialer}
	s, open := c.find(id)
	if !open && f.opens() && !id.dialed {
		s, open = c.accept(id, Kind(f.open))
	}
	switch {
	case s != nil:
		s.take(f)
	case !open:
		c.answerUnknown(id, f)
	}
	return nil
}

// answerUnknown answers a frame of an unknown connection. A late copy of something that had arrived
// before the end is acknowledged again.
func (c *Carrier) answerUnknown(id streamID, f frame) {
	c.mu.Lock()
	taken, ended := c.gone[id]
	c.mu.Unlock()
	switch {
	case f.kind == segmentFrame && ended && f.seq < taken:
		c.transmit(id, frame{kind: ackFrame, ack: taken})
	case f.kind == segmentFrame || f.kind == probeFrame:
		c.transmit(id, frame{kind: resetFrame})
	}
}

// find returns the connection of a frame.
func (c *Carrier) find(id streamID) (s *stream, open bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, open = c.streams[id]
	return s, open
}

// accept queues a new connection for its listener. If there is no room it does nothing, and the
// dialer repeats its frame.
func (c *Carrier) accept(id streamID, kind Kind) (s *stream, open bool) {
	if !kind.stream() || c.endpoint.life.Err() != nil || c.endpoint.listeners[kind].closed() {
		return nil, false
	}
	s = newStream(c, id, kind)
	if other, err := c.add(s); err != nil {
		return other, other != nil
	}
	if !c.endpoint.register(s, presence{}) {
		c.forget(s)
		return nil, false
	}
	if !c.endpoint.listeners[kind].offer(s) {
		c.endpoint.unregister(s)
		c.forget(s)
		return nil, true
	}
	if !c.endpoint.spawn(s.pump) {
		s.shutDown(true)
	}
	return s, true
}

// add adds a connection. It returns an error if there are too many, or if this one existed before;
// other is that one, or nil if it has ended.
func (c *Carrier) add(s *stream) (other *stream, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	other, known := c.streams[s.id]
	_, ended := c.gone[s.id]
	switch {
	case known || ended:
		return other, errKnown
	case len(c.streams) >= maxStreams:
		return nil, &store.Error{Code: store.Overloaded, Node: c.endpoint.name, Msg: fmt.Sprintf("%d connections are open, which is the limit", maxStreams)}
	}
	c.streams[s.id] = s
	return nil, nil
}

var errKnown = errors.New("link: this connection is known")

// retire removes a connection and remembers that it has existed.
func (c *Carrier) retire(s *stream) {
	taken := s.taken()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.streams[s.id] != s {
		return
	}
	delete(c.streams, s.id)
	if len(c.order) == goneKept {
		delete(c.gone, c.order[0])
		c.order = c.order[1:]
	}
	c.gone[s.id] = taken
	c.order = append(c.order, s.id)
}

// forget removes a connection as if it had never existed.
func (c *Carrier) forget(s *stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.streams, s.id)
}

func (c *Carrier) dial(ctx context.Context, to string, kind Kind) (ownedConn, error) {
	s := newStream(c, streamID{peer: to, number: newRun(), dialed: true}, kind)
	if _, err := c.add(s); err != nil {
		return nil, err
	}
	if !c.endpoint.register(s, presence{}) || !c.endpoint.spawn(s.pump) {
		s.shutDown(true)
		return nil, net.ErrClosed
	}
	select {
	case <-s.answered:
		if s.reset() {
			return nil, syscall.ECONNREFUSED
		}
		return s, nil
	case <-ctx.Done():
		s.shutDown(true)
		return nil, context.Cause(ctx)
	}
}

// ask finds nobody: only those who carry the messages know which processes exist.
func (c *Carrier) ask(context.Context, string, string, uint64) (presence, error) {
	return presence{}, errors.New("link: nobody can be asked in messages which process it is")
}

// send sends a packet.
func (c *Carrier) send(to string, b []byte) error {
	c.deliver(to, frame{kind: packetFrame, data: b})
	return nil
}

func (c *Carrier) transmit(id streamID, f frame) {
	f.stream, f.byDialer = id.number, id.dialed
	c.deliver(id.peer, f)
}

// deliver sends a frame. Frames to this node are delivered directly.
func (c *Carrier) deliver(to string, f frame) {
	if to == c.endpoint.name {
		_ = c.Deliver(to, f.encode()) // cannot fail: it is a frame
		return
	}
	c.cfg.Send(to, f.encode())
}

func (c *Carrier) close() {}
