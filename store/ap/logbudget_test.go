package ap

import (
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

// The members of one group stand in for the groups of one node.
func TestLogsShareTheirBudget(t *testing.T) {
	const budget = 384 << 10
	run(t, 3, Config{Durability: store.Memory, LogBudget: &LogBudget{Bytes: budget}}, func(w *world) {
		fill := func(node string) {
			for range 2 * budget >> 12 {
				w.put(node, node, strings.Repeat("v", 4<<10))
			}
		}
		wantTotal := func(when string, least, most uint64) {
			time.Sleep(30 * time.Second)
			if got := w.logSize("n1") + w.logSize("n2") + w.logSize("n3"); got < least || got > most {
				w.t.Errorf("%s the logs have %d bytes, want %d to %d", when, got, least, most)
			}
		}
		time.Sleep(time.Second)
		w.cut(w.names, w.names)
		fill("n1")
		wantTotal("with one backlog", budget*3/4, budget)
		fill("n2")
		fill("n3")
		wantTotal("with three backlogs", budget*3/4, budget)
		w.heal(w.names, w.names)
		wantTotal("without a backlog", 1, budget/3)
		w.converged()
	})
}
