package client

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// An inbox is full at one of these limits. A change of any size fits into one that is not.
const (
	inboxChanges = 1024
	inboxBytes   = 1 << 20
)

// update is a change with what the session must remember of it, or the error that ends the watch. The watches
// of a feed share it, so only its caches are changed.
type update struct {
	Change
	entry   store.Entry
	deps    store.Deps
	allDeps bool   // see store.Change
	token   []byte // of a watch with Config.At
	since   string // of a watch of an ap keyspace with Config.At
	size    int    // of the events
	err     error

	seenBy atomic.Pointer[Session] // the last session that it was added to; watches often share one
	resume atomic.Pointer[string]  // ap: see resumeToken
}

// withEvents returns a change of a feed with other events.
func (u *update) withEvents(events []store.Event) *update {
	return &update{Change: Change{Group: u.Group, Revision: u.Revision, Events: events}, entry: u.entry, size: keyindex.Size(events)}
}

// addTo adds the update to the session of a watch.
func (u *update) addTo(c *Client, s *Session) error {
	if u.seenBy.Load() == s {
		return nil
	}
	err := s.saw(c, u)
	if err == nil {
		u.seenBy.Store(s)
	}
	return err
}

// resumeToken returns the Resume of a watch of one ap group. The entry covers all that such a watch has passed.
func (u *update) resumeToken(c *Client) (string, error) {
	if cached := u.resume.Load(); cached != nil {
		return *cached, nil
	}
	token, err := new(Session).resumeAfter(c, u)
	if err == nil {
		u.resume.Store(&token)
	}
	return token, err
}

// ownEvents returns a deep copy of the events, for the application.
func (u *update) ownEvents() []store.Event {
	events := slices.Clone(u.Events)
	for i := range events {
		e := &events[i]
		e.Value, e.Values, e.Fields = bytes.Clone(e.Value), slices.Clone(e.Values), slices.Clone(e.Fields)
		if len(e.Values) == 1 {
			e.Values[0] = e.Value
			continue
		}
		for n, v := range e.Values {
			e.Values[n] = bytes.Clone(v)
		}
	}
	return events
}

// inbox holds the updates of all groups of a watch until Next takes them. It is safe for concurrent use.
type inbox struct {
	progress bool          // Next returns progress notices, so they must wake it
	interval time.Duration // at least, between two notices that wake it
	filled   chan struct{} // has room for one; receives when Next has something to return, or the watch has ended

	mu      sync.Mutex
	updates []*update // from head on
	head    int
	bytes   int
	noticed time.Time      // when a notice last woke Next
	outage  error          // the latest report of a group that no node serves, until Next returns it
	room    wake.Broadcast // when the inbox is half empty
}

func newInbox(progress bool, interval time.Duration) *inbox {
	return &inbox{progress: progress, interval: interval, filled: make(chan struct{}, 1)}
}

// put adds an update, even if the inbox is full.
func (in *inbox) put(u *update) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.add(u)
}

// offer adds a change, unless the inbox is full. The caller must call signal after its last offer.
func (in *inbox) offer(u *update) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.exceeds(1) {
		return false
	}
	in.push(u)
	return true
}

// notice adds a progress notice of a feed. It replaces one of the same group that no change follows, so
// notices do not fill the inbox of a watch that waits.
func (in *inbox) notice(u *update) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for i := len(in.updates) - 1; i >= in.head && len(in.updates[i].Events) == 0; i-- {
		if old := in.updates[i]; old.Group == u.Group && old.entry != nil {
			in.updates[i] = u
			in.signalNotice()
			return
		}
	}
	in.add(u)
}

// push adds an update without waking Next. The caller holds mu.
func (in *inbox) push(u *update) {
	if in.head > 0 && len(in.updates) == cap(in.updates) {
		in.updates, in.head = slices.Delete(in.updates, 0, in.head), 0
	}
	in.updates, in.bytes = append(in.updates, u), in.bytes+u.size
}

// add adds an update, and wakes Next if that has to take it. The caller holds mu.
func (in *inbox) add(u *update) {
	in.push(u)
	if len(u.Events) > 0 || u.err != nil || in.exceeds(2) {
		in.signal()
	} else {
		in.signalNotice()
	}
}

// signalNotice wakes Next for a progress notice, if one is due. The caller holds mu.
func (in *inbox) signalNotice() {
	if in.progress && time.Since(in.noticed) >= in.interval {
		in.noticed = time.Now()
		in.signal()
	}
}

func (in *inbox) signal() { wake.Notify(in.filled) }

// exceeds reports whether the inbox has reached the nth part of a limit. The caller holds mu.
func (in *inbox) exceeds(n int) bool {
	return len(in.updates)-in.head >= inboxChanges/n || in.bytes >= inboxBytes/n
}

// keepsUp reports whether the inbox is less than half full.
func (in *inbox) keepsUp() bool { return in.roomLater() == nil }

// roomLater returns a channel that is closed when the inbox is less than half full, or nil if it is now.
func (in *inbox) roomLater() <-chan struct{} {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.exceeds(2) {
		return nil
	}
	return in.room.Next()
}

// awaitRoom waits until the inbox is less than half full.
func (in *inbox) awaitRoom(ctx context.Context) error {
	room := in.roomLater()
	if room == nil {
		return nil
	}
	select {
	case <-room:
		return nil
	case <-ctx.Done():
		return store.Expired(ctx, "somebody to take the change")
	}
}

// setOutage reports an outage, or withdraws the report if err is nil.
func (in *inbox) setOutage(err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.outage = err; err != nil {
		in.signal()
	}
}

// take returns the report of an outage, or else the next update. Both are nil if the inbox is empty.
func (in *inbox) take() (u *update, outage error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if outage, in.outage = in.outage, nil; outage != nil || in.head == len(in.updates) {
		return nil, outage
	}
	u, in.updates[in.head] = in.updates[in.head], nil
	in.head, in.bytes = in.head+1, in.bytes-u.size
	if in.head == len(in.updates) {
		in.updates, in.head = in.updates[:0], 0
	}
	if !in.exceeds(2) {
		in.room.All()
	}
	return u, nil
}
