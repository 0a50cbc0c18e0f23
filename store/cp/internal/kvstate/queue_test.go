package kvstate

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

func latest(t *testing.T, m *Machine) *View {
	t.Helper()
	v, err := m.Latest()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.Close)
	return v
}

func pageOf(t *testing.T, v *View, q store.Query) store.Page {
	t.Helper()
	page, _, err := v.Page(t.Context(), q, "")
	if err != nil {
		t.Fatal(err)
	}
	return page
}

func locate(t *testing.T, m *Machine, key string) Position {
	t.Helper()
	v, at, err := m.Locate(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	v.Close()
	return at
}

func applyToKey(t *testing.T, m *Machine, op logpb.Command_Op, key string) (revision uint64) {
	t.Helper()
	return applyEach(t, m, []*logpb.Command{{Op: op, Key: key}})[0].Revision
}

func TestLocateDoesNotStepOverEarlierHolders(t *testing.T) {
	m := startedWith(t, engine.Config{Memory: true}, nil)
	const holders = 2000
	for i := range holders {
		key := fmt.Sprintf("q/%04d", i)
		created := applyToKey(t, m, logpb.Command_OP_PUT, key)
		if at := locate(t, m, key); at != (Position{Known: true, Created: created}) {
			t.Errorf("%s is at %+v", key, at)
		}
		applyToKey(t, m, logpb.Command_OP_DELETE, key)
		if at := locate(t, m, key); at != (Position{Known: true}) {
			t.Errorf("the deleted key %s is at %+v", key, at)
		}
	}
	if reads := m.cfg.Engine.Figures().Reads; reads > 50*holders {
		t.Errorf("%d holders have read %d rows", holders, reads)
	}
}

func TestLongQueueIsReadOnceAndThenForgotten(t *testing.T) {
	m := startedWith(t, engine.Config{Memory: true}, nil)
	const waiters = 2000
	keys := []string{""}
	for i, name := range rand.Perm(waiters) {
		keys = append(keys, fmt.Sprint("q/", name))
		applyToKey(t, m, logpb.Command_OP_PUT, keys[i+1])
		if at := locate(t, m, keys[i+1]); at.Ahead != keys[i] {
			t.Fatalf("waiter %d is at %+v, want behind %q", i, at, keys[i])
		}
	}
	for _, key := range keys[1:] {
		if at := locate(t, m, key); at.Ahead != "" || at.Created == 0 {
			t.Fatalf("the oldest key is at %+v", at)
		}
		applyToKey(t, m, logpb.Command_OP_DELETE, key)
	}
	if reads := m.cfg.Engine.Figures().Reads; reads > 10*waiters {
		t.Errorf("%d waiters have read %d rows", waiters, reads)
	}
	if x := &m.queues; len(x.byPrefix) > 0 || x.bytes != 0 {
		t.Errorf("the index keeps %d queues and %d bytes", len(x.byPrefix), x.bytes)
	}
}

func TestQueueIndexIsLimited(t *testing.T) {
	m := startedWith(t, engine.Config{Memory: true}, nil)
	keyOf := func(queue string, i int) string { return fmt.Sprintf("%s/%0*d", queue, 1024-candidateOverhead-2, i) }
	fill := func(queue string, n int) {
		var puts []*logpb.Command
		for i := range n {
			puts = append(puts, &logpb.Command{Op: logpb.Command_OP_PUT, Key: keyOf(queue, i)})
		}
		applyEach(t, m, puts)
	}
	const fits = maxQueueBytes / 1024
	fill("a", fits)
	fill("b", 10)
	for _, queue := range []string{"a", "b", "a"} {
		if at := locate(t, m, keyOf(queue, 1)); at.Ahead != keyOf(queue, 0) || m.queues.bytes > maxQueueBytes {
			t.Errorf("in queue %s the key is at %+v, and the index has %d bytes", queue, at, m.queues.bytes)
		}
	}
	applyToKey(t, m, logpb.Command_OP_PUT, keyOf("a", fits))
	if at := locate(t, m, keyOf("a", 1)); at.Known || m.queues.bytes != 0 {
		t.Errorf("in too long a queue the key is at %+v, and the index has %d bytes", at, m.queues.bytes)
	}
}

// Readers locate keys in short, long and nested queues while every kind of command changes them.
func TestLocateAgreesWithTheRowsOfItsView(t *testing.T) {
	m := startedWith(t, engine.Config{Memory: true}, nil)
	randomKey := func(random *rand.Rand) string {
		return fmt.Sprint([]string{"q/", "q/3/"}[random.IntN(2)], random.IntN(120))
	}
	var readers sync.WaitGroup
	defer readers.Wait()
	random, imports := rand.New(rand.NewPCG(1, 2)), uint64(0)
	for range 2000 {
		key := randomKey(random)
		c := &logpb.Command{Op: logpb.Command_OP_PUT, Key: key}
		switch n := random.IntN(200); {
		case n < 2:
			c = deletion([]string{"q/3/", "q/1"}[n], PrefixBudget)[0]
		case n < 20:
			imports++
			keys := []*logpb.KeyCopy{{Key: key}}
			if n%2 == 1 {
				keys[0].Values = []*logpb.Sibling{{}}
			}
			c = &logpb.Command{Op: logpb.Command_OP_IMPORT, Import: &logpb.Import{Number: imports, Keys: keys}}
		case n < 50:
			c.Op = logpb.Command_OP_DELETE
		case n < 70:
			steps := []*logpb.Step{{Op: logpb.Command_OP_PUT, Key: key}, {Op: logpb.Command_OP_PUT, Key: key + "x"}}
			c = &logpb.Command{Op: logpb.Command_OP_TRANSACT, Txn: &logpb.Txn{Then: steps}}
		}
		applyEach(t, m, []*logpb.Command{c})
		other := randomKey(random)
		readers.Go(func() { checkPosition(t, m, other) })
		checkPosition(t, m, key)
	}
}

func TestIndexFollowsChangesThatHaveNoEvents(t *testing.T) {
	m := startedWith(t, engine.Config{Memory: true}, nil)
	var puts []*logpb.Command
	for i := range maxEvents + 2 {
		puts = append(puts, &logpb.Command{Op: logpb.Command_OP_PUT, Key: fmt.Sprint("q/a", i)})
	}
	applyEach(t, m, puts)
	applyToKey(t, m, logpb.Command_OP_PUT, "q/b")
	locate(t, m, "q/b")
	applyEach(t, m, deletion("q/a", PrefixBudget))
	checkPosition(t, m, "q/b")
}

func TestQueueGetsTheChangesDuringItsScan(t *testing.T) {
	var x queueIndex
	q := x.beginLoad("q/")
	for _, c := range []candidate{{"q/a", 0}, {"q/c", 3}, {"q/a", 4}} {
		x.apply(c)
	}
	x.finishLoad("q/", q, candidates{{"q/a", 1}, {"q/b", 2}}, true)
	if want := (candidates{{"q/b", 2}, {"q/c", 3}, {"q/a", 4}}); !slices.Equal(q.order, want) {
		t.Errorf("the queue is %v, want %v", q.order, want)
	}
}

// The applier waits for the index, and each delete moves the later keys of its queue.
func TestIndexDropsAQueueInsteadOfMovingTooManyKeys(t *testing.T) {
	var waiters candidates
	for i := range uint64(maxQueueMoves / 64) {
		waiters = append(waiters, candidate{fmt.Sprint("q/", i), i + 1})
	}
	for deletes, kept := range map[int]bool{64: true, 65: false} {
		var x queueIndex
		x.finishLoad("q/", x.beginLoad("q/"), waiters, true)
		change := new(logpb.Change)
		for _, c := range waiters[:deletes] {
			change.Events = append(change.Events, &logpb.ChangeEvent{Key: c.key, Deleted: true})
		}
		x.follow(new(View), &View{Recent: []Change{{1, change}}})
		if (x.bytes > 0) != kept {
			t.Errorf("after %d deletes the index has %d bytes", deletes, x.bytes)
		}
	}
}

func TestKeysAreListedWithoutAllocatingTheirValues(t *testing.T) {
	linktest.Bulk(t) // the race detector empties pools
	m := startedWith(t, engine.Config{Memory: true}, nil)
	const keys, size = 20, 100_000
	for i := range keys {
		applyEach(t, m, []*logpb.Command{{Op: logpb.Command_OP_PUT, Key: fmt.Sprint("q/", i), Value: make([]byte, size)}})
	}
	v := latest(t, m)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	page := pageOf(t, v, store.Query{Limit: store.MaxPage, KeysOnly: true})
	at := locate(t, m, "q/1")
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > keys*size/2 || len(page.Items) != keys || at.Ahead != "q/0" {
		t.Errorf("%d items and the position %+v have allocated %d bytes", len(page.Items), at, n)
	}
}

// checkPosition compares the result of Locate with a scan of its view.
func checkPosition(t *testing.T, m *Machine, key string) {
	v, at, err := m.Locate(t.Context(), key)
	if err != nil {
		t.Error(err)
		return
	}
	defer v.Close()
	prefix := queuePrefix(key)
	page, _, err := v.List(t.Context(), store.Query{Prefix: prefix, Limit: store.MaxPage, KeysOnly: true}, "")
	created, youngest := make(map[string]uint64), uint64(0)
	for _, item := range page.Items {
		if queuePrefix(item.Key) == prefix {
			created[item.Key] = item.Created
		}
	}
	for _, revision := range created {
		if revision < created[key] {
			youngest = max(youngest, revision)
		}
	}
	if err != nil || !at.Known || at.Created != created[key] || created[at.Ahead] != youngest || (at.Ahead == "") != (youngest == 0) {
		t.Errorf("%s is at %+v, want revision %d behind %d; %v", key, at, created[key], youngest, err)
	}
}
