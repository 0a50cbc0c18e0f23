package stall

import (
	"io"
	"time"
)

// piece is how much a Writer writes under one deadline, unless its Limit demands more in half that time. It takes
// half a second at 256 kbit/s.
const piece = 16 << 10

// Limit says when a transfer has stalled.
type Limit struct {
	// Silence is the longest time without a byte.
	Silence time.Duration
	// Rate, if positive, is the lowest average in bytes per second. A transfer may fall behind it by Silence. This
	// keeps an untrusted peer from holding resources by trickling bytes.
	Rate int
}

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

	lag time.Duration
}

func (r *Reader) Read(b []byte) (int, error) {
	began := time.Now()
	_ = r.SetDeadline(began.Add(r.Limit.Silence - r.lag)) // a closed connection fails below
	n, err := r.From.Read(b)
	r.lag = r.Limit.behind(r.lag, n, time.Since(began))
	return n, err
}

// Writer is the counterpart of Reader. Bytes count as progress when the connection's buffers accept them:
// see LimitUnsent.
type Writer struct {
	To          io.Writer
	SetDeadline func(time.Time) error
	Limit       Limit

	lag time.Duration
}

func (w *Writer) Write(b []byte) (done int, err error) {
	step := max(piece, int(float64(w.Limit.Rate)*w.Limit.Silence.Seconds()/2))
	for done < len(b) && err == nil {
		began, n := time.Now(), 0
		_ = w.SetDeadline(began.Add(w.Limit.Silence - w.lag)) // a closed connection fails below
		n, err = w.To.Write(b[done:min(done+step, len(b))])
		done, w.lag = done+n, w.Limit.behind(w.lag, n, time.Since(began))
	}
	return done, err
}
