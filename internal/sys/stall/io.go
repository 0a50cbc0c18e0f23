package stall

import (
	"io"
	"time"
)

// Limit says when a transfer has stalled.
type Limit struct {
	// Silence is the longest time without a byte.
	Silence time.Duration
	// Rate, if positive, is the lowest average in bytes per second. A transfer may fall behind it by Silence. This
	// keeps an untrusted peer from holding resources by trickling bytes.
	Rate int
}

// step returns how many bytes may be transferred under one deadline: Large, unless l demands more in half that time.
func (l Limit) step() int { return max(Large, int(float64(l.Rate)*l.Silence.Seconds()/2)) }

// behind returns how far a transfer is behind l.Rate after n more bytes, which took the given time.
func (l Limit) behind(before time.Duration, n int, took time.Duration) time.Duration {
	if l.Rate <= 0 {
		return 0
	}
	return max(before+took-time.Duration(n)*time.Second/time.Duration(l.Rate), 0)
}

// Reader reads from a connection, and fails with its timeout error when the transfer stalls. Only the time
// within Read counts. The last deadline remains set.
type Reader struct {
	From        io.Reader
	SetDeadline func(time.Time) error
	Limit       Limit
	// Moved, if set, is called with the size of each piece that was read.
	Moved func(n int)

	lag time.Duration
}

// Read reads at most one step, because some readers return only when b is full. That of a chunked HTTP body does.
func (r *Reader) Read(b []byte) (int, error) {
	began := time.Now()
	_ = r.SetDeadline(began.Add(r.Limit.Silence - r.lag)) // a closed connection fails below
	n, err := r.From.Read(b[:min(len(b), r.Limit.step())])
	r.lag = r.Limit.behind(r.lag, n, time.Since(began))
	if r.Moved != nil {
		r.Moved(n)
	}
	return n, err
}

// Writer is the counterpart of Reader. Bytes count as progress when the connection's buffers accept them:
// see LimitUnsent.
type Writer struct {
	To          io.Writer
	SetDeadline func(time.Time) error
	Limit       Limit
	Moved       func(n int)

	lag time.Duration
}

func (w *Writer) Write(b []byte) (done int, err error) {
	step := w.Limit.step()
	for done < len(b) && err == nil {
		began, n := time.Now(), 0
		_ = w.SetDeadline(began.Add(w.Limit.Silence - w.lag)) // a closed connection fails below
		n, err = w.To.Write(b[done:min(done+step, len(b))])
		done, w.lag = done+n, w.Limit.behind(w.lag, n, time.Since(began))
		if w.Moved != nil {
			w.Moved(n)
		}
	}
	return done, err
}
