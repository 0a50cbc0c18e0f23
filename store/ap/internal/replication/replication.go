// Package replication is the protocol between the members of an ap group.
//
// Each member pulls the log of every other one over a stream: [Endpoint.Run] is the receiving side, and
// [Endpoint.ServeStream] the sending side. A peer that lacks writes which are not in the log gets a snapshot.
// Calls carry quorum reads and the reports by which actors are closed.
//
// Received writes go to the applier of package state. Acknowledgements and answers to probes go to the tracker.
package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/groupcommit"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

// Stream carries frames in order, or fails. It has the contract of Stream in package ap.
type Stream interface {
	Send(frame []byte) error
	Recv() (frame []byte, err error)
}

// Config configures an endpoint. Each field means the same as in the Config, the Peers or the Events of
// package ap, and only Transfers, Alive, Pace and Windows may be nil.
type Config struct {
	Node   string
	Policy store.Policy
	Clock  func() time.Time
	Tap    tap.Port
	Rounds *groupcommit.Rounds
	// Show presents the siblings of a key, for Tap.
	Show func(key string, siblings []causal.Sibling, dots bool) store.Item

	Dial func(ctx context.Context, to string) (Stream, error)
	Call func(ctx context.Context, to string, payload []byte) ([]byte, error)

	Transfers func(peer string) *liveconn.Transfers
	Alive     func(peer string) bool
	Pace      func(ctx context.Context, bytes int)
	Windows   *WindowBudget

	Connected             func(peer string)
	Disconnected, Refused func(peer string, err error)
	Sent                  func(peer string, rows int, took time.Duration)
	Installed             func(peer string, rows, changed int, took time.Duration)
}

// Endpoint is one replica's end of the protocol. Each stream has its own state, in a source or a puller.
type Endpoint struct {
	cfg     Config
	applier *state.Applier
	views   *state.Views
	tracker *tracker.Tracker
	known   sync.Map // by peer: the number of the newest closure that it has learned
}

// New returns the endpoint of the replica whose state a owns.
func New(a *state.Applier, cfg Config) *Endpoint {
	return &Endpoint{cfg: cfg, applier: a, views: a.Views, tracker: a.Tracker}
}

// A stream carries frames. The puller opens it to receive entries: it sends a hello, then
// acknowledgements and probes. The source sends a hello, then entries in the order of its log, and
// answers to probes. Each side sends a frame per heartbeat, unless a slow link is backed up.
const (
	wireVersion = 1
	heartbeat   = 500 * time.Millisecond
	// sourceSilence is how long a source waits for a frame. It only frees resources, because the puller replaces a
	// dead stream. It is long because a puller sends nothing while the opening of its stream waits behind other data.
	sourceSilence = time.Minute
	// backedUp is the age of an unanswered probe from which a puller on a busy connection sends no more probes, and
	// only every second heartbeat. The heartbeats of many groups could otherwise fill a slow link.
	backedUp = 3 * heartbeat
	// sendWindow is how long after an acknowledgement a source sends writes. A peer that only receives cannot follow
	// the catalog, on which later writes may depend. Nodes issue marks without a peer after a second of its silence.
	sendWindow = heartbeat * 3 / 2

	// frameEntries and frameBytes limit a frame of entries. A frame with a single entry may exceed
	// frameBytes.
	frameEntries = 512
	frameBytes   = 1 << 20
	// smallFrame replaces frameBytes for a peer that joins frames. It takes a second on the slowest link, as a
	// stall.Batch does, so writes become visible steadily, and a broken stream loses little.
	smallFrame = 2 * stall.Large
)

// The encoding of a frame of entries starts with entriesTag, and each write in it with writeTag.
const (
	entriesTag = 2<<3 | byte(protowire.BytesType)
	writeTag   = 1<<3 | byte(protowire.BytesType)
)

var (
	// ErrSilent ends a stream on which nothing arrives.
	ErrSilent  = errors.New("the peer has become silent")
	errAnother = errors.New("this replica continues as another actor")
	// ErrSuperseded ends a stream that the peer has given up.
	ErrSuperseded = errors.New("the peer has opened a newer stream")
)

// buffers holds buffers for the encoding of frames. No stream keeps a frame after Send.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

func send(s Stream, f *logpb.Frame) error {
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	b, err := proto.MarshalOptions{}.MarshalAppend((*buffer)[:0], f)
	if err != nil {
		return fmt.Errorf("encode a frame: %w", err)
	}
	*buffer = b
	return s.Send(b)
}

func recv(s Stream) (*logpb.Frame, error) {
	b, err := s.Recv()
	if err != nil {
		return nil, err
	}
	f, err := decodeFrame(b)
	if err != nil {
		return nil, codec.GarbageError{Cause: err}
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

// helloActors is how many closed actors a hello names at least, because the receiver may not have learned their
// closures. A receiver that is further behind must first learn them from the catalog.
const helloActors = 128

// assumed returns the number of the newest closure that the receiver of a hello needs.
func (e *Endpoint) assumed(v *state.View) uint64 {
	if v == nil {
		return 0
	}
	return v.Vector.Base().Before(helloActors).Number()
}

func (e *Endpoint) sendHello(s Stream, actor causal.Actor, placement uint64, held *state.View, lives []causal.Actor) error {
	hello := &logpb.Hello{
		Version: wireVersion, Actor: uint64(actor), Epoch: placement, Unused: e.tracker.Actors.Unused(e.cfg.Node),
		JoinsRows: true, JoinsFrames: true, // nodes of 0.9.0 need these fields
	}
	if held != nil {
		hello.Vector, hello.Closed = e.compact(held.Vector, e.assumed(held)), held.Closures.Number()
	}
	for _, a := range lives {
		hello.Lives = append(hello.Lives, uint64(a))
	}
	return send(s, &logpb.Frame{Kind: &logpb.Frame_Hello{Hello: hello}})
}

// recvHello receives the hello of the other side and the vector in it.
func (e *Endpoint) recvHello(s Stream, peer string) (*logpb.Hello, *causal.History, error) {
	f, err := recv(s)
	if err != nil {
		return nil, nil, err
	}
	hello := f.GetHello()
	if hello == nil {
		return nil, nil, codec.Garbage("the first frame is not a hello")
	}
	if hello.Version != wireVersion {
		return nil, nil, codec.Garbage("the hello has version %d, this program knows %d", hello.Version, wireVersion)
	}
	if n := max(len(hello.Lives), len(hello.Unused)); n > tracker.MaxActors {
		return nil, nil, codec.Garbage("the hello names %d lives, the limit is %d", n, tracker.MaxActors)
	}
	e.known.Store(peer, hello.Closed)
	e.tracker.Actors.SetUnused(peer, hello.Unused)
	v, err := e.recvVector(hello.Vector)
	if errors.Is(err, codec.ErrUnknownClosure) {
		err = codec.ErrUnknownClosure // not the fault of the peer
	}
	return hello, v, err
}

// noteActors records the actors in a peer's hello, including the peer's own.
func (e *Endpoint) noteActors(hello *logpb.Hello) {
	if _, known, _, err := e.views.Seen(); err == nil {
		e.tracker.Actors.NoteNamed(append(hello.Lives, hello.Actor), known)
	}
}

// compact encodes a vector for a peer that has learned the closures up to a number.
func (e *Endpoint) compact(v *causal.History, known uint64) *logpb.Vector {
	list, _ := v.Base().Find(min(known, v.Base().Number()))
	return codec.ProtoHistory(v, list)
}

// frequent is compact for acknowledgements and probes.
func (e *Endpoint) frequent(v *state.View, known uint64) *logpb.Vector {
	if list, _ := v.Covered.Find(known); list != nil && v.Covered.Includes(list) {
		return codec.ProtoHistory(v.Vector, list)
	}
	return e.compact(v.Vector, known)
}

// knownTo returns the number of the newest closure that a peer has said it has learned.
func (e *Endpoint) knownTo(peer string) uint64 {
	stored, _ := e.known.Load(peer)
	number, _ := stored.(uint64)
	return number
}

// recvVector decodes a peer's vector.
func (e *Endpoint) recvVector(pb *logpb.Vector) (*causal.History, error) {
	_, known, _, err := e.views.Seen()
	if err != nil {
		return nil, err
	}
	v, err := codec.HistoryOf(pb, known)
	if err != nil {
		return nil, codec.GarbageError{Cause: err}
	}
	return v, nil
}

// fits reports whether siblings from a peer match the keyspace's policy. A counter has at most one
// sibling per actor.
func fits(policy store.Policy, siblings []causal.Sibling) bool {
	for i, s := range siblings {
		twice := i > 0 && siblings[i-1].Dot.Actor == s.Dot.Actor
		if (s.Sum != nil) != (policy == store.Counter) || (s.Sum != nil && (twice || s.Sum.Base > s.Dot.N)) {
			return false
		}
	}
	return true
}

// writeIDs returns the IDs of the writes in a frame.
func writeIDs(frame *logpb.Entries) (ids []tap.WriteID) {
	for _, raw := range frame.GetWrites() {
		if d, err := codec.DotOf(raw); err == nil {
			ids = append(ids, state.WriteID(d))
		}
	}
	return ids
}

// heldIn returns a function that reports whether the vector has a write.
func heldIn(v *causal.History) func(tap.WriteID) bool {
	return func(id tap.WriteID) bool { return v.Has(causal.Dot{Actor: causal.Actor(id.Actor), N: id.Number}) }
}

// tapSent reports a frame that is sent to the peer.
func (s *source) tapSent(frame *logpb.Entries) {
	if port := s.e.cfg.Tap; port.Active() {
		port.SendEntries(s.peer, writeIDs(frame))
		port.AnswerProbe(s.peer, frame.GetProbe())
	}
}

// tapReceived reports a frame that has arrived from the peer.
func (p *puller) tapReceived(frame *logpb.Entries) {
	if port := p.e.cfg.Tap; port.Active() {
		port.ReceiveEntries(p.peer, writeIDs(frame))
		port.ReceiveProbeAnswer(p.peer, frame.GetProbe())
	}
}

// tapSent reports a hello or an acknowledgement that is sent to the peer.
func (p *puller) tapSent(held *state.View, probe uint64) {
	if port := p.e.cfg.Tap; port.Active() && held != nil {
		port.SendAck(p.peer, heldIn(held.Vector))
		port.SendProbe(p.peer, probe)
	}
}

// tapReceived reports a hello or an acknowledgement that has arrived from the peer.
func (s *source) tapReceived(held *causal.History, probe uint64) {
	if port := s.e.cfg.Tap; port.Active() {
		port.ReceiveAck(s.peer, heldIn(held))
		port.ReceiveProbe(s.peer, probe)
	}
}
