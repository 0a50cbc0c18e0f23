package history

import (
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/dialkv/dialkv/store"
)

// Recorder writes a history during a run, with one Write per line. It is safe for concurrent use.
// All events of a run go through one recorder, which numbers them. So their order does not depend
// on clocks.
type Recorder struct {
	base time.Time // its monotonic reading is the zero of t_ns

	mu  sync.Mutex // held over the Write, so w must not wait for virtual time
	w   io.Writer
	seq int64
	ops int64
	ids *newIDs
	err error
}

// newIDs has the result of NewID for each keyspace. A Recorder points to it, and so stays comparable.
type newIDs struct{ of map[string]uint64 }

// NewRecorder returns a recorder that writes to w. Times count from this call.
func NewRecorder(w io.Writer) *Recorder {
	return &Recorder{base: time.Now(), w: w, ids: &newIDs{map[string]uint64{}}}
}

// Invoke records the call of an operation and returns its id. Call it before the first byte of the
// request is sent.
func (r *Recorder) Invoke(c Call) (opID int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ops++
	r.write(Event{Type: Invoke, OpID: r.ops, Call: &c})
	return r.ops
}

// Complete records the response to an operation. Call it once, after the last byte of the
// response was read. A response without an outcome is recorded as unknown.
func (r *Recorder) Complete(opID int64, a Answer) {
	if a.check() != nil {
		a.Outcome = store.Unclear
	}
	r.add(Event{Type: Complete, OpID: opID, Answer: &a})
}

// Change records a change that a watch returned. Call it after the last byte of the change was
// read, and before Complete.
func (r *Recorder) Change(opID int64, c Change) {
	r.add(Event{Type: WatchAt, OpID: opID, Change: &c})
}

// Fault records the beginning or the end of a fault. Call it with Begin before the fault is in
// force, and with End after the heal was verified.
func (r *Recorder) Fault(name, phase, detail string) {
	r.add(Event{Type: FaultAt, Fault: &Fault{Name: name, Phase: phase, Detail: detail}})
}

// Healed records the end of a fault that was certainly in force between two lines. since and until
// are results of Seq.
func (r *Recorder) Healed(name, detail string, since, until int64) {
	r.add(Event{Type: FaultAt, Fault: &Fault{Name: name, Phase: End, Detail: detail, Since: since, Until: until}})
}

// HealedAfter records the end of a fault that was in force during p. It is Healed with the times, which the
// lines do not show if no client was active.
func (r *Recorder) HealedAfter(name, detail string, p Period) {
	r.add(Event{Type: FaultAt, Fault: &Fault{
		Name: name, Phase: End, Detail: detail,
		Since: p.Since.Seq, Until: p.Until.Seq, SinceTime: p.Since.T, UntilTime: p.Until.T,
	}})
}

// Now returns the seq of the last line, and the present time.
func (r *Recorder) Now() Moment {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Moment{Seq: r.seq, T: time.Since(r.base)}
}

// Restore records what a restore or a recovery has announced. Call it after the command has ended.
func (r *Recorder) Restore(announced Restore) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ids.of[announced.Keyspace] = max(r.ids.of[announced.Keyspace], announced.NewID)
	r.write(Event{Type: Restored, Restore: &announced})
}

// NewID returns the highest NewID in the restores of a keyspace so far, or 0.
func (r *Recorder) NewID(keyspace string) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ids.of[keyspace]
}

// Loss records that nodes are given up. Call it before the command that removes them.
func (r *Recorder) Loss(announced Loss) { r.add(Event{Type: Lost, Loss: &announced}) }

// TimeOf returns the time in the history at which the wall clock shows t.
func (r *Recorder) TimeOf(t time.Time) time.Duration { return t.Sub(r.base) }

// Seq returns the seq of the last line.
func (r *Recorder) Seq() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.seq
}

// Dump records the contents of one key on one replica.
func (r *Recorder) Dump(d Dump) { r.add(Event{Type: DumpKey, Dump: &d}) }

// DumpEnd ends the dump of a replica. Key, Siblings and Value of d must be empty.
func (r *Recorder) DumpEnd(d Dump) { r.add(Event{Type: DumpEnd, Dump: &d}) }

// Err returns the first write error. After an error, the history is incomplete and must not be
// checked.
func (r *Recorder) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

func (r *Recorder) add(e Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.write(e)
}

func (r *Recorder) write(e Event) {
	r.seq++
	e.Seq, e.T = r.seq, time.Since(r.base)
	if r.err != nil {
		return
	}
	line, err := e.encode()
	if err == nil {
		_, err = r.w.Write(append(line, '\n'))
	}
	if err != nil {
		r.err = fmt.Errorf("history: record: %w", err)
	}
}
