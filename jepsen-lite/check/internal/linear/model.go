package linear

import (
	"hash/maphash"

	"github.com/anishathalye/porcupine"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
)

// This file has the models with which Porcupine searches. Each has one register. Keys are always searched separately,
// because linearizability is a local property (Herlihy & Wing, theorem 1).

// operations returns the acts as Porcupine's input, each with its call and return time.
func operations(acts []record.Act) []porcupine.Operation {
	out := make([]porcupine.Operation, 0, len(acts))
	for i := range acts {
		a := &acts[i]
		out = append(out, porcupine.Operation{Input: a, Call: a.Call, Return: a.Return})
	}
	return out
}

// plainModel returns the model of a register that is absent at first.
func plainModel() porcupine.Model {
	return modelOf(record.Register{}, func(s record.Register, a *record.Act) (record.Register, bool) { return a.Step(s) })
}

// guidedState is a register, and the number of the reads of its value that have taken effect.
type guidedState struct {
	record.Register
	reads int
}

// guidedModel returns a model that gives the same verdict on the piece as a plain one, in fewer steps. With the plain
// model, Porcupine may try every subset of the concurrent acts before it notices a wrong choice.
//
// A value that is written only once never returns after it was replaced, and neither does an initial state that no act
// writes. So in every valid order, all its reads precede the act that replaces it. The register does not change between
// these reads, so the order stays valid if they are sorted by their calls. The model accepts only such orders.
func guidedModel(p piece) porcupine.Model {
	writers := writersOf(p.acts)
	writers[p.initial]++
	reads, position := map[record.Register]int{}, map[*record.Act]int{}
	for i := range p.acts {
		if a := &p.acts[i]; a.Reads && !a.Writes && writers[seenBy(a)] == 1 {
			position[a] = reads[seenBy(a)]
			reads[seenBy(a)]++
		}
	}
	return modelOf(guidedState{Register: p.initial}, func(s guidedState, a *record.Act) (guidedState, bool) {
		next, ok := a.Step(s.Register)
		if !ok {
			return s, false
		}
		if next != s.Register {
			return guidedState{Register: next}, s.reads == reads[s.Register]
		}
		if earlier, counted := position[a]; counted {
			return guidedState{next, s.reads + 1}, s.reads == earlier
		}
		return s, true
	})
}

// writersOf counts the acts that may write each value, and the deletes. It counts no values of a counter, because an
// incr without outcome can write any number.
func writersOf(acts []record.Act) map[record.Register]int {
	writers, counter := map[record.Register]int{}, hasIncr(acts)
	for i := range acts {
		if a := &acts[i]; a.Deletes || (a.Writes && !counter) {
			writers[writtenBy(a)]++
		}
	}
	return writers
}

// seenBy returns the state that an act has read.
func seenBy(a *record.Act) record.Register {
	if a.Absent {
		return record.Register{}
	}
	return holding(a.Seen)
}

// writtenBy returns the state that an act writes.
func writtenBy(a *record.Act) record.Register {
	if a.Deletes {
		return record.Register{}
	}
	return holding(a.Value)
}

func holding(value string) record.Register { return record.Register{Present: true, Value: value} }

var seed = maphash.MakeSeed()

// modelOf returns a model for Porcupine, from an initial state and a step function.
func modelOf[State comparable](initial State, step func(State, *record.Act) (State, bool)) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return initial },
		Step: func(state, input, _ any) (bool, any) {
			next, ok := step(state.(State), input.(*record.Act))
			if !ok {
				return false, nil
			}
			return true, next
		},
		Hash: func(state any) uint64 { return maphash.Comparable(seed, state.(State)) },
	}
}
