package check

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/stale"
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
// counts as newer if it has a larger revision, or began after the returned write had ended. So this is
// a lower bound, and it is 0 for reads that were not stale.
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

// ReadAge is the staleness of one get, as Ages defines it.
type ReadAge struct {
	Op     *history.Op
	Behind time.Duration // 0 if the get was not stale
}

// ReadAges returns the staleness of the answered gets of plain values, key by key. Values may repeat.
func ReadAges(h *history.History) (all []ReadAge) {
	for read := range stale.Gets(record.New(h)) {
		all = append(all, ReadAge{read.Op, read.Behind()})
	}
	return all
}

// ages sums up the staleness of the gets by mode and level. O(n log n).
func ages(r *record.Record) []Ages {
	type kind struct{ mode, level string }
	behind := map[kind][]time.Duration{}
	for read := range stale.Gets(r) {
		id := kind{read.Op.Mode, record.Level(read.Op)}
		behind[id] = append(behind[id], read.Behind())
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
