package kvstate

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// deletedBefore returns a transaction that holds if the key has been absent since before the revision.
func deletedBefore(key string, revision uint64) *logpb.Command {
	x := &logpb.Compare{Key: key, Target: logpb.Compare_TARGET_DELETED, Relation: logpb.Compare_RELATION_LESS, Number: revision}
	return &logpb.Command{Op: logpb.Command_OP_TRANSACT, Txn: &logpb.Txn{If: []*logpb.Compare{x}}}
}

// The result must not depend on how a replica batches entries, on a snapshot, or on the leader's search.
func TestCompareDeletedAgreesWithAModel(t *testing.T) {
	rng, m := rand.New(rand.NewPCG(1, 2)), started(t)
	exists, deleted, revision := map[string]bool{}, map[string]uint64{}, uint64(0)
	for round := range 200 {
		var entries [][]*logpb.Command
		var want []bool
		for range 1 + rng.IntN(12) {
			revision++
			key, held := fmt.Sprint("k", rng.IntN(3)), false
			c := &logpb.Command{Op: logpb.Command_OP_DELETE, Key: key}
			switch n := rng.IntN(6); {
			case n == 0:
				c.Op, exists[key] = logpb.Command_OP_PUT, true
			case n > 2:
				before := revision - rng.Uint64N(min(revision, 30))
				c, held = deletedBefore(key, before), !exists[key] && deleted[key] < before
			case exists[key]:
				exists[key], deleted[key] = false, revision
			}
			if rng.IntN(2) == 0 {
				search(t, m, c)
			}
			entries, want = append(entries, []*logpb.Command{c}), append(want, held)
		}
		if round%50 == 49 {
			m = reloaded(t, m, true)
		}
		for i, a := range applyEach(t, m, entries...) {
			if a.Held != want[i] {
				t.Fatalf("revision %d, %v: held is %v", a.Revision, entries[i], a.Held)
			}
		}
	}
}

// search does the leader's search for a command.
func search(t *testing.T, m *Machine, c *logpb.Command) {
	t.Helper()
	if err := m.SearchDeletions(t.Context(), c.Txn.GetIf()); err != nil {
		t.Fatal(err)
	}
}

func TestCompareDeletedFailsIfTheHistoryCannotTell(t *testing.T) {
	m := started(t)
	var puts []*logpb.Command
	for i := range maxEvents + 1 {
		puts = append(puts, &logpb.Command{Op: logpb.Command_OP_PUT, Key: fmt.Sprint("p/", i)})
	}
	trim := []*logpb.Command{{Op: logpb.Command_OP_TRIM, ExpectRevision: 10}}
	cleared := applyEach(t, m, puts, trim, deletion("p/", PrefixBudget))[2].Revision
	for _, c := range []struct {
		key    string
		before uint64
		want   bool
	}{{"q", 9, false}, {"q", 10, true}, {"p/1", cleared, false}, {"p/1", cleared + 1, true}} {
		plain, searched := deletedBefore(c.key, c.before), deletedBefore(c.key, c.before)
		search(t, m, searched)
		if from := searched.Txn.If[0].Number; c.want && from <= m.Current().Revision {
			t.Errorf("%+v: the replicas must still search from revision %d", c, from)
		}
		if a := applyEach(t, m, []*logpb.Command{plain}, []*logpb.Command{searched}); a[0].Held != c.want || a[1].Held != c.want {
			t.Errorf("%+v: held is %v, and %v after the leader's search", c, a[0].Held, a[1].Held)
		}
	}
}
