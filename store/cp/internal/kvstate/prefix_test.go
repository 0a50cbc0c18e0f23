package kvstate

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/internal/sys/recent"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

// applyEach applies an entry for each list of commands, all in one call, and returns the answer to the
// first command of each.
func applyEach(t *testing.T, m *Machine, lists ...[]*logpb.Command) (answers []*logpb.Answer) {
	t.Helper()
	index, _ := m.Applied()
	var entries []raftgroup.Entry
	for _, commands := range lists {
		index++
		entries = append(entries, raftgroup.Entry{Index: index, Term: 2, Proposed: true, Data: encode(&logpb.Batch{Version: formatVersion, Commands: commands})})
	}
	results, err := m.Apply(entries)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range results {
		answers = append(answers, r.([]*logpb.Answer)[0])
	}
	return answers
}

func deletion(prefix string, budget uint64) []*logpb.Command {
	return []*logpb.Command{{Op: logpb.Command_OP_DELETE_PREFIX, Key: prefix, Budget: budget}}
}

func TestDeletePrefixStopsAtItsBudget(t *testing.T) {
	for _, c := range []struct {
		what                  string
		value                 int
		ttl                   int64
		keys, budget, deleted uint64
		events                int
	}{
		{"all within the budget", 1, 0, 10, 10 * minKeyCost, 10, 10},
		{"small keys", 1, 0, 10, 9 * minKeyCost, 9, 9},
		{"keys with a TTL", 1, 1000, 10, 16 * minKeyCost, 2, 2},
		{"large values", heavyValue, 0, 10, 16 * minKeyCost, 2, 2},
		{"values above the budget", 64 << 10, 0, 2, minKeyCost, 1, 1},
		{"as many keys as events", 1, 0, maxEvents, PrefixBudget, maxEvents, maxEvents},
		{"more keys than events", 1, 0, maxEvents + 2, (maxEvents + 1) * minKeyCost, maxEvents + 1, 1},
	} {
		m := started(t)
		var puts []*logpb.Command
		for i := range c.keys {
			puts = append(puts, &logpb.Command{Op: logpb.Command_OP_PUT, Key: fmt.Sprintf("p/%05d", i), Value: make([]byte, c.value), TtlMs: c.ttl})
		}
		a := applyEach(t, m, puts, deletion("p/", c.budget))[1]
		v := m.Current()
		left, _, err := v.Page(t.Context(), store.Query{Count: true}, "")
		events := len(v.Recent[len(v.Recent)-1].Events)
		if err != nil || a.Deleted != c.deleted || a.More != (c.deleted < c.keys) || left.Count != c.keys-c.deleted || events != c.events {
			t.Errorf("%s: the answer is %v, with %d events, and %d keys are left, %v", c.what, a, events, left.Count, err)
		}
	}
}

func TestDeletePrefixMustBeAloneInItsEntry(t *testing.T) {
	batch := &logpb.Batch{Version: formatVersion, Commands: append(deletion("k", PrefixBudget), &logpb.Command{Op: logpb.Command_OP_PUT, Key: "k"})}
	if _, err := started(t).Apply([]raftgroup.Entry{{Index: 1, Term: 2, Proposed: true, Data: encode(batch)}}); err == nil {
		t.Error("the entry was applied")
	}
}

// contents is what a state must have after a delete of a prefix, as after deletes of each key. Revisions
// are left out, because their numbers differ.
type contents struct {
	versions map[string]uint64
	attached []string // for each lease its keys, and their recorded number
}

func contentsOf(t *testing.T, m *Machine) contents {
	t.Helper()
	v, c := m.Current(), contents{versions: make(map[string]uint64)}
	var err error
	for key, row := range v.Scan(v.key(keyRecord, ""), v.key(keyRecord+1, ""), &err) {
		meta, _ := decodeMeta(row) // a damaged row has the version 0
		c.versions[string(key[len(v.key(keyRecord, "")):])] = meta.version
	}
	leases, _, leasesErr := v.Page(t.Context(), store.Query{Limit: 1 << 20, Leases: true}, "")
	if err := errors.Join(err, leasesErr); err != nil || uint64(len(leases.Leases)) != v.Leases {
		t.Fatalf("%d rows for %d leases, %v", len(leases.Leases), v.Leases, err)
	}
	for _, l := range leases.Leases {
		_, keys, err := v.Lease(l.ID)
		if err != nil || m.Expiry().Remaining(l.ID) == 0 {
			t.Fatalf("lease %d has no deadline, or no keys: %v", l.ID, err)
		}
		c.attached = append(c.attached, fmt.Sprint(l.Keys, keys))
	}
	return c
}

// reloaded returns a machine with the same state: from a snapshot, or from the rows as after a restart.
func reloaded(t *testing.T, m *Machine, fromSnapshot bool) *Machine {
	t.Helper()
	if !fromSnapshot {
		next, err := Open(m.cfg)
		if err != nil {
			t.Fatal(err)
		}
		next.Start()
		t.Cleanup(next.Close)
		return next
	}
	snapshot, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Release()
	var b bytes.Buffer
	next := started(t)
	index, term := m.Applied()
	if err := errors.Join(snapshot.Write(&b, index, term), next.Restore(&b)); err != nil {
		t.Fatal(err)
	}
	return next
}

// The keys are long, so that a few hundred of them need a range deletion.
func TestDeletePrefixEqualsDeletesOfEachKey(t *testing.T) {
	linktest.Large(t)
	const lease, hour = 1, 3_600_000
	random, padding := rand.New(rand.NewPCG(1, 2)), strings.Repeat("k", 4000)
	tested, plain, exist := started(t), started(t), make(map[string]bool)
	draw := func(n int) (puts []*logpb.Command) {
		for range n {
			c := &logpb.Command{Op: logpb.Command_OP_PUT, Key: fmt.Sprint([]string{"a/", "a/", "a/x", "b/"}[random.IntN(4)], random.IntN(400), padding)}
			if kind := random.IntN(10); kind == 0 {
				c.TtlMs = hour
			} else if kind == 1 {
				c.Lease = lease
			}
			puts, exist[c.Key] = append(puts, c), true
		}
		return puts
	}
	for _, m := range []*Machine{tested, plain} {
		applyEach(t, m, []*logpb.Command{{Op: logpb.Command_OP_GRANT, TtlMs: hour}})
	}
	for round, prefix := range []string{"a/", "a/x", "a/", "b/1", "a/"} {
		before := draw(500)
		var deletes []*logpb.Command
		for _, key := range slices.Sorted(maps.Keys(exist)) {
			if strings.HasPrefix(key, prefix) {
				deletes = append(deletes, &logpb.Command{Op: logpb.Command_OP_DELETE, Key: key})
				delete(exist, key)
			}
		}
		after := draw(50)
		answer := applyEach(t, tested, before, deletion(prefix, PrefixBudget), after)[1]
		applyEach(t, plain, before, deletes, after)
		change, _, err := tested.Current().changeFrom(answer.Revision)
		if ranged := err == nil && change.Events[0].Prefix; ranged != (prefix == "a/") {
			t.Fatalf("round %d: a range deletion of %d keys: %v", round, len(deletes), ranged)
		}
		want := contentsOf(t, plain)
		if answer.Deleted != uint64(len(deletes)) || !reflect.DeepEqual(contentsOf(t, tested), want) {
			t.Fatalf("round %d: the states differ after the answer %v, for %d keys", round, answer, len(deletes))
		}
		if tested = reloaded(t, tested, round%2 == 0); !reflect.DeepEqual(contentsOf(t, tested), want) {
			t.Fatalf("round %d: the states differ after loading", round)
		}
	}
}

func TestExportedPrefixDeleteEndsAtItsBudget(t *testing.T) {
	m := startedWith(t, engine.Config{Memory: true}, recent.NewBudget(0))
	var puts []*logpb.Command
	for i := range maxEvents + 3 {
		puts = append(puts, &logpb.Command{Op: logpb.Command_OP_PUT, Key: fmt.Sprintf("k%05d", i)})
	}
	deleted := applyEach(t, m, puts, deletion("k", (maxEvents+1)*minKeyCost), puts[:1])[1]
	var got *scan.Range
	err := m.Export(true, func(v keycopy.View) error {
		return v.Changes(deleted.Revision-1, func(_ uint64, cleared *scan.Range, _ ...string) bool { got = cleared; return false })
	})
	if want := (scan.Range{From: "k", To: puts[maxEvents+1].Key}); err != nil || got == nil || *got != want {
		t.Errorf("the delete has cleared %v, want %v: %v", got, want, err)
	}
}
