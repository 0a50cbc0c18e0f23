package workload

import (
	"fmt"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Journal is the workload that a run adds if the operator migrates keyspaces. It is not one of Names. Its calls work in
// both modes. The history has them as calls on lww, whose guarantees cp gives too.
const Journal = "journal"

// AllowsResharding reports whether the groups of a workload's keyspaces may change. The checker of ap watches
// depends on the positions of fixed groups.
func (c Config) AllowsResharding() bool { return c.Workload != "ap-watch" }

// journalWindow is the number of its latest keys that a client reads and deletes.
const journalWindow = 16

// journal writes most keys only once, so that no later write can hide a lost put or delete.
type journal struct {
	scriptBase
	created int
	queued  stepQueue
}

func (j *journal) next() step {
	s, ok := j.queued.pop()
	if !ok {
		s = j.draw()
	}
	s.anyMode = true
	return s
}

func (j *journal) draw() step {
	own := func(n int) string { return fmt.Sprintf("%s-%d-%d", j.keys.prefix, j.process, n) }
	recent := own(max(1, j.created-j.rng.IntN(journalWindow)))
	switch n := j.rng.IntN(100); {
	case n < 30:
		j.created++
		return j.put(own(j.created))
	case n < 42:
		j.queued = append(j.queued, j.get(recent, store.Causal)) // it proves that the value was gone
		return step{kind: history.Delete, space: j.space, key: recent, value: j.unique("d")}
	case n < 60:
		return j.get(recent, store.Causal)
	case n < 75:
		return j.put(j.keys.pick())
	}
	return j.get(j.keys.pick(), store.Causal)
}

// observe keeps no contexts, because cp accepts none.
func (*journal) observe(step, observation) {}
