package linktest

import (
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
)

// FreeAddr returns a local address at which nobody listens.
func FreeAddr(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

// ClosedAddr returns a local address that refuses connections. On Linux, no other program gets its port until the
// end of the test.
func ClosedAddr(t testing.TB) string {
	t.Helper()
	addr, release, err := Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return addr
}

// FreePorts returns the first of n consecutive local ports at which nobody listens. They are below the ports that
// systems and local clusters choose.
func FreePorts(t testing.TB, n int) int {
	t.Helper()
search:
	for range 100 {
		first := 10000 + rand.IntN(2000-n)
		for port := first; port < first+n; port++ {
			l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
			if err != nil {
				continue search
			}
			_ = l.Close()
		}
		return first
	}
	t.Fatalf("found no %d consecutive free ports", n)
	return 0
}
