package cp_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// putLongKeys writes 300 keys with the prefix, which have too many bytes for the events of one revision.
func (c *cluster) putLongKeys(prefix string) {
	c.t.Helper()
	for i := range 3 {
		txn := new(store.Txn)
		for n := range 100 {
			txn.Then = append(txn.Then, store.Step{Op: store.Put, Key: fmt.Sprint(prefix, i, "/", n, strings.Repeat("k", 4000))})
		}
		if _, err := c.write(store.Command{Op: store.Transact, Txn: txn}); err != nil {
			c.t.Fatal(err)
		}
	}
}

func TestLargeDeleteEndsOnlyTheWatchesThatOverlapIt(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.putLongKeys("a/b/")
		from := c.put("a/b/last", "1").Revision
		deleted, err := c.write(store.Command{Op: store.DeletePrefix, Prefix: "a/b/"})
		if err != nil || deleted.Deleted != 301 {
			t.Fatalf("got %+v, %v", deleted, err)
		}
		last := c.put("a/c", "2").Revision
		m := c.follower()
		for _, q := range []store.WatchQuery{{All: true}, {Prefix: "a/"}, {Prefix: "a/b/l"}, {Key: "a/b/last"}} {
			q.From = from
			w := m.watch(t, q)
			seen(t, w, from) // what came before the delete is not lost
			if change, err := w.Next(within(t, time.Minute)); !errors.Is(err, store.Compacted) {
				t.Errorf("%+v: got %+v, %v", q, change, err)
			}
		}
		for _, q := range []store.WatchQuery{{Prefix: "a/c", From: from}, {Key: "a/c", From: from}, {All: true, From: deleted.Revision + 1}} {
			if got := seen(t, m.watch(t, q), last); !slices.Equal(got, []string{fmt.Sprint(last, " a/c=2")}) {
				t.Errorf("%+v: got %q", q, got)
			}
		}
		if got := seen(t, m.watch(t, store.WatchQuery{Key: "a/", From: from}), last); got != nil {
			t.Errorf("a key that begins the prefix: got %q", got)
		}
	})
}

func TestLargeDeleteSurvivesAPowerCutOfAllMembers(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.putLongKeys("a/")
		c.put("b", "stays")
		if _, err := c.write(store.Command{Op: store.DeletePrefix, Prefix: "a/"}); err != nil {
			t.Fatal(err)
		}
		disks := make(map[string]*vfs.MemFS)
		for _, name := range c.names {
			disks[name] = c.crash(c.nodes[name])
		}
		for _, name := range c.names {
			c.start(name, disks[name], c.names)
		}
		c.leader()
		for _, m := range c.nodes {
			if page, err := m.replica.Read(within(t, time.Minute), store.Query{Count: true}); err != nil || page.Count != 1 {
				t.Errorf("%s has %d keys, %v", m.name, page.Count, err)
			}
		}
	})
}
