package ap

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// A stream that has ended is opened again after a pause. The pause doubles from the least to the
// most, and starts again at the least after a stream that lasted longer than the longest pause.
const (
	leastPause = 100 * time.Millisecond
	mostPause  = time.Second
)

// pullAll keeps a stream to every peer until ctx ends.
func (e *endpoint) pullAll(ctx context.Context) {
	var streams sync.WaitGroup
	defer streams.Wait()
	ends := map[string]context.CancelFunc{}
	for ctx.Err() == nil {
		members := e.tracker.current()
		for _, peer := range members.peers {
			if ends[peer] == nil {
				own, end := context.WithCancel(ctx)
				ends[peer] = end
				streams.Go(func() { e.pull(own, peer) })
			}
		}
		for peer, end := range ends {
			if !members.isPeer(peer) {
				end()
				delete(ends, peer)
			}
		}
		select {
		case <-members.next:
		case <-ctx.Done():
		}
	}
	for _, end := range ends {
		end()
	}
}

// pull keeps a stream to the peer until ctx ends.
func (e *endpoint) pull(ctx context.Context, peer string) {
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
func (e *endpoint) pauseStream(ctx context.Context, peer string, pause time.Duration) {
	least := min(pause, leastPause)
	select {
	case <-time.After(least):
	case <-ctx.Done():
		return
	}
	select {
	case <-time.After(pause - least):
	case <-e.tracker.fresh.urgent(peer):
	case <-ctx.Done():
	}
}

// puller is the receiving end of one stream. One goroutine receives frames, another sends
// acknowledgements.
type puller struct {
	e      *endpoint
	ctx    context.Context // ends with the stream
	peer   string
	stream frameStream
	quiet  *time.Timer // ends the stream when the peer is silent for too long
	probes *probes
	life   causal.Actor // of the peer

	entries  []entry       // of the last frame, reused; only used by receive
	incoming *incoming     // a snapshot that is arriving; only used by receive
	known    atomic.Uint64 // number of the newest closure that the peer has learned
	ended    func()        // called when no more frames can arrive; only used by receive, nil before the hello
}

// pullOnce runs one stream until it ends, and returns the reason. Both goroutines have ended by
// then.
func (e *endpoint) pullOnce(ctx context.Context, peer string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	quiet := time.AfterFunc(silence, func() { cancel(errSilent) })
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
	if errors.As(err, new(errGarbage)) {
		e.cfg.Refused(peer, err)
	}
	return context.Cause(ctx)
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
	for n := range p.sent {
		if n <= name {
			delete(p.sent, n)
		}
	}
	return at, true
}
