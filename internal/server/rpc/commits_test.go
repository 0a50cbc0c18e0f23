package rpc

import (
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func TestCommitsAreReportedOnce(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a, b := store.GroupID{Keyspace: 1}, store.GroupID{Keyspace: 2}
		var c Commits
		await := func(seen uint64, wait time.Duration, count uint64, want ...store.GroupID) {
			t.Helper()
			began := time.Now()
			if groups, n := c.await(t.Context(), seen); !slices.Equal(groups, want) || n != count || time.Since(began) != wait {
				t.Errorf("after %d commits: %v and %d, in %v", seen, groups, n, time.Since(began))
			}
		}
		await(0, CommitsWait, 0)
		time.AfterFunc(time.Millisecond, func() { c.Note(a) })
		await(0, time.Millisecond, 1, a)
		for range 1000 {
			c.Note(b)
		}
		await(0, 0, 1001, b)
		await(5000, 0, 1001) // the number is from before a restart
	})
}
