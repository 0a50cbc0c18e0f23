//go:build linux

package check

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// writeRegisters writes the history of a correct store with 100 keys and ten clients. The values are
// unique, and the answers have no revisions.
func writeRegisters(w io.Writer, ops int) error {
	type call struct {
		id, key int
		put     bool
	}
	out, rng := bufio.NewWriter(w), rand.New(rand.NewPCG(7, 7))
	var pending [10]*call
	var values [100]int // the op_id of the last put
	for seq, called := 1, 0; seq <= 2*ops; {
		client := rng.IntN(len(pending))
		c := pending[client]
		if c == nil && called == ops {
			continue
		}
		fmt.Fprintf(out, `{"seq":%d,"t_ns":%d,`, seq, seq*1000)
		seq++
		if c == nil {
			called++
			c = &call{id: called, key: rng.IntN(len(values)), put: rng.IntN(2) == 0}
			pending[client] = c
			op := `"get"`
			if c.put {
				op = fmt.Sprintf(`"put","value":"v%d"`, c.id)
			}
			fmt.Fprintf(out, `"type":"invoke","op_id":%d,"process":%d,"session":"s%[2]d","keyspace":"main","mode":"cp","key":"k%d","op":%s}`+"\n", c.id, client, c.key, op)
			continue
		}
		pending[client] = nil
		seen := `,"found":false`
		if c.put {
			values[c.key], seen = c.id, ""
		} else if values[c.key] > 0 {
			seen = fmt.Sprintf(`,"found":true,"value":"v%d"`, values[c.key])
		}
		fmt.Fprintf(out, `"type":"complete","op_id":%d,"outcome":"ok"%s}`+"\n", c.id, seen)
	}
	return out.Flush()
}

// peakRSS reports the largest resident size of the process between its call and that of done.
func peakRSS(b *testing.B) (done func()) {
	debug.FreeOSMemory()
	if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0); err != nil {
		b.Logf("the peak includes earlier benchmarks: %v", err)
	}
	return func() {
		status, err := os.ReadFile("/proc/self/status")
		_, rest, _ := strings.Cut(string(status), "VmHWM:")
		var kB float64
		if _, scanErr := fmt.Sscan(rest, &kB); err != nil || scanErr != nil {
			b.Fatal(err, scanErr)
		}
		b.ReportMetric(kB*1024/1e6, "peak-MB")
	}
}

// BenchmarkJSONL reads and checks a file as kvctl check replay does, with its setting of the collector.
//
//	go test ./jepsen-lite/check -run - -bench JSONL -benchtime 1x
func BenchmarkJSONL(b *testing.B) {
	for _, ops := range []int{1e5, 1e6} {
		b.Run(fmt.Sprint(ops), func(b *testing.B) {
			file, err := os.CreateTemp(b.TempDir(), "history")
			if err != nil {
				b.Fatal(err)
			}
			defer file.Close()
			if err := writeRegisters(file, ops); err != nil {
				b.Fatal(err)
			}
			defer debug.SetGCPercent(debug.SetGCPercent(100))
			defer peakRSS(b)()
			defer processorTime(b)()
			for b.Loop() {
				h, err := history.Load(io.NewSectionReader(file, 0, history.MaxSize), history.Defaults{})
				if err != nil {
					b.Fatal(err)
				}
				if len(h.Ops) > 200_000 {
					debug.SetGCPercent(25)
				}
				if rep := Replay(h, Options{}); rep.Verdict != Pass || len(rep.Skipped) > 0 {
					b.Errorf("%s: %+v, skipped %v", rep.Verdict, rep.Checkers, rep.Skipped)
				}
			}
		})
	}
}
