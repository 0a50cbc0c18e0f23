package replication

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

const (
	// baseWindow is the window that every stream has. A long link adds up to maxExtra. Their sum is
	// protocol.ReplicationWindow.
	baseWindow = 1 << 20
	maxExtra   = 7 << 20
	// resizeInterval is the shortest time over which the rate of a stream is measured.
	resizeInterval = 400 * time.Millisecond
	// maxRoundTrip limits the round trip that counts. A longer one is more likely a queue than a distance.
	maxRoundTrip = 500 * time.Millisecond
	// shortQueue is how many bytes may arrive ahead of an answer that raises the estimate of the round trip.
	shortQueue = 128 << 10
)

// WindowBudget limits how much the windows of all streams together exceed their base of 1 MiB. It is safe for
// concurrent use.
type WindowBudget struct {
	Bytes int64

	mu   sync.Mutex
	lent int64
}

// exchange takes back a loan, and returns a new one of up to want bytes. A nil budget lends nothing.
func (b *WindowBudget) exchange(loan, want int64) int64 {
	if b == nil {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lent -= loan
	loan = min(want, b.Bytes-b.lent)
	b.lent += loan
	return loan
}

// window is the puller's end of a stream. It decides how far the source may be ahead of Recv: baseWindow, and twice
// the bytes that arrive in a round trip. So it grows while it is what limits the rate, like the receive buffer of TCP.
type window struct {
	Stream
	budget *WindowBudget
	// opened gets a value when the source should be told of a higher limit.
	opened chan struct{}

	mu        sync.Mutex
	received  int64 // bytes of all frames
	announced int64 // the limit that the source was last told
	extra     int64 // by which the window exceeds baseWindow

	// rate is in bytes per second. It was measured at resizedAt, when resizedAfter bytes had been received.
	rate         float64
	resizedAt    time.Time
	resizedAfter int64
	roundTrip    time.Duration

	// loan is the part of the budget that the stream holds. It exceeds extra while frames may still arrive that
	// were sent under a larger window.
	loan int64
	// peak is the largest extra since peakSince.
	peak      int64
	peakSince time.Time
}

// newWindow returns the window of a stream that has just been opened. It must be released.
func newWindow(s Stream, budget *WindowBudget) *window {
	return &window{Stream: s, budget: budget, opened: make(chan struct{}, 1), announced: baseWindow, resizedAt: time.Now()}
}

func (w *window) Recv() ([]byte, error) {
	frame, err := w.Stream.Recv()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.received += int64(len(frame))
	if elapsed := time.Since(w.resizedAt); elapsed >= resizeInterval {
		w.resize(elapsed)
	}
	if w.limit()-w.announced >= baseWindow/4 {
		wake.Notify(w.opened)
	}
	return frame, err
}

func (w *window) limit() int64 { return w.received + baseWindow + w.extra }

func (w *window) resize(elapsed time.Duration) {
	w.rate = float64(w.received-w.resizedAfter) / elapsed.Seconds()
	w.resizedAt, w.resizedAfter = time.Now(), w.received
	want := int64(min(2*w.rate*w.roundTrip.Seconds(), maxExtra))
	w.loan = w.budget.exchange(w.loan, max(w.loan, want))
	w.extra = min(want, w.loan)
	w.peak = max(w.peak, w.extra)
}

// announce returns the limit for the next acknowledgement.
func (w *window) announce() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.announced = w.limit()
	return uint64(w.announced)
}

// answered records that the answer to a hello or a probe has been received.
func (w *window) answered(asked, came time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	// An answer that has waited behind the stream's own frames measures the window. That must not make it grow.
	if took := came.Sub(asked); took < w.roundTrip || w.rate*took.Seconds() < shortQueue {
		w.roundTrip = min(took, maxRoundTrip)
	}
	// The probe carried a limit, and all frames that were sent under earlier limits came before its answer.
	if asked.After(w.peakSince) {
		w.loan = w.budget.exchange(w.loan, w.peak)
		w.peak, w.peakSince = w.extra, time.Now()
	}
}

// release returns the loan, after the stream has ended.
func (w *window) release() { w.budget.exchange(w.loan, 0) }

// limitedStream is the source's end of a stream. It begins no frame at or beyond the puller's limit.
type limitedStream struct {
	Stream
	ctx     context.Context // ends with the stream
	sent    uint64          // bytes of all frames
	limit   atomic.Uint64
	changed chan struct{}
}

func newLimitedStream(ctx context.Context, s Stream) *limitedStream {
	l := &limitedStream{Stream: s, ctx: ctx, changed: make(chan struct{}, 1)}
	l.limit.Store(baseWindow)
	return l
}

func (l *limitedStream) Send(frame []byte) error {
	for l.sent >= l.limit.Load() {
		select {
		case <-l.changed:
		case <-l.ctx.Done():
			return context.Cause(l.ctx)
		}
	}
	l.sent += uint64(len(frame))
	return l.Stream.Send(frame)
}

// setLimit applies the limit of an acknowledgement.
func (l *limitedStream) setLimit(limit uint64) {
	l.limit.Store(limit)
	wake.Notify(l.changed)
}
