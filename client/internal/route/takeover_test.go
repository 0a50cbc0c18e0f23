package route

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/shard"
)

func TestOneNodeReplacesOnlyAClusterOfOneNode(t *testing.T) {
	nodes := []shard.Node{{Name: "n1", Addr: "a:1"}, {Name: "n2", Addr: "b:1"}}
	for size, want := range map[int]bool{1: true, 2: false} {
		linktest.Bubble(t, func(t *testing.T) {
			own, seeds := shard.Topology{Nodes: nodes[:size]}, []string{"alias:1", "silent:1"}
			var seen takeover
			replaced := false
			for range 2 * someTakenFor / refreshEvery {
				seen.note("alias:1", "other", own, seeds)
				replaced = seen.note("a:1", "other", own, seeds)
				time.Sleep(refreshEvery)
			}
			if replaced != want {
				t.Errorf("a cluster of %d nodes: replaced is %v, want %v", size, replaced, want)
			}
		})
	}
}
