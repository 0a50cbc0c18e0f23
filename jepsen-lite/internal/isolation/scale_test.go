package isolation

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// databases has simulated databases and the levels that their histories have.
var databases = []struct {
	name string
	workload
	levels []Level
}{
	{"strict", workload{level: Serializable}, []Level{StrictSerializable, StrongSessionSerializable, Serializable, StrongSessionSnapshotIsolation, SnapshotIsolation, ReadCommitted}},
	{"serializable-sessions", workload{level: Serializable, stale: 30, ownWrites: true}, []Level{StrongSessionSerializable, Serializable}},
	{"serializable-stale", workload{level: Serializable, stale: 30}, []Level{Serializable, SnapshotIsolation}},
	{"snapshots", workload{level: SnapshotIsolation}, []Level{StrongSessionSnapshotIsolation, SnapshotIsolation}},
	{"snapshots-stale", workload{level: SnapshotIsolation, stale: 30}, []Level{SnapshotIsolation}},
}

func TestLongRegisterHistoriesPass(t *testing.T) {
	n := 500
	if linktest.IsLong() {
		n = 10_000
	}
	for _, db := range databases {
		for _, keys := range []int{10, 100, 2000} {
			w := db.workload
			w.kinds, w.clients, w.keys, w.maxOps, w.unknown = []Kind{Write}, 10, keys, 6, 0.01
			timed := w.simulate(rand.New(rand.NewPCG(1, 0)), n)
			for order, txns := range map[string][]Transaction{"real-time": timed, "sessions": withoutRealTime(timed)} {
				for _, level := range db.levels {
					if level == StrictSerializable && order == "sessions" {
						continue
					}
					t.Run(fmt.Sprintf("%s/%d-keys/%s/%v", db.name, keys, order, level), func(t *testing.T) {
						if res, err := CheckWithin(txns, level, time.Minute); err != nil || res.Anomaly != nil {
							t.Errorf("got %+v, %v", res.Anomaly, err)
						}
					})
				}
			}
		}
	}
}

func TestAnomalyInLongRegisterHistoryNamesOnlyItsTransactions(t *testing.T) {
	w := workload{level: Serializable, kinds: []Kind{Write}, clients: 10, keys: 1000, maxOps: 6}
	txns := w.simulate(rand.New(rand.NewPCG(1, 0)), 4000)
	txns = slices.DeleteFunc(txns, func(t Transaction) bool { return t.Outcome != store.OK })
	var want []int64
	for i, skew := range parse(t, "1 ok 0-0: write a 1, write b 1\n2 ok 0-0: write a 2, write b 2\n3 ok 0-0: read a 1, read b 2") {
		host := &txns[len(txns)/2+20*i]
		host.Ops, want = slices.Concat(host.Ops, skew.Ops), append(want, host.ID)
	}
	for _, txns := range [][]Transaction{txns, withoutRealTime(txns)} {
		for _, level := range []Level{SnapshotIsolation, Serializable, StrongSessionSerializable} {
			res, err := CheckWithin(txns, level, time.Minute)
			if err != nil || res.Anomaly == nil || !slices.Equal(slices.Sorted(slices.Values(res.Anomaly.Transactions)), want) {
				t.Errorf("%v: got %+v, %v, want an anomaly of %v", level, res.Anomaly, err, want)
			}
		}
	}
}

// BenchmarkPass checks histories of ten clients. B/op is an upper bound of the memory that a check needs,
// and peak-MB is the size of the heap with the history.
func BenchmarkPass(b *testing.B) {
	lists := workload{level: Serializable, kinds: []Kind{Append}, clients: 10, keys: 100, maxWrites: 32, maxOps: 4, unknown: 0.001}
	registers := workload{level: Serializable, kinds: []Kind{Write}, clients: 10, keys: 100, maxOps: 6, unknown: 0.001}
	for _, c := range []struct {
		name string
		workload
		txns int
	}{{"lists", lists, 100_000}, {"lists", lists, 1_000_000}, {"registers", registers, 100_000}} {
		b.Run(fmt.Sprintf("%s/%d", c.name, c.txns), func(b *testing.B) {
			txns := c.simulate(rand.New(rand.NewPCG(1, 0)), c.txns)
			for _, level := range []Level{StrictSerializable, Serializable, SnapshotIsolation} {
				b.Run(level.String(), func(b *testing.B) {
					b.ReportAllocs()
					for b.Loop() {
						if res, err := Check(txns, level); err != nil || res.Anomaly != nil {
							b.Fatal(res.Anomaly, err)
						}
					}
					var m runtime.MemStats
					runtime.ReadMemStats(&m)
					b.ReportMetric(float64(m.HeapSys)/1e6, "peak-MB")
				})
			}
		})
	}
}
