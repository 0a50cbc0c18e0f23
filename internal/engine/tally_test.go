package engine

import (
	"math/rand/v2"
	"testing"

	"github.com/dialkv/dialkv/store"
)

// The rows exist before the tally does, as in a data directory of cluster version 1.
func TestTallyCountsWhileRowsChange(t *testing.T) {
	e, err := Open(Config{Memory: true})
	must(err)
	defer closed(t, e)
	s := e.Space(store.GroupID{Keyspace: 7}, 1)
	open := func() *Tally {
		tally, err := s.Tally([]byte("k"), func(_, row []byte) int { return len(row) })
		must(err)
		return tally
	}
	sizes, want := make([]int, 3*tallyStepRows), 0
	rewrite := func(b *Batch, add func(key string, delta int)) {
		for i, was := range sizes {
			sizes[i] = rand.IntN(100)
			want += sizes[i] - was
			b.Set(append([]byte("k"), rowKey(i)...), make([]byte, sizes[i]))
			add(string(rowKey(i)), sizes[i]-was)
		}
	}
	set(t, s, "other", "is not counted")
	b := s.Batch()
	rewrite(b, func(string, int) {})
	commit(t, b)

	tally := open()
	for done := false; !done; {
		b := s.Batch()
		rewrite(b, tally.Add)
		tally.Save(b)
		commit(t, b)
		done, err = tally.Count()
		must(err)
	}

	if got, again := tally.Bytes(), open(); got != uint64(want) || !again.complete || again.Bytes() != got {
		t.Errorf("got %d bytes, and %d when opened again, want %d", got, again.Bytes(), want)
	}
}
