package linktest

import (
	"flag"
	"os"
	"runtime/debug"
)

// RelaxGC makes the first tier of tests collect garbage less often. Its clusters have small heaps and allocate
// fast, so this saves about a quarter of their CPU time. Call it in TestMain.
//
// It does nothing if GOGC is set, for benchmarks, and for large or long tests, whose heaps would grow by gigabytes.
func RelaxGC() {
	flag.Parse()
	if os.Getenv("GOGC") == "" && flag.Lookup("test.bench").Value.String() == "" && !isLarge() {
		debug.SetGCPercent(400)
	}
}
