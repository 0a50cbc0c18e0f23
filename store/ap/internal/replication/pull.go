package replication

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

// A stream that has ended is opened again after a pause. The pause doubles from the least to the
// most, and starts again at the least after a stream that lasted longer than the longest pause.
const (
	leastPause = 100 * time.Millisecond
	mostPause  = time.Second
)

// Run keeps a stream to every peer until ctx ends.
func (e *Endpoint) Run(ctx context.Context) {
	var streams sync.WaitGroup
	defer streams.Wait()
	ends := map[string]context.CancelFunc{}
	for ctx.Err() == nil {
		members := e.tracker.Current()
		for _, peer := range members.Peers {
			if ends[peer] == nil {
				own, end := context.WithCancel(ctx)
				ends[peer] = end
				streams.Go(func() { e.pull(own, peer) })
			}
		}
		for peer, end := range ends {
			if !members.IsPeer(peer) {
				end()
				delete(ends, peer)
			}
		}
		select {
		case <-members.Replaced:
		case <-ctx.Done():
		}
	}
	for _, end := range ends {
		end()
	}
}

// pull keeps a stream to the peer until ctx ends.
func (e *Endpoint) pull(ctx context.Context, peer string) {
	pause := leastPause
	for {
		began := time.Now()
		err := e.pullOnce(ctx, peer)
		if ctx.Err() != nil {
			return
		}
		e.cfg.Disconnected(peer, err)
		if time.Since(began) > mostPause {
			pause = leastPause
		}
		// Jitter, so that nodes that lost their connection at the same time do not retry at the
		// same time.
		e.pauseStream(ctx, peer, pause/2+rand.N(pause/2))
		pause = min(2*pause, mostPause)
	}
}

// pauseStream waits for the pause. It returns early if a reader needs the stream, but not at once:
// otherwise each such read would dial an unreachable peer.
func (e *Endpoint) pauseStream(ctx context.Context, peer string, pause time.Duration) {
	least := min(pause, leastPause)
	if sleep.For(ctx, least) != nil {
		return
	}
	select {
	case <-time.After(pause - least):
	case <-e.tracker.Fresh.Urgent(peer):
	case <-ctx.Done():
	}
}

// puller is the receiving end of one stream. One goroutine receives frames, another sends
// acknowledgements.
type puller struct {
	e      *Endpoint
	ctx    context.Context // ends with the stream
	peer   string
	stream Stream
	quiet  *time.Timer // ends the stream when the peer is silent for too long
	probes *probes
	life   causal.Actor // of the peer

	entries  []codec.Entry // of the last frame, reused; only used by receive
	incoming *incoming     // a snapshot that is arriving; only used by receive
	known    atomic.Uint64 // number of the newest closure that the peer has learned
	ended    func()        // called when no more frames can arrive; only used by receive, nil before the hello
}

// pullOnce runs one stream until it ends, and returns the reason. Both goroutines have ended by
// then.
func (e *Endpoint) pullOnce(ctx context.Context, peer string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	quiet := time.AfterFunc(silence, func() { cancel(ErrSilent) })
	defer quiet.Stop()
	ends, ctx := errgroup.WithContext(ctx)
	stream, err := e.cfg.Dial(ctx, peer)
	if err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	p := &puller{e: e, ctx: ctx, peer: peer, stream: stream, quiet: quiet, probes: newProbes()}
	ends.Go(p.receive)
	ends.Go(p.acknowledge)
	err = ends.Wait()
	p.dropSnapshot()
	if p.ended != nil {
		p.ended()
	}
	if errors.As(err, new(codec.GarbageError)) {
		e.cfg.Refused(peer, err)
	}
	return context.Cause(ctx)
}

// receive applies the writes of the peer. It stops the silence timer while it applies a frame,
// because a slow disk on this side does not mean that the peer is silent.
func (p *puller) receive() error {
	hello, held, err := p.e.recvHello(p.stream, p.peer)
	if err != nil {
		return err
	}
	have, _, _ := p.e.views.Peek() // empty if the replica has stopped
	p.e.tracker.Lag.Heard(p.peer, held, have)
	defer p.e.tracker.Lag.Disconnected(p.peer)
	p.life = causal.Actor(hello.Actor)
	p.ended = p.e.tracker.Actors.BeginReceiving(p.peer, p.life)
	p.known.Store(hello.Closed)
	p.e.tracker.Fresh.StreamReopened(p.peer)
	p.e.cfg.Connected(p.peer)
	for {
		p.quiet.Reset(silence)
		f, err := recv(p.stream)
		if err != nil {
			return err
		}
		p.quiet.Stop()
		came := time.Now()
		p.e.tracker.NoteFrame(came)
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
func (p *puller) decode(f *logpb.Frame) ([]codec.Entry, error) {
	frame := f.GetEntries()
	if frame == nil || p.incoming != nil {
		return nil, codec.Garbage("a source sends entries, or a snapshot to its end, not %T", f.GetKind())
	}
	if len(frame.Writes) > frameEntries {
		return nil, codec.Garbage("a frame has %d entries, the limit is %d", len(frame.Writes), frameEntries)
	}
	known, _, err := p.e.views.Peek()
	if err != nil {
		return nil, err
	}
	entries := p.entries[:0]
	for _, raw := range frame.Writes {
		if d, err := codec.DotOf(raw); err == nil && known.Has(d) {
			continue // already received from another member
		}
		e, err := codec.DecodeEntry(raw)
		if err != nil {
			return nil, codec.GarbageError{Cause: err}
		}
		if (e.Count != nil) != (p.e.cfg.Policy == store.Counter) {
			return nil, codec.Garbage("the write %s does not match the policy %v", e.Dot, p.e.cfg.Policy)
		}
		entries = append(entries, e)
	}
	p.entries = entries
	if len(entries) < len(frame.Writes) { // so that a few entries do not keep a large frame in memory
		for i := range entries {
			entries[i].Raw = bytes.Clone(entries[i].Raw)
		}
	}
	return entries, nil
}

// answered uses the answer to a probe, if the frame has one.
func (p *puller) answered(frame *logpb.Entries, came time.Time) error {
	if frame.Probe == 0 {
		return nil
	}
	held, err := p.e.recvVector(frame.Vector)
	if err != nil {
		return err
	}
	p.known.Store(frame.Closed)
	p.e.known.Store(p.peer, frame.Closed)
	asked, ok := p.probes.take(frame.Probe)
	if !ok {
		return codec.Garbage("a response names the probe %d, which is not pending", frame.Probe)
	}
	p.e.tracker.Clocks.NoteReading(p.peer, frame.ClockMs, asked, came)
	have, _, err := p.e.views.Peek()
	if err != nil {
		return err
	}
	p.e.tracker.Lag.Heard(p.peer, held, have)
	p.e.tracker.Fresh.Answered(p.peer, tracker.Answer{
		Asked: asked, Held: held, Epoch: frame.Epoch, Serves: frame.Serves, Whole: frame.Whole, Closed: frame.Closed, Life: p.life, Came: came,
	}, have)
	return nil
}

// acknowledge sends the vector of this replica: after every commit of entries from peers, and with
// a probe at every heartbeat.
func (p *puller) acknowledge() error {
	placement := p.e.tracker.Current().Epoch
	held, _, err := p.e.views.Latest()
	if err != nil {
		return err
	}
	p.tapSent(held, 0)
	p.known.CompareAndSwap(0, p.e.assumed(held)) // until the peer's hello arrives
	if err := p.e.sendHello(p.stream, p.e.tracker.Actors.Own(), placement, held, p.e.tracker.Actors.All()); err != nil {
		return err
	}
	beat := time.NewTicker(heartbeat)
	defer beat.Stop()
	wanted := p.e.tracker.Fresh.Urgent(p.peer)
	said, probe := uint64(0), true
	for {
		// The placement is read before the view, so that the view holds everything that was applied
		// when the placement was confirmed.
		placement := p.e.tracker.Current().Epoch
		v, changed, err := p.e.views.Latest()
		if err != nil {
			return err
		}
		remote := v.Remote
		// The peer needs no acknowledgement of this replica's own writes.
		if probe || remote != said {
			if err := p.ack(v, placement, probe); err != nil {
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

func (p *puller) ack(held *state.View, placement uint64, probe bool) error {
	ack := &logpb.Ack{Durable: p.e.frequent(held, p.known.Load()), Epoch: placement, Closed: held.Closures.Number()}
	if probe {
		now := time.Now()
		if ack.Probe = p.probes.add(now); ack.Probe != 0 {
			p.e.tracker.Fresh.Asking(p.peer, now)
		}
	}
	p.tapSent(held, ack.Probe)
	return send(p.stream, &logpb.Frame{Kind: &logpb.Frame_Ack{Ack: ack}})
}

// mostProbes limits the unanswered probes of one stream. An answer to a probe also answers all
// earlier ones.
const mostProbes = 64

// probes holds the unanswered probes of one stream with the times at which they were sent. The time
// is read before the probe is sent, with its wall and monotonic parts.
type probes struct {
	mu   sync.Mutex
	last uint64               // the name of the newest
	sent map[uint64]time.Time // by name
}

func newProbes() *probes { return &probes{sent: map[uint64]time.Time{}} }

// add records a new probe and returns its name. It returns 0, and no probe is sent, while too
// many are unanswered.
func (p *probes) add(now time.Time) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.sent) == mostProbes {
		return 0
	}
	p.last++
	p.sent[p.last] = now
	return p.last
}

// take returns when the named probe was sent, and drops it and all earlier ones. It returns false
// if the probe is not waiting for an answer.
func (p *probes) take(name uint64) (time.Time, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, ok := p.sent[name]
	if !ok {
		return at, false
	}
	maps.DeleteFunc(p.sent, func(n uint64, _ time.Time) bool { return n <= name })
	return at, true
}
