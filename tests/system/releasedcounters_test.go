//go:build unix

package system

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// A release writes a counter and a set in several starts of its nodes. Both keep their values through a rolling
// upgrade under load, in which one node is downgraded once. After the upgrade, the sums of all starts are folded.
func TestReleasedCountersAndSetsKeepTheirValues(t *testing.T) {
	withEachRelease(t, upgradeCountersAndSets)
}

func upgradeCountersAndSets(t *testing.T, released string) {
	home, now := t.TempDir(), kvctl(t)
	t.Cleanup(func() { stopClusters(t, home) })
	run := func(program string, args ...string) {
		t.Helper()
		output(t, home, program, append(args, "--timeout", "3m")...)
	}
	run(released, "cluster", "start", "-n", "3", "--name", "u", "--dir", filepath.Join(home, "data"))
	run(released, "keyspace", "create", "likes", "--mode", "ap", "--conflict", "counter", "--w", "all")
	run(released, "keyspace", "create", "tags", "--mode", "ap", "--conflict", "set", "--w", "all")
	run(released, "incr", "likes/k", "1000000000")
	run(released, "delete", "likes/k")
	run(released, "set", "add", "tags/k", "removed")
	run(released, "set", "remove", "tags/k", "removed")

	p := openCluster(t, home, "u")
	c, want := connect(t, p), new(tally)
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer func() { stop(); load.Wait() }()
	load.Go(func() {
		for n := 0; sleep.For(ctx, 20*time.Millisecond) == nil; n++ {
			want.write(t.Context(), c, strconv.Itoa(n%500))
		}
	})
	steps := []struct{ program, node string }{
		{released, "n1"}, {released, "n2"}, {released, "n1"}, {now, "n1"}, {now, "n2"}, {now, "n3"}, {released, "n1"}, {now, "n1"},
	}
	const delta = 1_000_000 // more than all increments with an unknown outcome
	var members []string
	for i, step := range steps {
		run(step.program, "node", "restart", step.node)
		members = append(members, fmt.Sprint("start-", i))
		run(released, "incr", "likes/k", strconv.Itoa(delta), "--at", step.node)
		run(released, "set", "add", "tags/k", members[i], "--at", step.node)
	}
	foldsAlready := isSince(released, sixthRelease) // Its clusters have version 5 or higher.
	if n := sumsOf(t, c); n < len(steps) && !foldsAlready {
		t.Errorf("the counter has %d sums after %d starts, although the upgrade is not finished", n, len(steps))
	}
	run(now, "cluster", "upgrade", "--yes")
	folding, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	for sumsOf(t, c) > len(p.Nodes())+1 {
		if sleep.For(folding, 100*time.Millisecond) != nil {
			t.Fatalf("the counter still has %d sums", sumsOf(t, c))
		}
	}
	stop()
	load.Wait()
	t.Logf("the load has made %d increments, and %d with an unknown outcome", want.sum, want.unknown)
	want.sum, want.members = want.sum+delta*len(steps), append(want.members, members...)
	for _, node := range p.Nodes() {
		at, err := p.Client(t.Context(), node)
		if err != nil {
			t.Fatal(err)
		}
		want.check(t, at, node)
		_ = at.Close() // it has written nothing
	}
}

// tally records the writes to the counter likes/k and the set tags/k.
type tally struct {
	sum, unknown int // of the acknowledged increments, and of the failed ones
	members      []string
}

func (w *tally) write(ctx context.Context, c *client.Client, member string) {
	if _, _, err := c.Keyspace("likes").Increment(ctx, "k", 1, client.WithW(store.WMajority)); err == nil {
		w.sum++
	} else {
		w.unknown++
	}
	if _, err := c.Keyspace("tags").Add(ctx, "k", member, client.WithW(store.WMajority)); err == nil {
		w.members = append(w.members, member)
	}
}

func (w *tally) check(t *testing.T, c *client.Client, node string) {
	t.Helper()
	read := func(keyspace string) client.Item {
		item, err := c.Keyspace(keyspace).Get(t.Context(), "k", client.At(store.Quorum), client.WithTimeout(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		return item
	}
	if got, err := strconv.Atoi(string(read("likes").Value)); err != nil || got < w.sum || got > w.sum+w.unknown {
		t.Errorf("the counter is %d at %s (%v), want %d to %d", got, node, err, w.sum, w.sum+w.unknown)
	}
	has := make(map[string]bool)
	for _, member := range read("tags").Values {
		has[string(member)] = true
	}
	if missing := slices.DeleteFunc(slices.Clone(w.members), func(m string) bool { return has[m] }); len(missing) > 0 || has["removed"] {
		t.Errorf("the set at %s lacks %q; has the removed member: %v", node, missing, has["removed"])
	}
}

// sumsOf returns the number of siblings of the counter likes/k.
func sumsOf(t *testing.T, c *client.Client) int {
	t.Helper()
	page, err := c.Keyspace("likes").Read(t.Context(), store.Query{Key: "k", Siblings: true}, client.WithTimeout(time.Minute))
	if err != nil || len(page.Items) != 1 {
		t.Fatalf("the counter is read as %v, %v", page.Items, err)
	}
	return len(page.Items[0].Siblings)
}
