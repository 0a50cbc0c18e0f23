package history

import (
	"bufio"
	"bytes"
	"fmt"
	"sync"

	"github.com/dialkv/dialkv/store"
)

// Buffer stores a history in memory, for a Recorder to write. It is safe for concurrent use.
type Buffer struct {
	Limit int // maximum size in bytes; 0: no limit

	mu   sync.Mutex
	text []byte // only appended to, so History can use it without a copy
	full bool   // lines were dropped
}

// Write adds a line. It returns TooLarge from the first line on that exceeds the limit.
func (b *Buffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.full = b.full || b.Limit > 0 && len(b.text)+len(line) > b.Limit; b.full {
		return 0, b.tooLong()
	}
	b.text = append(b.text, line...)
	return len(line), nil
}

// History returns the history so far. It returns TooLarge if lines were dropped, because an
// incomplete history proves nothing.
func (b *Buffer) History() (*History, error) {
	b.mu.Lock()
	text, full := b.text, b.full
	b.mu.Unlock()
	if full {
		return nil, b.tooLong()
	}
	return readText(bufio.NewReader(bytes.NewReader(text)), Defaults{}, 0)
}

func (b *Buffer) tooLong() error {
	return &store.Error{
		Code: store.TooLarge, Op: "history", Msg: fmt.Sprintf("the history is longer than %d bytes, so it cannot be checked", b.Limit),
		Try: "a shorter load or a lower rate; for long runs, kvctl check run",
	}
}
