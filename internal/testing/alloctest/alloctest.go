// Package alloctest measures allocations for tests.
package alloctest

import "runtime"

// Bytes returns how many bytes the process allocates while f runs. The test must not run in parallel with others.
func Bytes(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}
