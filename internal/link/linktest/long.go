package linktest

import (
	"flag"
	"os"
	"testing"
)

// IsLong reports whether tests may take as long as they need: KV_TEST_LONG is set, or tests
// were chosen by -run. Without it the tests of the whole repository end within minutes.
func IsLong() bool {
	chosen := flag.Lookup("test.run")
	return os.Getenv("KV_TEST_LONG") != "" || chosen != nil && chosen.Value.String() != ""
}

// Long skips a test that takes long, unless that is wanted.
func Long(t testing.TB) {
	t.Helper()
	if !IsLong() {
		t.Skip("it takes long: KV_TEST_LONG=1 go test")
	}
}

// Large puts a test into the second tier without moving it to the module tests: it skips the test unless
// KV_TEST_LARGE is set or IsLong. Unlike a long test, it runs on every push. It is for tests of large sizes or
// many cases, whose feature a smaller test also covers, and for tests that start a process and need unexported names.
func Large(t testing.TB) {
	t.Helper()
	if !isLarge() {
		t.Skip("it is large: KV_TEST_LARGE=1 go test")
	}
}

func isLarge() bool { return os.Getenv("KV_TEST_LARGE") != "" || IsLong() }

// Repeats returns how often a test repeats itself with other seeds: n times if IsLong, and otherwise a fifth as often.
func Repeats[N int | uint64](n N) N {
	if IsLong() {
		return n
	}
	return max(n/5, 1)
}

// Bulk skips a test with -short, which is how the tests run under the race detector. It is for tests
// that spend their time on many bytes, keys or virtual minutes, which the detector makes slow.
func Bulk(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("short: it is slow under the race detector")
	}
}
