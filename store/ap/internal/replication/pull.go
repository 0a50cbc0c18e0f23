package replication

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/testing/mutant"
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
			e.tracker.Lag.Disconnected(peer, false)
			return
		}
		e.tracker.Lag.Disconnected(peer, e.cfg.Alive != nil && e.cfg.Alive(peer))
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

// puller is the receiving end of one stream. Separate goroutines receive frames, apply them, send
// acknowledgements, and watch for silence.
type puller struct {
	e      *Endpoint
	ctx    context.Context // ends with the stream
	peer   string
	stream *window
	probes *probes
	life   causal.Actor // of the peer

	// transfers is the progress of the connection, which the streams of all groups share.
	transfers *liveconn.Transfers
	// heard advances with each frame, and received only with writes.
	heard, received stall.Progress
	// applying is set while frames are applied. A slow disk on this side does not mean that the peer is silent.
	applying atomic.Bool

	entries  []codec.Entry // of the next commit, reused; only used by receive
	incoming *incoming     // a snapshot that is arriving; only used by receive
	known    atomic.Uint64 // number of the newest closure that the peer has learned
	ended    func()        // called when no more frames can arrive; only used by receive, nil before the hello
}

// pullOnce runs one stream until it ends, and returns the reason. Its goroutines have ended by
// then.
func (e *Endpoint) pullOnce(ctx context.Context, peer string) error {
	ends, ctx := errgroup.WithContext(ctx)
	p := &puller{e: e, ctx: ctx, peer: peer, probes: newProbes(), transfers: new(liveconn.Transfers)}
	if e.cfg.Transfers != nil {
		p.transfers = e.cfg.Transfers(peer)
	}
	ends.Go(p.watch)
	ends.Go(func() error {
		stream, err := e.cfg.Dial(ctx, peer)
		if err != nil {
			return err
		}
		p.stream = newWindow(stream, e.cfg.Windows)
		ends.Go(p.acknowledge)
		if err := p.greet(); err != nil {
			return err
		}
		in := make(inbox, 1)
		ends.Go(func() error { return p.receive(in) })
		in.fill(ctx, p.stream, func(at time.Time) { e.tracker.Fresh.AnswerArrived(peer, at) })
		return nil
	})
	err := ends.Wait()
	p.dropSnapshot()
	if p.stream != nil {
		p.stream.release()
	}
	if p.ended != nil {
		p.ended()
	}
	if errors.As(err, new(codec.GarbageError)) {
		e.cfg.Refused(peer, err)
	}
	return context.Cause(ctx)
}

// watch returns ErrSilent when no frame has arrived for too long, and none can be waiting behind a transfer.
func (p *puller) watch() error {
	began := time.Now()
	for wait := stall.Timeout; sleep.For(p.ctx, wait) == nil; {
		wait = p.heard.Left(began, stall.Timeout)
		if wait > 0 {
			continue
		}
		wait = heartbeat
		if p.applying.Load() {
			continue
		}
		if mutant.TimeWholeFrames || !p.transfers.Active() {
			return ErrSilent
		}
		if p.transfers.Left(began, heartbeat) > 0 {
			p.noteReceived()
		}
	}
	return nil
}

// noteReceived records that writes of the peer have arrived, or that the bytes ahead of them have.
func (p *puller) noteReceived() {
	p.received.Note()
	p.e.tracker.Progress.Note()
	p.e.tracker.Lag.Receiving(p.peer)
}

// greet receives the hello of the peer.
func (p *puller) greet() error {
	asked := time.Now()
	hello, held, err := p.e.recvHello(p.stream, p.peer)
	if err != nil {
		return err
	}
	p.stream.answered(asked, time.Now())
	have, _, _ := p.e.views.Peek() // empty if the replica has stopped
	p.e.tracker.Lag.Heard(p.peer, held, have)
	p.life = causal.Actor(hello.Actor)
	p.ended = p.e.tracker.Actors.BeginReceiving(p.peer, p.life)
	p.known.Store(hello.Closed)
	p.e.tracker.Fresh.StreamReopened(p.peer)
	p.e.cfg.Connected(p.peer)
	return nil
}

// receive applies the frames in the inbox until the stream ends.
func (p *puller) receive(in inbox) error {
	for {
		p.heard.Note()
		p.applying.Store(false)
		select {
		case a := <-in:
			p.applying.Store(true)
			a = in.complete(a)
			if p.e.cfg.Pace != nil && a.bytes > 0 {
				p.e.cfg.Pace(p.ctx, a.bytes)
			}
			if a.resume != nil { // only now, so that the link rests too
				close(a.resume)
			}
			if err := cmp.Or(p.apply(a.frames), a.err); err != nil {
				return err
			}
		case <-p.ctx.Done():
			return nil
		}
	}
}

// apply applies frames in their order. Consecutive frames of entries share a commit.
func (p *puller) apply(frames []arrival) error {
	first := 0
	for i, f := range frames {
		p.e.tracker.NoteFrame(f.at)
		piece := f.GetSnapshot()
		if piece == nil {
			p.tapReceived(f.GetEntries())
			if err := p.decode(f.Frame); err != nil {
				return cmp.Or(p.commit(frames[first:i]), err)
			}
			continue
		}
		if err := p.commit(frames[first:i]); err != nil {
			return err
		}
		if err := p.takeSnapshot(piece); err != nil {
			return err
		}
		first = i + 1
		if len(piece.Rows) > 0 {
			p.noteReceived()
		}
	}
	return p.commit(frames[first:])
}

// commit commits the entries that were decoded from the frames, and then uses their answers to probes.
func (p *puller) commit(frames []arrival) error {
	if len(p.entries) > 0 {
		p.received.Note()
		if err := p.e.applier.Replicate(p.peer, p.entries); err != nil {
			return err
		}
		p.noteReceived()
		clear(p.entries) // their values refer to the frames
		p.entries = p.entries[:0]
	}
	for _, f := range frames {
		if err := p.answered(f.GetEntries(), f.at); err != nil {
			return err
		}
	}
	return nil
}

// decode adds the entries of a frame that this replica lacks to p.entries. It adds none, and returns an error, if any
// entry of the frame is invalid.
func (p *puller) decode(f *logpb.Frame) error {
	frame := f.GetEntries()
	if frame == nil || p.incoming != nil {
		return codec.Garbage("a source sends entries, or a snapshot to its end, not %T", f.GetKind())
	}
	if len(frame.Writes) > frameEntries {
		return codec.Garbage("a frame has %d entries, the limit is %d", len(frame.Writes), frameEntries)
	}
	known, _, err := p.e.views.Peek()
	if err != nil {
		return err
	}
	entries := p.entries
	for _, raw := range frame.Writes {
		if d, err := codec.DotOf(raw); err == nil && known.Has(d) {
			continue // already received from another member
		}
		e, err := codec.DecodeEntry(raw)
		if err != nil {
			return codec.GarbageError{Cause: err}
		}
		if (e.Count != nil) != (p.e.cfg.Policy == store.Counter) {
			return codec.Garbage("the write %s does not match the policy %v", e.Dot, p.e.cfg.Policy)
		}
		entries = append(entries, e)
	}
	p.entries, entries = entries, entries[len(p.entries):]
	if len(entries) < len(frame.Writes) { // so that a few entries do not keep a large frame in memory
		for i := range entries {
			entries[i].Raw = bytes.Clone(entries[i].Raw)
		}
	}
	return nil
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
	p.stream.answered(asked, came)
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

// acknowledge sends the vector of this replica: after every commit of entries from peers, when the window
// has opened, and with a probe at every heartbeat.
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
	var said uint64
	var due, skipped bool
	probe := true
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
		if probe || due || remote != said {
			if err := p.ack(v, placement, probe); err != nil {
				return err
			}
			said = remote
			probe, due = false, false
		}
		select {
		case <-changed:
		case <-beat.C:
			probe = p.checkQueue() < backedUp
			skipped = !probe && !skipped
			due = !skipped
		case <-p.stream.opened:
			due = true
		case <-wanted:
			probe = true
		case <-p.ctx.Done():
			return context.Cause(p.ctx)
		}
	}
}

// checkQueue returns how long the answer to a probe has been waiting behind a transfer that has not stalled, or 0.
// Such a wait counts as receiving.
func (p *puller) checkQueue() time.Duration {
	asked, ok := p.probes.oldest()
	if !ok || !p.transfers.Advancing(asked, heartbeat) {
		return 0
	}
	p.noteReceived()
	return time.Since(asked)
}

func (p *puller) ack(held *state.View, placement uint64, probe bool) error {
	ack := &logpb.Ack{Durable: p.e.frequent(held, p.known.Load()), Epoch: placement, Closed: held.Closures.Number()}
	ack.Receiving = p.received.Idle(time.Time{}) < 2*heartbeat
	if probe {
		now := time.Now()
		ack.Probe = p.probes.add(now)
		if ack.Probe != 0 {
			p.e.tracker.Fresh.Asking(p.peer, now)
		}
	}
	ack.Limit = p.stream.announce() // after the time of the probe: see window.answered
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

// oldest returns when the oldest unanswered probe was sent, if there is one.
func (p *probes) oldest() (time.Time, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, ok := p.sent[p.last+1-uint64(len(p.sent))]
	return at, ok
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
