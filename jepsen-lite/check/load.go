package check

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Outcomes counts calls by outcome. A conflict counts as a fail.
type Outcomes struct {
	OK      int `json:"ok"`
	Fail    int `json:"fail"`
	Unknown int `json:"unknown"`
}

// Latency has the durations of the served calls of one kind, in milliseconds.
type Latency struct {
	Op    string  `json:"op"`
	Level string  `json:"level"` // asked for; empty for writes
	N     int     `json:"n"`
	P50   float64 `json:"p50_ms"`
	P90   float64 `json:"p90_ms"`
	P99   float64 `json:"p99_ms"`
	Max   float64 `json:"max_ms"`
}

func outcomesOf(h *history.History) (o Outcomes) {
	for i := range h.Ops {
		switch op := &h.Ops[i]; {
		case op.OK():
			o.OK++
		case op.Failed():
			o.Fail++
		default:
			o.Unknown++
		}
	}
	return o
}

// Served reports whether a call was answered at the level that was asked for. A conflict is an
// answer, too.
func Served(op *history.Op) bool { return record.Served(op) }

// latencies returns the latency of each kind of call, sorted by kind and level. It omits watches,
// which wait for other clients.
func latencies(h *history.History) []Latency {
	type kind struct{ op, level string }
	took := map[kind][]time.Duration{}
	for i := range h.Ops {
		op := &h.Ops[i]
		if !record.Served(op) || op.Kind == history.Watch || op.Kind == history.Hold {
			continue
		}
		k := kind{op: string(op.Kind)}
		if !op.Write() {
			k.level = record.Asked(op)
		}
		took[k] = append(took[k], max(0, op.Stop-op.Start))
	}
	kinds := slices.SortedFunc(maps.Keys(took), func(a, b kind) int {
		return cmp.Or(cmp.Compare(a.op, b.op), cmp.Compare(a.level, b.level))
	})
	out := make([]Latency, 0, len(kinds))
	for _, k := range kinds {
		all := took[k]
		slices.Sort(all)
		out = append(out, Latency{
			Op: k.op, Level: k.level, N: len(all),
			P50: ms(Percentile(all, 50)), P90: ms(Percentile(all, 90)), P99: ms(Percentile(all, 99)), Max: ms(all[len(all)-1]),
		})
	}
	return out
}

// Percentile returns the smallest value that at least p percent of the sorted values do not exceed,
// or 0 if there are no values.
func Percentile(sorted []time.Duration, p float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	at := int(math.Ceil(float64(len(sorted))*p/100)) - 1
	return sorted[min(max(at, 0), len(sorted)-1)]
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// Ages describes how stale the reads of one level were (t-visibility). The staleness of a read is
// the time for which a newer write of the key had been acknowledged when the read began. A write
// counts as newer if it began after the returned write had ended. So this is a lower bound, and it
// is 0 for reads that were not stale.
type Ages struct {
	Mode  string  `json:"mode"`
	Level string  `json:"level"`
	Reads int     `json:"reads"`
	Stale int     `json:"stale"`
	P50   float64 `json:"p50_ms"`
	P99   float64 `json:"p99_ms"`
	Max   float64 `json:"max_ms"`

	Behind []time.Duration `json:"-"` // of every read, sorted
}

// ages measures the reads of registers that returned a value. It skips keys to which a value was
// written twice, because such a value does not identify its write. O(n log n).
func ages(r *record.Record) []Ages {
	type kind struct{ mode, level string }
	behind := map[kind][]time.Duration{}
	for _, k := range r.Keys {
		if _, ambiguous := r.Ambiguous[k]; ambiguous {
			continue
		}
		newer := newerThan(r.ByKey[k])
		for _, op := range r.ByKey[k] {
			if op.Kind != history.Get || !op.OK() || op.Found == nil || !*op.Found {
				continue
			}
			if over, known := readEnd(r, k, op); known {
				id := kind{op.Mode, record.Level(op)}
				behind[id] = append(behind[id], newer.since(over, op))
			}
		}
	}
	out := []Ages{}
	for _, id := range slices.SortedFunc(maps.Keys(behind), func(a, b kind) int {
		return cmp.Or(cmp.Compare(a.mode, b.mode), cmp.Compare(a.level, b.level))
	}) {
		all := behind[id]
		slices.Sort(all)
		fresh, _ := slices.BinarySearch(all, 1)
		out = append(out, Ages{
			Mode: id.mode, Level: id.level, Reads: len(all), Stale: len(all) - fresh,
			P50: ms(Percentile(all, 50)), P99: ms(Percentile(all, 99)), Max: ms(all[len(all)-1]), Behind: all,
		})
	}
	return out
}

// readEnd returns the latest end, as a seq, of the writes that a read returned. known is false if
// the writer of a value is unknown.
func readEnd(r *record.Record, k record.Ref, op *history.Op) (end int64, known bool) {
	seen, _ := op.Seen()
	for _, v := range seen {
		w := r.Writers[k][v]
		if w == nil {
			return 0, false
		}
		end = max(end, w.End)
	}
	return end, len(seen) > 0
}

// newerWrites has the acknowledged writes of a key, sorted by Begin. For each index, first has the
// write that was acknowledged first among those from that index on.
type newerWrites struct {
	ops   []*history.Op
	first []*history.Op
}

func newerThan(ops []*history.Op) newerWrites {
	var n newerWrites
	for _, op := range ops {
		// On ap, a delete removes only the values that it has seen, so a read that returns another
		// value is not stale.
		if op.OK() && op.Write() && (op.Kind != history.Delete || op.Mode == "cp") {
			n.ops = append(n.ops, op)
		}
	}
	n.first = slices.Clone(n.ops)
	for i := len(n.first) - 2; i >= 0; i-- {
		if n.first[i+1].End < n.first[i].End {
			n.first[i] = n.first[i+1]
		}
	}
	return n
}

// since returns how long a newer write had been acknowledged when the read began. Newer writes are
// those that began after the seq over.
func (n newerWrites) since(over int64, read *history.Op) time.Duration {
	i := sort.Search(len(n.ops), func(i int) bool { return n.ops[i].Begin > over })
	if i == len(n.ops) || n.first[i].End > read.Begin {
		return 0
	}
	return max(1, read.Start-n.first[i].Stop)
}
