package isolation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/dialkv/dialkv/store"
)

// engine is a store that executes random transactions at a level, with some of them in progress at the
// same time. Each commit has its instant between the request and the answer.
type engine struct {
	rng   *rand.Rand
	level Level
	kind  Kind // of writes
	keys  int
	next  int

	state   map[string][]committed
	commits int
	clock   int64
}

// committed is the content of a key since a commit.
type committed struct {
	commit int
	list   []string
}

type running struct {
	Transaction
	snapshot int // the last commit when it began
	own      map[string][]string
}

// at returns the content of a key as of a commit.
func (e *engine) at(key string, commit int) (last committed) {
	for _, c := range slices.Backward(e.state[key]) {
		if c.commit <= commit {
			return c
		}
	}
	return last
}

// execute returns the history of n transactions, at most 10 of them at once.
func (e *engine) execute(n int) (done []Transaction) {
	e.state = map[string][]committed{}
	var open []*running
	for len(done) < n {
		e.clock++
		if len(open) < 10 && e.rng.IntN(3) == 0 {
			open = append(open, &running{
				Transaction: Transaction{Begin: e.clock}, snapshot: e.commits, own: map[string][]string{},
			})
			continue
		}
		if len(open) == 0 {
			continue
		}
		i := e.rng.IntN(len(open))
		if t := open[i]; len(t.Ops) < 4 {
			e.step(t)
		} else {
			e.commit(t)
			done, open = append(done, t.Transaction), slices.Delete(open, i, i+1)
		}
	}
	for i := range done {
		done[i].ID = int64(i + 1)
	}
	return done
}

func (e *engine) step(t *running) {
	op := Operation{Key: fmt.Sprint("k", e.rng.IntN(e.keys))}
	commit := t.snapshot
	if e.level == ReadCommitted {
		commit = e.commits
	}
	if e.rng.IntN(2) == 0 {
		if op.Seen = slices.Concat(e.at(op.Key, commit).list, t.own[op.Key]); e.kind == Write && len(op.Seen) > 0 {
			op.Seen = op.Seen[len(op.Seen)-1:]
		}
	} else {
		e.next++
		op.Kind, op.Value = e.kind, fmt.Sprint(e.next)
		t.own[op.Key] = append(t.own[op.Key], op.Value)
	}
	t.Ops = append(t.Ops, op)
}

// commit applies the writes of a transaction, unless the level forbids it. Snapshot isolation refuses
// to replace what was written since the snapshot, and serializability also what has read that.
func (e *engine) commit(t *running) {
	t.End = e.clock
	t.Outcome = store.Failed
	for _, op := range t.Ops {
		if (e.level >= Serializable || e.level == SnapshotIsolation && op.Kind != Read) && e.at(op.Key, e.commits).commit > t.snapshot {
			return
		}
		if list := slices.Concat(e.at(op.Key, e.commits).list, t.own[op.Key]); e.kind == Append && !slices.Equal(op.Seen, list[:len(op.Seen)]) {
			return // another append has overtaken one that the transaction has read back
		}
	}
	t.Outcome = store.OK
	e.commits++
	for key, own := range t.own {
		e.state[key] = append(e.state[key], committed{e.commits, slices.Concat(e.at(key, e.commits).list, own)})
	}
}

// A store that has a level passes at that level. With lists, each of its histories has an anomaly at
// the next one, and with registers half of them.
func TestHistoriesOfStoresHaveTheirLevelAndNoMore(t *testing.T) {
	const seeds = 20
	for kind, least := range map[Kind]int{Append: seeds, Write: seeds / 2} {
		for _, level := range []Level{ReadCommitted, SnapshotIsolation, StrictSerializable} {
			found := 0
			for seed := range uint64(seeds) {
				e := &engine{rng: rand.New(rand.NewPCG(seed, 0)), level: level, kind: kind, keys: 5}
				txns := e.execute(300)
				if res, err := Check(txns, level); err != nil || res.Anomaly != nil || res.Reads < 50 {
					t.Errorf("kind %d, %v, seed %d: %+v, %v", kind, level, seed, res, err)
				}
				if res, _ := Check(txns, min(level+1, StrictSerializable)); res.Anomaly != nil && res.Anomaly.Level == level+1 {
					found++
				}
			}
			if found < least && level != StrictSerializable {
				t.Errorf("kind %d, %v: %d histories have an anomaly that the next level forbids", kind, level, found)
			}
		}
	}
}

func BenchmarkCheck(b *testing.B) {
	for name, kind := range map[string]Kind{"lists": Append, "registers": Write} {
		e := &engine{rng: rand.New(rand.NewPCG(1, 0)), level: StrictSerializable, kind: kind, keys: 2000}
		txns := e.execute(100_000)
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if res, err := Check(txns, StrictSerializable); err != nil || res.Anomaly != nil {
					b.Fatal(res, err)
				}
			}
		})
	}
}
