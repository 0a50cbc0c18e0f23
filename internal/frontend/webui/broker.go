package webui

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

// maxEvents is the number of events that the broker keeps for browsers that reconnect.
const maxEvents = 2000

// broker distributes events and topics to browsers. Events have numbers, and the latest are kept so
// that a browser can resume. A topic, such as the state of the cluster, keeps only its latest
// value.
type broker struct {
	runID string // random, part of each event ID; tells runs of the page apart

	mu              sync.Mutex
	last            uint64  // number of the latest event
	events          []event // the latest events, in order
	topics          map[string]topic
	changes         uint64 // number of the latest change of a topic
	watchers        int
	watchersChanged wake.Broadcast // the first watcher joins or the last one leaves
	changed         wake.Broadcast // there is a new event, or a topic has changed
	ended           bool
}

type event struct {
	number uint64
	kind   string
	data   []byte
}

type topic struct {
	change uint64
	data   []byte
}

func newBroker() *broker {
	return &broker{runID: rand.Text()[:8], topics: make(map[string]topic)}
}

// publish adds an event.
func (b *broker) publish(kind string, v any) {
	data := encode(v)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last++
	b.events = append(b.events, event{b.last, kind, data})
	if len(b.events) > maxEvents {
		b.events = append([]event(nil), b.events[len(b.events)-maxEvents*3/4:]...)
	}
	b.changed.All()
}

// setTopic replaces the value of a topic. It does nothing if the value has not changed.
func (b *broker) setTopic(name string, v any) {
	data := encode(v)
	b.mu.Lock()
	defer b.mu.Unlock()
	if bytes.Equal(b.topics[name].data, data) {
		return
	}
	b.changes++
	b.topics[name] = topic{b.changes, data}
	b.changed.All()
}

// encode returns v as JSON, or null if it has no JSON form.
func encode(v any) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		return []byte("null")
	}
	return data
}

func (b *broker) hasListeners() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.watchers > 0
}

// subscribe adds a watcher. It returns false if there are maxStreams already or the broker is
// closed. The caller must call unsubscribe.
func (b *broker) subscribe() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.watchers >= maxStreams || b.ended {
		return false
	}
	b.addWatchers(1)
	return true
}

// addWatchers adds by to the number of watchers. The caller holds b.mu.
func (b *broker) addWatchers(by int) {
	was := b.watchers
	b.watchers += by
	if (was == 0) != (b.watchers == 0) {
		b.watchersChanged.All()
	}
}

// listeners reports whether any browser listens. The channel is closed when that changes.
func (b *broker) listeners() (watched bool, changed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.watchers > 0, b.watchersChanged.Next()
}

func (b *broker) unsubscribe() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addWatchers(-1)
}

func (b *broker) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ended = true
	b.changed.All()
}

// cursor holds the numbers of the last event and the last topic change that a browser was sent.
type cursor struct{ event, topics uint64 }

// resume returns the cursor for the ID of the last event that a browser received. anew is true if
// the browser must discard what it shows, because the ID belongs to another run of the page or the
// events after it are no longer kept.
func (b *broker) resume(id string) (c cursor, anew bool) {
	runID, number, _ := strings.Cut(id, "-")
	n, err := strconv.ParseUint(number, 10, 64)
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil || runID != b.runID || n > b.last || len(b.events) > 0 && n+1 < b.events[0].number {
		return cursor{}, true
	}
	return cursor{event: n}, false
}

// since returns the events and the topics that changed after c, and advances c. The channel next is
// closed at the next change. ended is true if the broker is closed.
func (b *broker) since(c *cursor) (events []event, topics map[string]topic, next <-chan struct{}, ended bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.events {
		if e.number > c.event {
			events = append(events, e)
		}
	}
	topics = make(map[string]topic)
	for name, t := range b.topics {
		if t.change > c.topics {
			topics[name] = t
		}
	}
	*c = cursor{b.last, b.changes}
	return events, topics, b.changed.Next(), b.ended
}

// writeSince writes everything after c to out as server-sent events, and advances c. The channel
// next is closed at the next change. ended is true if the broker is closed.
func (b *broker) writeSince(c *cursor, out *bytes.Buffer) (next <-chan struct{}, ended bool) {
	events, topics, next, ended := b.since(c)
	for _, e := range events {
		fmt.Fprintf(out, "id: %s-%d\nevent: %s\ndata: %s\n\n", b.runID, e.number, e.kind, e.data)
	}
	for name, t := range topics {
		fmt.Fprintf(out, "event: %s\ndata: %s\n\n", name, t.data)
	}
	return next, ended
}
