package feed

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// memoryLog is a log of keys, whose index begins at 1.
type memoryLog struct {
	*Hub
	mu       sync.Mutex
	keys     []string
	next     chan struct{}
	examined int // entries, by all cursors
	err      error
}

func newLog() *memoryLog {
	l := &memoryLog{next: make(chan struct{})}
	l.Hub = NewHub(func() (Cursor, error) { return l.after(l.last()), nil }, func(err error) error { return err })
	return l
}

func (l *memoryLog) last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return uint64(len(l.keys))
}

// commit changes the log, and waits until the hub has seen that.
func (l *memoryLog) commit(err error, keys ...string) {
	l.mu.Lock()
	l.keys, l.err = append(l.keys, keys...), err
	close(l.next)
	l.next = make(chan struct{})
	l.mu.Unlock()
	synctest.Wait()
}

func (l *memoryLog) after(index uint64) Cursor { return &memoryCursor{l, index, l.last()} }

func (l *memoryLog) watch(key string, after uint64) *Watch {
	return l.Watch(l.after(after), store.WatchQuery{Key: key})
}

// feed returns a parked feed of the keys.
func (l *memoryLog) feed(t *testing.T, keys ...string) *Feed {
	f, err := New(l.watch("", l.last()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.Close)
	for i, key := range keys {
		f.Add(uint64(i), keyindex.Range{Text: key})
	}
	drain(t, f)
	return f
}

type memoryCursor struct {
	log           *memoryLog
	index, opened uint64
}

func (c *memoryCursor) Index() uint64        { return c.index }
func (c *memoryCursor) Limit(func(int) bool) {}
func (c *memoryCursor) Opened() uint64       { return c.opened }
func (c *memoryCursor) Passed() uint64       { return c.index }
func (c *memoryCursor) Position() Position   { return Position{Index: c.index} }
func (c *memoryCursor) SkipTo(m Position)    { c.index = m.Index }
func (c *memoryCursor) Progress() (contract.Change, error) {
	return contract.Change{Revision: c.index}, nil
}

func (c *memoryCursor) Read(f Filter, until uint64) (changes []contract.Change, next <-chan struct{}, err error) {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	for end := min(until, uint64(len(c.log.keys)), c.index+BatchChanges); c.index < end; c.index++ {
		c.log.examined++
		if key := c.log.keys[c.index]; f.Matches(key) {
			changes = append(changes, contract.Change{Revision: c.index + 1, Events: []store.Event{{Key: key}}})
		}
	}
	if c.index < uint64(len(c.log.keys)) {
		return changes, More, c.log.err
	}
	return changes, c.log.next, c.log.err
}

func revisions(changes []contract.Change) (list []uint64) {
	for _, c := range changes {
		list = append(list, c.Revision)
	}
	return list
}

// drain reads while the feed is ready, and returns the revisions.
func drain(t *testing.T, f *Feed) (list []uint64) {
	t.Helper()
	for len(f.Ready()) > 0 {
		<-f.Ready()
		changes, err := f.Read()
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, revisions(changes)...)
	}
	return list
}

func wantRevisions(t *testing.T, got []uint64, want ...uint64) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got the revisions %v, want %v", got, want)
	}
}

func TestWriteCostsOnlyItsOwnWatchers(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		l := newLog()
		var feeds []*Feed
		for i := range 100 {
			feeds = append(feeds, l.feed(t, fmt.Sprint("k", i)))
		}
		for range 1000 {
			l.commit(nil, "other")
		}
		l.commit(nil, "k7", "other")
		for i, f := range feeds {
			if ready := len(f.Ready()) > 0; ready != (i == 7) {
				t.Errorf("feed %d is ready: %v", i, ready)
			}
		}
		wantRevisions(t, drain(t, feeds[7]), 1001)
		if _, err := feeds[8].Read(); err != nil || feeds[8].cursor.Index() != 1002 {
			t.Errorf("an idle feed comes to %d, %v", feeds[8].cursor.Index(), err)
		}
		if l.examined != 1002+2 {
			t.Errorf("%d entries were examined, want each once, and the last commit twice", l.examined)
		}
	})
}

func TestWatchThatJoinsMissesNoWriteThatTheFeedCouldHaveSkipped(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		l := newLog()
		l.commit(nil, "new")
		f, w := l.feed(t, "old"), l.watch("new", 0)
		l.commit(nil, "new")
		missed, joined := f.Join(9, w)
		if !joined {
			t.Fatal("the watch is refused")
		}
		wantRevisions(t, revisions(missed), 1)
		wantRevisions(t, drain(t, f), 2)
		f.Remove(9)
		l.commit(nil, "new", "old")
		wantRevisions(t, drain(t, f), 4)
	})
}

func TestWatchThatIsFarBehindDoesNotJoin(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		l := newLog()
		l.commit(nil, slices.Repeat([]string{"busy"}, joinBatches*BatchChanges+1)...)
		f := l.feed(t)
		for _, w := range []*Watch{l.watch("idle", 0), l.watch("busy", l.last()-2*BatchChanges)} {
			if _, joined := f.Join(1, w); joined || f.Len() > 0 {
				t.Errorf("the watch of %v has joined", w.keys)
			}
		}
	})
}

func TestFeedsEndWithTheirReplica(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		l := newLog()
		f := l.feed(t, "k")
		l.commit(store.Unavailable)
		<-f.Ready()
		if _, err := f.Read(); !errors.Is(err, store.Unavailable) {
			t.Errorf("Read returns %v", err)
		}
	})
}
