//go:build unix

// Not on Windows: the tests cover /proc and ps.

package localcluster

import (
	"os"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// A killed process is a zombie as soon as its first thread has ended. The other threads still hold
// its files and their locks for a moment.
func TestAProcessIsDeadWhenItsLastThreadIs(t *testing.T) {
	for threads, want := range map[string]byte{"7": 'D', "2": 'D', "1": 'Z', "0": 'Z'} {
		stat := "4711 (kv (node)) Z 1 4711 4711 0 -1 4228100 0 0 0 0 5 1 0 0 20 0 " + threads + " 0 990017 0 0"
		if began, state := readStat(stat); state != want || began != "990017" {
			t.Errorf("with %s threads left: %c, begun at %s", threads, state, began)
		}
	}
	if began, _ := readStat("4711 (kvnode) Z"); began != "" {
		t.Errorf("a line that is cut short is of a process begun at %s", began)
	}
}

func TestStartTimeDoesNotDependOnTheTimeZone(t *testing.T) {
	linktest.Large(t) // it starts processes
	t.Setenv("TZ", "EST5")
	before, _ := fromPS(os.Getpid())
	if before == "" {
		t.Skip("ps is not installed")
	}
	t.Setenv("TZ", "JST-9")
	if after, _ := fromPS(os.Getpid()); after != before {
		t.Errorf("the process started at %q, and then at %q", before, after)
	}
}
