package gateway

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/store"
)

// MemoryWait is how long a request waits for memory, unless it has a timeout.
const MemoryWait = 30 * time.Second

// ReadBody returns the body of r, which may have up to limit bytes. It waits for memory for up to timeout, or MemoryWait
// if that is 0. The caller must release the held bytes at the Conn, even after an error.
//
// It returns TooLarge, Overloaded, or an error of Read.
func (t *Transfer) ReadBody(r *http.Request, limit int64, timeout time.Duration) (body []byte, held int64, err error) {
	if r.ContentLength > limit {
		return nil, 0, tooLargeBody(limit)
	}
	size := limit + 1 // with one byte more, the last read finds the end of the body
	if r.ContentLength >= 0 {
		size = r.ContentLength + 1
	}
	var buffer bytes.Buffer
	readPart := func(n int64) error {
		taken, ok := t.Conn.Await(r.Context(), n, cmp.Or(timeout, MemoryWait))
		if !ok {
			return budget.Refused()
		}
		held += taken
		if r.ContentLength >= 0 {
			buffer.Grow(int(n) + bytes.MinRead) // otherwise it would take up to twice as much
		}
		_, err := io.CopyN(&buffer, t, n)
		return err
	}
	// A body of unknown length is usually small, so the rest is charged only when its start has arrived.
	start := min(size, budget.Small)
	err = readPart(start)
	if err == nil && size > start {
		err = readPart(size - start)
	}
	unused := max(held-int64(buffer.Cap()), 0)
	t.Conn.Release(unused)
	held -= unused
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, held, err
	case int64(buffer.Len()) > limit:
		return nil, held, tooLargeBody(limit)
	}
	return buffer.Bytes(), held, nil
}

func tooLargeBody(limit int64) error {
	return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the body has more than %d bytes", limit), Try: "a smaller value, or several requests"}
}
