package watch

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/sys/wake"
)

// An inbox is full at one of these limits. It takes a change of any size while it is not full.
const (
	inboxChanges = 1024
	inboxBytes   = 1 << 20
)

// inbox queues the updates of all groups of a watch until the reader takes them. It is safe for concurrent use.
type inbox struct {
	progress bool          // progress notices wake the reader
	interval time.Duration // the least time between two notices that wake it
	ready    chan struct{} // wakes the reader

	mu         sync.Mutex
	updates    []*Update // from head on
	head       int
	bytes      int
	lastNotice time.Time      // when a notice last woke the reader
	outage     error          // the latest report of a group that no node serves, until it is taken
	room       wake.Broadcast // when the inbox is less than half full
}

func newInbox(progress bool, interval time.Duration) *inbox {
	return &inbox{progress: progress, interval: interval, ready: make(chan struct{}, 1)}
}

// put adds an update, even if the inbox is full.
func (in *inbox) put(u *Update) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.add(u)
}

// offer adds a change, unless the inbox is full. The caller must call signal after its last offer.
func (in *inbox) offer(u *Update) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.full() {
		return false
	}
	in.push(u)
	return true
}

// putNotice adds a progress notice of a feed. It replaces one of the same group that no change follows, so
// notices do not fill the inbox of a watch that waits.
func (in *inbox) putNotice(u *Update) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for i := len(in.updates) - 1; i >= in.head && in.updates[i].isNotice() && !in.updates[i].rewound; i-- {
		if old := in.updates[i]; old.Group == u.Group && old.Entry != nil {
			in.updates[i] = u
			in.signalNotice()
			return
		}
	}
	in.add(u)
}

// push adds an update without waking the reader. The caller holds mu.
func (in *inbox) push(u *Update) {
	if in.head > 0 && len(in.updates) == cap(in.updates) {
		in.updates, in.head = slices.Delete(in.updates, 0, in.head), 0
	}
	in.updates, in.bytes = append(in.updates, u), in.bytes+u.size
}

// add adds an update, and wakes the reader unless it can wait. The caller holds mu.
func (in *inbox) add(u *Update) {
	in.push(u)
	if !u.isNotice() || u.Err != nil || in.halfFull() {
		in.signal()
	} else {
		in.signalNotice()
	}
}

// signalNotice wakes the reader for a progress notice, if one is due. The caller holds mu.
func (in *inbox) signalNotice() {
	if in.progress && time.Since(in.lastNotice) >= in.interval {
		in.lastNotice = time.Now()
		in.signal()
	}
}

func (in *inbox) signal() { wake.Notify(in.ready) }

// size returns the bytes of the queued updates.
func (in *inbox) size() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.bytes
}

// count returns the number of queued updates. The caller holds mu.
func (in *inbox) count() int { return len(in.updates) - in.head }

// full reports whether the inbox has reached a limit. The caller holds mu.
func (in *inbox) full() bool { return in.count() >= inboxChanges || in.bytes >= inboxBytes }

// halfFull reports whether the inbox has reached half of a limit. The caller holds mu.
func (in *inbox) halfFull() bool { return in.count() >= inboxChanges/2 || in.bytes >= inboxBytes/2 }

// hasRoom reports whether the inbox is less than half full.
func (in *inbox) hasRoom() bool { return in.roomSignal() == nil }

// roomSignal returns a channel that is closed when the inbox is less than half full, or nil if it is now.
func (in *inbox) roomSignal() <-chan struct{} {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.halfFull() {
		return nil
	}
	return in.room.Next()
}

// awaitRoom waits until the inbox is less than half full.
func (in *inbox) awaitRoom(ctx context.Context) error {
	room := in.roomSignal()
	if room == nil {
		return nil
	}
	select {
	case <-room:
		return nil
	case <-ctx.Done():
		return contract.Expired(ctx, "somebody to take the change")
	}
}

// setOutage reports an outage, or withdraws the report if err is nil.
func (in *inbox) setOutage(err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.outage = err
	if err != nil {
		in.signal()
	}
}

// take returns the report of an outage, or else the next update. Both are nil if the inbox is empty.
func (in *inbox) take() (u *Update, outage error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.outage != nil {
		outage, in.outage = in.outage, nil
		return nil, outage
	}
	if in.count() == 0 {
		return nil, nil
	}
	u, in.updates[in.head] = in.updates[in.head], nil
	in.head, in.bytes = in.head+1, in.bytes-u.size
	if in.count() == 0 {
		in.updates, in.head = in.updates[:0], 0
	}
	if !in.halfFull() {
		in.room.All()
	}
	return u, nil
}
