package raftlog

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store"
)

// The log says what was written to it last, also of entries that are read from memory: tails
// are cut and written anew, by entries that are kept there and by larger ones, and heads go.
func TestLogReadsWhatWasWrittenLast(t *testing.T) {
	e, err := engine.Open(engine.Config{Memory: true})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	log, _, err := OpenEngine(e, store.GroupID{Keyspace: 1})
	if err != nil {
		t.Fatal(err)
	}
	must := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	draw := rand.New(rand.NewPCG(1, 2))
	written, first, next := map[uint64][]byte{}, uint64(1), uint64(1)
	for term := uint64(1); term < 300; term++ {
		if from := next - min(next-first, uint64(draw.IntN(20))); from < next { // another leader
			must(t, log.DeleteRange(from, next-1))
			next = from
		}
		var entries []*raft.Log
		for range 1 + draw.IntN(20) {
			size := draw.IntN(100)
			if draw.IntN(10) == 0 {
				size += smallEntry
			}
			entry := &raft.Log{Index: next, Term: term, Data: bytes.Repeat([]byte{byte(term)}, size)}
			entries, written[next] = append(entries, entry), entry.Data
			next++
		}
		must(t, log.StoreLogs(entries))
		if next-first > 100 {
			must(t, log.DeleteRange(first, next-50))
			first = next - 49
		}
		for i := first - min(first-1, 5); i < next; i++ {
			var got raft.Log
			switch err := log.GetLog(i, &got); {
			case i < first && err != raft.ErrLogNotFound:
				t.Fatalf("entry %d was cut off, and is read with %v", i, err)
			case i >= first && (err != nil || got.Index != i || !bytes.Equal(got.Data, written[i])):
				t.Fatalf("entry %d of term %d: %v, index %d, %d bytes of %d", i, got.Term, err, got.Index, len(got.Data), len(written[i]))
			}
		}
	}
}

func TestLargeEntriesAreKeptUntilTheNextCollection(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	var kept recentEntries
	kept.keep([]*raft.Log{{Index: 1, Data: make([]byte, smallEntry)}, {Index: 2, Data: make([]byte, smallEntry+1)}})
	var got raft.Log
	if !kept.get(1, &got) || !kept.get(2, &got) || len(got.Data) != smallEntry+1 {
		t.Errorf("they are not kept, or not whole: %d bytes", len(got.Data))
	}
	got = raft.Log{}
	runtime.GC()
	if !kept.get(1, &got) || kept.get(2, &got) {
		t.Error("after a collection the small one is gone, or the large one is not")
	}
}

func TestReadersAtDifferentPlacesKeepTheirRuns(t *testing.T) {
	e, err := engine.Open(engine.Config{Memory: true})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	log, _, err := OpenEngine(e, store.GroupID{Keyspace: 1})
	if err != nil {
		t.Fatal(err)
	}
	const distance = 3 * maxReadAhead
	var entries []*raft.Log
	for i := range uint64(maxRuns * distance) {
		entries = append(entries, &raft.Log{Index: i + 1, Term: 1})
	}
	if err := log.StoreLogs(entries); err != nil {
		t.Fatal(err)
	}
	var ahead readAhead
	fills := 0
	for step := range uint64(distance) {
		for reader := range uint64(maxRuns) {
			var got raft.Log
			index := 1 + reader*distance + step
			if !ahead.get(index, &got) {
				fills++
				err = ahead.fill(log.(*engineLog).log, index, &got)
			}
			if err != nil || got.Index != index {
				t.Fatalf("entry %d is read as %d: %v", index, got.Index, err)
			}
		}
	}
	if want := len(entries) / maxReadAhead; fills != want {
		t.Errorf("the store was read %d times, want %d", fills, want)
	}
}
