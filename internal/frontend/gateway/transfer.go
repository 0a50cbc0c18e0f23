package gateway

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

// clientRate is the lowest rate of a client's transfer, in bytes per second. It lets eight transfers share 256 kbit/s.
const clientRate = 4000

var (
	// ResponseLimit says when a client reads a response too slowly.
	ResponseLimit = stall.Limit{Silence: 30 * time.Second, Rate: clientRate}
	requestLimit  = stall.Limit{Silence: 15 * time.Second, Rate: clientRate}
)

// ErrSlowBody is returned by Transfer.Read if the body has stalled.
var ErrSlowBody = &store.Error{Code: store.Unavailable, Msg: "the request body arrived too slowly, and nothing was applied", Try: "the request again"}

// Transfer reads the body of an HTTP request and writes its response. It replaces the server's fixed timeouts, so
// both may take as long as they make progress. The time in between is not limited.
type Transfer struct {
	http.ResponseWriter
	in                          stall.Reader
	out                         stall.Writer
	readDeadline, writeDeadline abortable
}

// TransferOf returns the Transfer of a request, which may be w itself.
func TransferOf(w http.ResponseWriter, r *http.Request) *Transfer {
	if t, ok := w.(*Transfer); ok {
		t.in.From = r.Body // an outer handler may have limited it
		return t
	}
	t, c := &Transfer{ResponseWriter: w}, http.NewResponseController(w)
	t.readDeadline.apply, t.writeDeadline.apply = c.SetReadDeadline, c.SetWriteDeadline
	t.in = stall.Reader{From: r.Body, SetDeadline: t.readDeadline.set, Limit: requestLimit}
	t.out = stall.Writer{To: w, SetDeadline: t.writeDeadline.set, Limit: ResponseLimit}
	if r.ProtoMajor > 1 { // HTTP/2 resets a stream at its deadline, even if nothing is being written
		_ = c.SetWriteDeadline(time.Time{})
	}
	return t
}

func (t *Transfer) Read(b []byte) (int, error) {
	n, err := t.in.Read(b)
	if err == io.EOF {
		_ = t.readDeadline.apply(time.Time{}) // the server would cancel the request at the deadline
	} else if errors.Is(err, os.ErrDeadlineExceeded) {
		err = ErrSlowBody
	}
	return n, err
}

// WriteHeader renews the deadline, because the response may have no body.
func (t *Transfer) WriteHeader(status int) {
	_ = t.writeDeadline.set(time.Now().Add(ResponseLimit.Silence))
	t.ResponseWriter.WriteHeader(status)
}

func (t *Transfer) Write(b []byte) (int, error) { return t.out.Write(b) }

// Unwrap supports http.ResponseController.
func (t *Transfer) Unwrap() http.ResponseWriter { return t.ResponseWriter }

// AbortRead makes current and later reads fail. Any goroutine may call it.
func (t *Transfer) AbortRead() { t.readDeadline.abort() }

// AbortWrite is AbortRead for writes.
func (t *Transfer) AbortWrite() { t.writeDeadline.abort() }

// abortable is a deadline that stays in the past after abort.
type abortable struct {
	apply   func(time.Time) error
	aborted atomic.Bool
}

func (d *abortable) set(at time.Time) error {
	err := d.apply(at)
	if d.aborted.Load() {
		d.abort()
	}
	return err
}

func (d *abortable) abort() {
	d.aborted.Store(true)
	_ = d.apply(time.Unix(1, 0)) // the connection may be closed
}
