package feed

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/store"
)

// ProgressInterval is the time between two progress notices.
const ProgressInterval = time.Second

// Watch is the watch of one range. It uses its hub from the first call of Next until Close.
type Watch struct {
	hub    *Hub
	cursor Cursor
	keys   keyindex.Range
	memory Memory // may be nil

	feed  *Feed // nil before Next and after Close
	queue []contract.Change
	err   error // ends the watch after the queue
}

var _ contract.Changes = (*Watch)(nil)

// Watch returns a watch of the keys of q that begins at the cursor.
func (h *Hub) Watch(cursor Cursor, q store.WatchQuery) *Watch {
	return &Watch{hub: h, cursor: cursor, keys: keyindex.RangeOf(q)}
}

// Memory waits until it has taken memory for a large row of size bytes. Its error ends the watch. The memory is for the
// next change that is sent, so the watch calls release only if the row has given it none.
type Memory func(size int) (release func(), err error)

// UseMemory makes the watch, or the feed that takes it over, read a large row only when it has room. Otherwise thousands
// of watches would read a change that only a few can send. It must be called before the watch is used.
func (w *Watch) UseMemory(m Memory) { w.memory = m }

// Next returns the next change. After a second without any, it returns the progress of the watch.
func (w *Watch) Next(ctx context.Context) (contract.Change, error) {
	if len(w.queue) == 0 && w.err == nil {
		if err := w.fill(ctx); err != nil {
			return contract.Change{}, err
		}
	}
	if len(w.queue) == 0 {
		return contract.Change{}, w.err
	}
	c := w.queue[0]
	w.queue[0] = contract.Change{} // or an idle watch would keep its last values
	w.queue = w.queue[1:]
	return c, nil
}

// fill waits until it has set queue or err. The watch can go on after an error that fill returns.
func (w *Watch) fill(ctx context.Context) (err error) {
	if w.feed == nil {
		if w.feed, err = New(w); err != nil {
			return err
		}
		w.feed.Add(0, w.keys)
	}
	silence := time.NewTimer(ProgressInterval)
	defer silence.Stop()
	for due := false; ; {
		w.queue, w.err = w.feed.Read()
		if len(w.queue) > 0 || w.err != nil {
			return nil
		}
		if due {
			notice, err := w.feed.Progress()
			if err == nil {
				w.queue = append(w.queue, notice)
			}
			return err
		}
		select {
		case <-w.feed.Ready():
		case <-silence.C:
			due = true
		case <-ctx.Done():
			return w.hub.annotate(contract.Expired(ctx, "a change"))
		}
	}
}

// Range returns the keys of the watch.
func (w *Watch) Range() keyindex.Range { return w.keys }

// Passed returns the number of revisions or writes before the position of the watch.
func (w *Watch) Passed() uint64 { return w.cursor.Passed() }

// Close ends the watch.
func (w *Watch) Close() {
	if w.feed != nil {
		w.feed.Close()
		w.feed = nil
	}
}
