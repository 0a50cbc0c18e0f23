package ap

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// A stream carries frames. The puller opens it to receive entries: it sends a hello, then
// acknowledgements and probes. The source sends a hello, then entries in the order of its log, and
// answers to probes. Each side sends at least one frame per heartbeat. A side that receives none
// for the duration of silence ends the stream.
const (
	wireVersion = 1
	heartbeat   = 500 * time.Millisecond
	silence     = 3 * time.Second

	// frameEntries and frameBytes limit a frame of entries. A frame with a single entry may exceed
	// frameBytes.
	frameEntries = 512
	frameBytes   = 1 << 20
)

// The encoding of a frame of entries starts with entriesTag, and each write in it with writeTag.
const (
	entriesTag = 2<<3 | byte(protowire.BytesType)
	writeTag   = 1<<3 | byte(protowire.BytesType)
)

var (
	errSilent     = fmt.Errorf("nothing was heard for %s", silence)
	errAnother    = errors.New("this replica goes on as another actor")
	errSuperseded = errors.New("the peer has opened a newer stream")
)

// errGarbage marks data that a correct peer would not have sent.
type errGarbage struct{ cause error }

func (e errGarbage) Error() string { return "not a frame of the protocol: " + e.cause.Error() }
func (e errGarbage) Unwrap() error { return e.cause }

func garbage(format string, args ...any) error { return errGarbage{fmt.Errorf(format, args...)} }

// receive receives the hello, and then acknowledgements and probes.
func (s *source) receive() error {
	hello, durable, err := recvHello(s.stream)
	if err != nil {
		return err
	}
	s.e.noteActors(hello)
	s.tapReceived(durable, 0)
	if !s.e.tracker.acks.confirm(s.peer, s.number, durable, hello.Epoch) {
		return errSuperseded
	}
	s.mu.Lock()
	s.author = causal.Actor(hello.Actor)
	s.mu.Unlock()
	s.heard(durable, hello.Closed, 0)
	for {
		f, err := recv(s.stream)
		if err != nil {
			return err
		}
		ack := f.GetAck()
		if ack == nil {
			return garbage("a puller sends acknowledgements, not %T", f.GetKind())
		}
		durable, err := s.e.recvShared(ack.Durable)
		if err != nil {
			return err
		}
		s.tapReceived(durable, ack.Probe)
		if !s.e.tracker.acks.confirm(s.peer, s.number, durable, ack.Epoch) {
			return errSuperseded
		}
		if mutant.M33 {
			s.e.counted(s.peer, causal.Actor(hello.Actor), durable)
		}
		s.heard(durable, ack.Closed, ack.Probe)
	}
}

// send sends all messages of the stream.
func (s *source) send() error {
	ctx := s.ctx
	select {
	case <-s.news: // the hello
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	cursor, err := s.begin()
	if err != nil {
		return err
	}
	turn := s.turn()
	var lost <-chan time.Time // fires when it is time to send a snapshot
	for ctx.Err() == nil {
		l, err := s.look(cursor, turn.held())
		if err != nil {
			return err
		}
		if l.frame != nil {
			s.tapSent(l.frame)
			if err := send(s.stream, &logpb.Frame{Kind: &logpb.Frame_Entries{Entries: l.frame}}); err != nil {
				return err
			}
			if !l.full {
				s.pace.sent(len(l.frame.Writes), time.Now())
			}
		}
		switch {
		case !l.behind:
			lost = nil
		case lost == nil:
			lost = time.After(patience)
		}
		if l.frame != nil || l.next != cursor {
			cursor = l.next
			continue
		}
		select {
		case <-l.changed:
		case <-s.news:
			turn.progressed(s.confirmed())
		case <-turn.timer:
			turn.timer = nil
		case <-l.later:
		case <-lost:
			if cursor, err = s.snapshot(ctx); err != nil {
				return err
			}
			lost = nil
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// receive applies the writes of the peer. It stops the silence timer while it applies a frame,
// because a slow disk on this side does not mean that the peer is silent.
func (p *puller) receive() error {
	hello, _, err := recvHello(p.stream)
	if err != nil {
		return err
	}
	p.life = causal.Actor(hello.Actor)
	p.ended = p.e.tracker.actors.beginReceiving(p.peer, p.life)
	p.known.Store(hello.Closed)
	p.e.tracker.fresh.streamReopened(p.peer)
	p.e.cfg.Connected(p.peer)
	for {
		p.quiet.Reset(silence)
		f, err := recv(p.stream)
		if err != nil {
			return err
		}
		p.quiet.Stop()
		came := time.Now()
		p.e.tracker.noteFrame(came)
		if piece := f.GetSnapshot(); piece != nil {
			if err := p.takeSnapshot(piece); err != nil {
				return err
			}
			continue
		}
		p.tapReceived(f.GetEntries())
		entries, err := p.decode(f)
		if err == nil && len(entries) > 0 {
			err = p.e.applier.Replicate(p.peer, entries)
		}
		clear(entries) // their values refer to the frame
		if err != nil {
			return err
		}
		if err := p.answered(f.GetEntries(), came); err != nil {
			return err
		}
	}
}

// decode returns the entries of a frame that this replica lacks. It returns an error if any entry
// of the frame is invalid.
func (p *puller) decode(f *logpb.Frame) ([]entry, error) {
	frame := f.GetEntries()
	if frame == nil || p.incoming != nil {
		return nil, garbage("a source sends entries, or a snapshot to its end, not %T", f.GetKind())
	}
	if len(frame.Writes) > frameEntries {
		return nil, garbage("a frame has %d entries, the limit is %d", len(frame.Writes), frameEntries)
	}
	known, _, err := p.e.views.peek()
	if err != nil {
		return nil, err
	}
	entries := p.entries[:0]
	for _, raw := range frame.Writes {
		if d, err := dotOf(raw); err == nil && known.Has(d) {
			continue // already received from another member
		}
		e, err := decodeEntry(raw)
		if err != nil {
			return nil, errGarbage{err}
		}
		if (e.Count != nil) != (p.e.cfg.Policy == store.Counter) {
			return nil, garbage("the write %s is not of a %v", e.Dot, p.e.cfg.Policy)
		}
		entries = append(entries, e)
	}
	p.entries = entries
	if len(entries) < len(frame.Writes) { // so that a few entries do not keep a large frame in memory
		for i := range entries {
			entries[i].raw = bytes.Clone(entries[i].raw)
		}
	}
	return entries, nil
}

// answered uses the answer to a probe, if the frame has one.
func (p *puller) answered(frame *logpb.Entries, came time.Time) error {
	if frame.Probe == 0 {
		return nil
	}
	held, err := p.e.recvShared(frame.Vector)
	if err != nil {
		return err
	}
	p.known.Store(frame.Closed)
	asked, ok := p.probes.take(frame.Probe)
	if !ok {
		return garbage("an answer names the probe %d, which was not sent or is answered", frame.Probe)
	}
	p.e.tracker.clocks.noteReading(p.peer, frame.ClockMs, asked, came)
	have, _, err := p.e.views.peek()
	if err != nil {
		return err
	}
	p.e.tracker.fresh.answered(p.peer, report{
		asked: asked, held: held, epoch: frame.Epoch, serves: frame.Serves, whole: frame.Whole, closed: frame.Closed, life: p.life, came: came,
	}, have)
	return nil
}

// acknowledge sends the vector of this replica: after every commit of entries from peers, and with
// a probe at every heartbeat.
func (p *puller) acknowledge() error {
	epoch := p.e.tracker.current().Epoch
	held, _, err := p.e.views.latest()
	if err != nil {
		return err
	}
	p.tapSent(held, 0)
	if err := sendHello(p.stream, p.e.tracker.actors.Own(), epoch, held, p.e.tracker.actors.all()); err != nil {
		return err
	}
	beat := time.NewTicker(heartbeat)
	defer beat.Stop()
	wanted := p.e.tracker.fresh.urgent(p.peer)
	said, probe := uint64(0), true
	for {
		// The epoch is read before the view, so that the view holds everything that was applied
		// when the epoch was confirmed.
		epoch := p.e.tracker.current().Epoch
		v, changed, err := p.e.views.latest()
		if err != nil {
			return err
		}
		remote := v.remote
		// The peer needs no acknowledgement of this replica's own writes.
		if probe || remote != said {
			if err := p.ack(v, epoch, probe); err != nil {
				return err
			}
			said, probe = remote, false
		}
		select {
		case <-changed:
		case <-beat.C:
			probe = true
		case <-wanted:
			probe = true
		case <-p.ctx.Done():
			return context.Cause(p.ctx)
		}
	}
}

func (p *puller) ack(held *view, epoch uint64, probe bool) error {
	ack := &logpb.Ack{Durable: held.shared(p.known.Load()), Epoch: epoch, Closed: held.closures.Number()}
	if probe {
		now := time.Now()
		if ack.Probe = p.probes.add(now); ack.Probe != 0 {
			p.e.tracker.fresh.asking(p.peer, now)
		}
	}
	p.tapSent(held, ack.Probe)
	return send(p.stream, &logpb.Frame{Kind: &logpb.Frame_Ack{Ack: ack}})
}

// buffers holds buffers for the encoding of frames. No stream keeps a frame after Send.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

func send(s frameStream, f *logpb.Frame) error {
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	b, err := proto.MarshalOptions{}.MarshalAppend((*buffer)[:0], f)
	if err != nil {
		return fmt.Errorf("encode a frame: %w", err)
	}
	*buffer = b
	return s.Send(b)
}

func recv(s frameStream) (*logpb.Frame, error) {
	b, err := s.Recv()
	if err != nil {
		return nil, err
	}
	f, err := decodeFrame(b)
	if err != nil {
		return nil, errGarbage{err}
	}
	return f, nil
}

// decodeFrame decodes a frame. The writes in a frame of entries are not copied and refer to b.
func decodeFrame(b []byte) (*logpb.Frame, error) {
	var f logpb.Frame
	if len(b) == 0 || b[0] != entriesTag {
		return &f, proto.Unmarshal(b, &f)
	}
	body, n := protowire.ConsumeBytes(b[1:])
	if n != len(b)-1 {
		return nil, fmt.Errorf("a frame of entries has %d bytes, and says %d", len(b), n)
	}
	var writes [][]byte
	for len(body) > 0 && body[0] == writeTag { // writes come first
		write, n := protowire.ConsumeBytes(body[1:])
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		writes, body = append(writes, write), body[1+n:]
	}
	var entries logpb.Entries
	if err := proto.Unmarshal(body, &entries); err != nil {
		return nil, err
	}
	entries.Writes = append(writes, entries.Writes...)
	f.Kind = &logpb.Frame_Entries{Entries: &entries}
	return &f, nil
}

func sendHello(s frameStream, actor causal.Actor, epoch uint64, held *view, lives []causal.Actor) error {
	hello := &logpb.Hello{Version: wireVersion, Actor: uint64(actor), Epoch: epoch}
	if held != nil {
		hello.Vector, hello.Closed = protoVector(held.vector), held.closures.Number()
	}
	for _, a := range lives {
		hello.Lives = append(hello.Lives, uint64(a))
	}
	return send(s, &logpb.Frame{Kind: &logpb.Frame_Hello{Hello: hello}})
}

// recvHello receives the hello of the other side and the vector in it.
func recvHello(s frameStream) (*logpb.Hello, causal.Vector, error) {
	f, err := recv(s)
	if err != nil {
		return nil, nil, err
	}
	hello := f.GetHello()
	if hello == nil {
		return nil, nil, garbage("the first frame is no hello")
	}
	if hello.Version != wireVersion {
		return nil, nil, garbage("the hello has version %d, this program knows %d", hello.Version, wireVersion)
	}
	if len(hello.Lives) > mostLives {
		return nil, nil, garbage("the hello names %d lives, the limit is %d", len(hello.Lives), mostLives)
	}
	v, err := recvVector(hello.Vector)
	return hello, v, err
}

// shared returns the view's vector in the form for a peer that knows the closures up to known. If
// this replica covers these closures, their number replaces their actors. So the size of frequent
// messages does not grow with every start of a node.
func (v *view) shared(known uint64) *logpb.Vector {
	if known == 0 || known > v.covered || !v.closures.Knows(known) {
		return protoVector(v.vector)
	}
	pb := protoVector(shortened(v.vector, v.closures, known).Vector)
	pb.Closed = known
	return pb
}

// recvShared decodes a peer's vector in the form of shared.
func (e *endpoint) recvShared(pb *logpb.Vector) (causal.Vector, error) {
	v, err := recvVector(pb)
	if err != nil || pb.GetClosed() == 0 {
		return v, err
	}
	_, closures, _, err := e.views.seen()
	if err != nil {
		return nil, err
	}
	all, known := closures.Up(pb.GetClosed())
	if !known {
		return nil, garbage("a vector stands on the closure %d, which this replica has not named", pb.GetClosed())
	}
	v.Join(all)
	return v, nil
}

func recvVector(pb *logpb.Vector) (causal.Vector, error) {
	v, err := vectorOf(pb)
	if err != nil {
		return nil, errGarbage{err}
	}
	return v, nil
}

// frameStream carries frames in order, or fails. It has the contract of Stream in package ap.
type frameStream interface {
	Send(frame []byte) error
	Recv() (frame []byte, err error)
}

// endpointConfig configures an endpoint. Each field means the same as in the Config, the Peers or the Events of
// package ap, and none has a default.
type endpointConfig struct {
	Node   string
	Policy store.Policy
	Clock  func() time.Time
	Tap    tap.Port
	// Show presents the siblings of a key, for Tap.
	Show func(key string, siblings []causal.Sibling, dots bool) store.Item

	Dial func(ctx context.Context, to string) (frameStream, error)
	Call func(ctx context.Context, to string, payload []byte) ([]byte, error)

	Connected             func(peer string)
	Disconnected, Refused func(peer string, err error)
	Sent                  func(peer string, rows int, took time.Duration)
	Installed             func(peer string, rows, changed int, took time.Duration)
}

// endpoint is one replica's end of the protocol. Each stream has its own state, in a source or a puller.
type endpoint struct {
	cfg     endpointConfig
	applier *applier
	views   *views
	tracker *tracker
}

// newEndpoint returns the endpoint of the replica whose state a owns.
func newEndpoint(a *applier, cfg endpointConfig) *endpoint {
	return &endpoint{cfg: cfg, applier: a, views: a.views, tracker: a.tracker}
}
