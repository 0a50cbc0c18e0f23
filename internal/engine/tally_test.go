package engine

import (
	"math/rand/v2"
	"testing"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/store"
)

func TestTallyCountsWhileRowsChange(t *testing.T) {
	for version, stored := range map[clusterversion.Version]bool{clusterversion.StoredSizes.Since() - 1: false, clusterversion.Newest: true} {
		e, err := Open(Config{Memory: true, Version: clusterversion.NewLocal(version)})
		must(err)
		s := e.Space(store.GroupID{Keyspace: 7}, 1)
		open := func() *Tally {
			tally, err := s.Tally([]byte("k"), func(_, row []byte) int { return len(row) })
			must(err)
			return tally
		}
		tally, sizes, want := open(), make([]int, 3*tallyStepRows), 0
		set(t, s, "other", "is not counted")
		for done := false; !done; {
			b := s.Batch()
			for i, was := range sizes {
				sizes[i] = rand.IntN(100)
				want += sizes[i] - was
				b.Set(append([]byte("k"), rowKey(i)...), make([]byte, sizes[i]))
				tally.Add(string(rowKey(i)), sizes[i]-was)
			}
			tally.Save(b)
			commit(t, b)
			done, err = tally.Count()
			must(err)
		}
		if got, again := tally.Bytes(), open(); got != uint64(want) || again.complete != stored || stored && again.Bytes() != got {
			t.Errorf("version %d: got %d bytes, and %d when opened again, want %d", version, got, again.Bytes(), want)
		}
		closed(t, e)
	}
}
