package kvstate

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/recent"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

// putAll puts the keys up to n in a random order, and returns the reads of the engine for each.
func putAll(t *testing.T, m *Machine, n int) float64 {
	t.Helper()
	before := m.cfg.Engine.Figures().Reads
	var entry []*logpb.Command
	for _, i := range rand.Perm(n) {
		if entry = append(entry, &logpb.Command{Op: logpb.Command_OP_PUT, Key: fmt.Sprint(i)}); len(entry) == 50 {
			applyEach(t, m, entry)
			entry = nil
		}
	}
	return float64(m.cfg.Engine.Figures().Reads-before) / float64(n)
}

// reinstall replaces the state by its own snapshot, which empties the index as a start does.
func reinstall(t *testing.T, m *Machine) {
	t.Helper()
	snapshot, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Release()
	var saved bytes.Buffer
	index, term := snapshot.Applied()
	if err := errors.Join(snapshot.Write(&saved, index, term), m.Restore(&saved)); err != nil {
		t.Fatal(err)
	}
}

func TestPutsSearchOnlyForKeysThatMemoryHasNoRoomFor(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	const keys = 20_000
	for _, tc := range []struct {
		bytes       int64
		least, most float64 // reads for each put
	}{
		{200 * keys, 0, 0},
		{40 * keys, 0.4, 0.9},
		{100, 1, 1},
	} {
		m := startedWith(t, engine.Config{Memory: true}, recent.NewBudget(tc.bytes))
		putAll(t, m, keys)
		if reads := putAll(t, m, keys); reads < tc.least || reads > tc.most {
			t.Errorf("with %d bytes, a put reads %.2f rows", tc.bytes, reads)
		}
		held := int64(0)
		for _, p := range m.state.index.parts {
			held += int64(len(p.slots)) * slotBytes
		}
		if held > tc.bytes {
			t.Errorf("the index has %d bytes of %d", held, tc.bytes)
		}
	}
}

func TestFewPutsLoadTheIndex(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	const keys = 20_000
	m := startedWith(t, engine.Config{Memory: true}, nil)
	putAll(t, m, keys)
	reinstall(t, m)

	// Three of four keys are new. Only a complete index knows that.
	if reads := putAll(t, m, 4*keys); reads > 0.3 {
		t.Errorf("a put of an old or a new key reads %.2f rows", reads)
	}
}

// The engine checks each answer of the index. A replica without memory for one must also give the same answers.
func TestIndexChangesNoAnswer(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	var replicas []*Machine
	for _, budget := range []int64{2, 2 << 10, 16 << 10, 1 << 20} {
		replicas = append(replicas, startedWith(t, engine.Config{Memory: true, CheckCaches: true}, recent.NewBudget(budget)))
	}
	random := rand.New(rand.NewPCG(1, 2))
	for round := range 1500 {
		entry := randomEntry(random, round)
		if random.IntN(50) == 0 {
			reinstall(t, replicas[random.IntN(len(replicas))])
		}
		want := encode(applyEach(t, replicas[0], entry)[0])
		for i, m := range replicas[1:] {
			if got := applyEach(t, m, entry)[0]; !bytes.Equal(encode(got), want) {
				t.Fatalf("replica %d answers %v to %v", i+1, got, entry[0])
			}
		}
	}
}

// randomEntry returns commands on 400 keys. Some rounds create keys in bulk, and the next deletes them as a range.
func randomEntry(random *rand.Rand, round int) (entry []*logpb.Command) {
	switch {
	case round%500 == 100:
		for i := range maxEvents + 1 {
			entry = append(entry, &logpb.Command{Op: logpb.Command_OP_PUT, Key: fmt.Sprint("1", i)})
		}
		return entry
	case round%500 == 101:
		return deletion("1", PrefixBudget)
	case random.IntN(50) == 0:
		return deletion(fmt.Sprint(random.IntN(40)), PrefixBudget)
	}
	for range 1 + random.IntN(8) {
		key := fmt.Sprint(random.IntN(400))
		entry = append(entry, []*logpb.Command{
			{Op: logpb.Command_OP_PUT, Key: key, Value: []byte("7")},
			{Op: logpb.Command_OP_PUT, Key: key, TtlMs: 1 << 30},
			{Op: logpb.Command_OP_PUT, Key: key, Condition: logpb.Command_CONDITION_ABSENT},
			{Op: logpb.Command_OP_INCREMENT, Key: key, Delta: 1},
			{Op: logpb.Command_OP_DELETE, Key: key},
		}[random.IntN(5)])
	}
	return entry
}

func TestWrongEntryOfTheIndexStopsACheckedReplica(t *testing.T) {
	m := started(t)
	applyAndWant(t, m, "1", increment(1))
	m.state.index.set("k", recordMeta{version: 7})

	if _, err := m.Apply([]raftgroup.Entry{increment(2)}); !errors.Is(err, engine.ErrWrongCache) {
		t.Errorf("got %v", err)
	}
}
