package webui

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// maxLines is the number of history lines that are kept for the checkers.
const maxLines = 20_000

// opLog keeps the operations done through the page, as a history for the checkers.
type opLog struct {
	rec *history.Recorder

	mu         sync.Mutex
	lines      []historyLine
	open       map[int64]keyRef  // keys of the operations in progress, by operation ID
	currentKey keyRef            // key of the line that rec is writing
	truncated  map[keyRef]bool   // keys whose older lines were dropped
	excluded   map[keyRef]string // keys that the checkers must ignore, with the reason
	busy       map[string]bool   // sessions with an operation in progress
	covers     map[string][]string
	order      []string // keys of covers, oldest first
	deletes    int
	changes    uint64
}

// historyLine is one line of the history. Lines about faults have no key.
type historyLine struct {
	at     time.Time
	keyRef keyRef
	text   []byte
}

type keyRef struct{ keyspace, key string }

func newOpLog() *opLog {
	t := &opLog{open: make(map[int64]keyRef), truncated: make(map[keyRef]bool), excluded: make(map[keyRef]string), busy: make(map[string]bool), covers: make(map[string][]string)}
	t.rec = history.NewRecorder((*lineWriter)(t))
	return t
}

// lineWriter is the opLog as an io.Writer for its recorder, which writes one line in each call. The
// caller holds the lock of the opLog.
type lineWriter opLog

func (t *lineWriter) Write(text []byte) (int, error) {
	t.lines = append(t.lines, historyLine{time.Now(), t.currentKey, bytes.Clone(text)})
	t.changes++
	if len(t.lines) > maxLines {
		(*opLog)(t).forget(maxLines / 4)
	}
	return len(text), nil
}

// forget drops the n oldest lines. Keys that lose lines can no longer be judged, because a read may
// return the value of a dropped write.
func (t *opLog) forget(n int) {
	for _, l := range t.lines[:n] {
		t.truncated[l.keyRef] = true
	}
	t.lines = slices.Clone(t.lines[n:])
	left := make(map[keyRef]bool)
	for _, l := range t.lines {
		left[l.keyRef] = true
	}
	maps.DeleteFunc(t.truncated, func(p keyRef, _ bool) bool { return !left[p] || p == keyRef{} })
	maps.DeleteFunc(t.excluded, func(p keyRef, _ string) bool { return !left[p] })
}

// exclude makes the checkers ignore a key.
func (t *opLog) exclude(key keyRef, why string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.excluded[key] = why
}

func (t *opLog) exclusions() map[keyRef]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.excluded)
}

// lockSession reserves a session for one operation, and returns false if it is in use. Operations
// of a session must not overlap, because each needs the token that the previous one returned.
func (t *opLog) lockSession(session string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.busy[session] {
		return false
	}
	t.busy[session] = true
	return true
}

func (t *opLog) unlockSession(session string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.busy, session)
}

func (t *opLog) invoke(c history.Call) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	c.Process = int(crc32.ChecksumIEEE([]byte(c.Session))) // derived from the session, because each session belongs to one client
	t.currentKey = keyRef{c.Keyspace, c.Key}
	id := t.rec.Invoke(c)
	t.open[id] = t.currentKey
	return id
}

func (t *opLog) complete(id int64, a history.Answer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.currentKey = t.open[id]
	delete(t.open, id)
	t.rec.Complete(id, a)
}

func (t *opLog) fault(name, phase, detail string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.currentKey = keyRef{}
	t.rec.Fault(name, phase, detail)
}

// maxCovers is the number of read contexts that are remembered for later writes.
const maxCovers = 1000

// addCovers remembers the values that a read returned together with a context. A write with this
// context replaces them.
func (t *opLog) addCovers(context string, held []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, known := t.covers[context]; !known {
		t.order = append(t.order, context)
	}
	t.covers[context] = append([]string{}, held...)
	if len(t.order) > maxCovers {
		delete(t.covers, t.order[0])
		t.order = t.order[1:]
	}
}

// coversOf returns the values that a write with this context replaces. known is false if the
// context is too old or not from this page.
func (t *opLog) coversOf(context string) (held []string, known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	held, known = t.covers[context]
	return held, known
}

// historyCall returns the operation as a call for the history.
func (o *op) historyCall() history.Call {
	c := o.request.Call()
	c.Session, c.Node, c.Value = o.in.Client, o.in.At, historyValue(o.request.Command.Value)
	if c.Kind == history.Delete {
		c.Value = o.page.opLog.nextDelete()
	}
	return c
}

// nextDelete returns a unique name for a delete. The checkers identify a put by its value, and a
// delete by this name.
func (t *opLog) nextDelete() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.deletes++
	return fmt.Sprintf("delete %d", t.deletes)
}

// maxHistoryValue is the length in bytes up to which the history contains the value itself.
const maxHistoryValue = 200

// historyValue returns v as it appears in the history. A long value is replaced by its length and
// digest.
func historyValue(v []byte) string {
	if len(v) <= maxHistoryValue {
		return string(v)
	}
	return fmt.Sprintf("%d bytes, SHA-256 %x", len(v), sha256.Sum256(v))
}

// excerpt is the part of the history that concerns some keys.
type excerpt struct {
	history   *history.History
	truncated []string // keys left out because their older lines were dropped
}

// since returns the complete history of the wanted keys that had an operation after then, and all
// faults. It returns history.ErrEmpty if there are no such keys.
func (t *opLog) since(then time.Time, wanted func(keyRef) bool) (e excerpt, err error) {
	t.mu.Lock()
	lately := make(map[keyRef]bool)
	for _, l := range t.lines {
		if l.at.After(then) && l.keyRef != (keyRef{}) && wanted(l.keyRef) {
			lately[l.keyRef] = true
		}
	}
	for p := range t.truncated {
		if lately[p] {
			delete(lately, p)
			e.truncated = append(e.truncated, p.keyspace+"/"+p.key)
		}
	}
	var parts []io.Reader
	for _, l := range t.lines {
		if lately[l.keyRef] || l.keyRef == (keyRef{}) {
			parts = append(parts, bytes.NewReader(l.text))
		}
	}
	t.mu.Unlock()
	if len(lately) == 0 {
		return e, history.ErrEmpty
	}
	e.history, err = history.Read(io.MultiReader(parts...))
	return e, err
}

func (t *opLog) changed() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changes
}
