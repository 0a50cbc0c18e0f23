package linktest

import (
	"flag"
	"runtime"
	"strconv"
	"testing"
)

// waitingTests is how many tests run at once if they mostly wait. Each uses about a quarter of a core.
const waitingTests = 6

// OverlapWaits lets the first tier run more parallel tests at once than a small machine has cores. Call it in
// TestMain of a package whose parallel tests mostly wait in real time.
//
// It does nothing if -parallel is set. It also does nothing for large or long tests, or with -short, which is how the
// race detector runs, because those tests need the cores.
func OverlapWaits() {
	flag.Parse()
	chosen := false
	flag.Visit(func(f *flag.Flag) { chosen = chosen || f.Name == "test.parallel" })
	if chosen || isLarge() || testing.Short() {
		return
	}
	n := max(runtime.GOMAXPROCS(0), waitingTests)
	if err := flag.Set("test.parallel", strconv.Itoa(n)); err != nil {
		panic(err)
	}
}
