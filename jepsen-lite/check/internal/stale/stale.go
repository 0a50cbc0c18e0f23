// Package stale finds the reads that have missed an acknowledged write. It needs no search, and values may repeat.
package stale

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Index has the writes of one key.
type Index struct {
	sources    map[record.Register][]source // by the state that the writes leave, in call order
	byCall     acknowledged
	byRevision acknowledged
	counter    bool // an incr without outcome may have left any number
	expires    bool // the key may be absent without a delete
}

// source is a write. last is the write that ended last among this one and the earlier ones of its value.
type source struct{ write, last *record.Act }

// acknowledged has writes sorted by a rank. first[i] is the one of writes[i:] that was acknowledged first.
type acknowledged struct{ writes, first []*record.Act }

func (a *acknowledged) index() {
	a.first = slices.Clone(a.writes)
	for i := len(a.first) - 2; i >= 0; i-- {
		if a.first[i+1].Return < a.first[i].Return {
			a.first[i] = a.first[i+1]
		}
	}
}

// before returns the first of the newer writes that was acknowledged before the read began, or nil.
func (a *acknowledged) before(read *record.Act, newer func(*record.Act) bool) *record.Act {
	i := sort.Search(len(a.writes), func(i int) bool { return newer(a.writes[i]) })
	if i == len(a.writes) || a.first[i].Return > read.Call {
		return nil
	}
	return a.first[i]
}

// NewIndex indexes the writes among the acts of one key.
func NewIndex(acts []record.Act) *Index {
	var writes []*record.Act
	for i := range acts {
		if acts[i].Writes {
			writes = append(writes, &acts[i])
		}
	}
	slices.SortStableFunc(writes, func(a, b *record.Act) int { return cmp.Compare(a.Call, b.Call) })
	x := &Index{sources: make(map[record.Register][]source, len(writes))}
	for _, w := range writes {
		x.add(w)
	}
	slices.SortFunc(x.byRevision.writes, func(a, b *record.Act) int { return cmp.Compare(a.Rev, b.Rev) })
	x.byCall.index()
	x.byRevision.index()
	return x
}

func (x *Index) add(w *record.Act) {
	x.counter, x.expires = x.counter || w.Adds && !w.Sure, x.expires || w.Op.TTL > 0
	left, last := state(w.Deletes, w.Value), w
	earlier := x.sources[left]
	if n := len(earlier); n > 0 && earlier[n-1].last.Return > w.Return {
		last = earlier[n-1].last
	}
	x.sources[left] = append(earlier, source{w, last})
	// On ap, a delete removes only the values that it has seen, so a read of another value is not stale.
	if w.Sure && (!w.Deletes || w.Op.Mode == "cp" && !w.HasContext()) {
		x.byCall.writes = append(x.byCall.writes, w)
	}
	if w.Sure && w.Rev > 0 && w.Op.Mode == "cp" {
		x.byRevision.writes = append(x.byRevision.writes, w)
	}
}

func state(absent bool, value string) record.Register {
	if absent {
		return record.Register{}
	}
	return record.Register{Present: true, Value: value}
}

// Sources describes the writes that a read can have returned.
type Sources struct {
	Count int
	First *record.Act // began first
	Last  *record.Act // ended last
}

// End returns the seq by which all of the writes had taken effect.
func (s Sources) End() int64 {
	if s.Last == nil {
		return math.MinInt64
	}
	return s.Last.Return
}

// SourcesOf returns the sources of a read. For an absent key these are deletes, and there may be none. known is
// false if the values do not reveal the sources.
func (x *Index) SourcesOf(read *record.Act) (s Sources, known bool) {
	values := []string{read.Seen}
	if read.Op.Kind == history.Get && len(read.Op.Values) > 1 {
		values = read.Op.Values
	}
	for _, v := range values {
		all := x.sources[state(read.Absent, v)]
		n := sort.Search(len(all), func(i int) bool { return all[i].write.Call > read.Return })
		if n == 0 {
			return Sources{}, read.Absent && !x.expires
		}
		if s.Count += n; all[n-1].last.Return > s.End() {
			s.First, s.Last = all[0].write, all[n-1].last
		}
	}
	// An incr takes an absent key for 0.
	return s, !x.counter && !(read.Absent && x.expires) && !(read.Adds && read.Seen == "0")
}

// Missed returns the first write that was acknowledged before the read began, and had itself begun after all
// sources of the read had ended. It returns nil if there is none.
func (x *Index) Missed(read *record.Act) *record.Act {
	s, known := x.SourcesOf(read)
	if !known {
		return nil
	}
	end := s.End()
	if read.Op.Mode == "ap" { // a delete may have removed the newer write, and spared the value that was read
		deletes, _ := x.SourcesOf(&record.Act{Op: read.Op, Return: read.Return, Absent: true})
		end = max(end, deletes.End())
	}
	return x.byCall.before(read, func(w *record.Act) bool { return w.Call > end })
}

// MissedByRevision is like Missed, but trusts the revisions of cp to order the writes.
func (x *Index) MissedByRevision(read *record.Act) *record.Act {
	if read.Op.Kind != history.Get || read.Rev == 0 {
		return nil
	}
	return x.byRevision.before(read, func(w *record.Act) bool { return w.Rev > read.Rev })
}

// Read is a read with the write that it has missed.
type Read struct {
	*record.Act
	Source *record.Act // the write that it returned, or nil
	Missed *record.Act // nil if the read is not stale
}

// Behind returns how long the missed write had been acknowledged when the read began. It is 0 only if the read is
// not stale.
func (r Read) Behind() time.Duration {
	if r.Missed == nil {
		return 0
	}
	return max(1, r.Op.Start-r.Missed.Op.Stop)
}

// Gets yields the answered gets of registers at all levels, key by key. It leaves out values without a known writer.
func Gets(r *record.Record) iter.Seq[Read] {
	all := func(*history.Op) bool { return true }
	return func(yield func(Read) bool) {
		for _, k := range r.Keys {
			if acts := record.ActsIf(all, r.ByKey[k]); !NewIndex(acts).yieldGets(acts, yield) {
				return
			}
		}
		rich := map[record.Ref][]*history.Op{} // their acts lack the weak reads
		for _, op := range r.Ops {
			if op.Kind == history.Get && r.Rich[op.Keyspace] {
				rich[record.KeyOf(op)] = append(rich[record.KeyOf(op)], op)
			}
		}
		for _, k := range record.SortedKeys(rich) {
			if !NewIndex(r.Acts[k]).yieldGets(record.ActsIf(all, rich[k]), yield) {
				return
			}
		}
	}
}

func (x *Index) yieldGets(acts []record.Act, yield func(Read) bool) bool {
	for i := range acts {
		a := &acts[i]
		if a.Op.Kind != history.Get {
			continue
		}
		s, _ := x.SourcesOf(a)
		if (s.Count > 0 || a.Absent) && !yield(Read{a, s.Last, cmp.Or(x.MissedByRevision(a), x.Missed(a))}) {
			return false
		}
	}
	return true
}
