package localcluster_test

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// largeKey is a cluster whose keyspace "docs" has a key "k" that exceeds the limits of a write and the
// size of an ordinary message.
type largeKey struct {
	*localcluster.Memory
	t      *testing.T
	values [][]byte // of the key, sorted
	last   []byte   // the context of the put of the last value
}

// withLargeKey cuts all nodes off from each other, lets each fill the key up to the limit of the policy, and
// heals the cuts.
func withLargeKey(t *testing.T, nodes int, policy store.Policy) *largeKey {
	storage := node.Storage{CausalLog: 1 << 20, MemTable: 32 << 20}
	c := &largeKey{t: t, Memory: memoryOf(t, localcluster.MemoryConfig{Nodes: nodes, Storage: storage})}
	create(t, c, &kvpb.CreateKeyspaceRequest{Name: "docs", Mode: "ap", Conflict: policy.String(), Replicas: uint32(nodes)})
	time.Sleep(2 * time.Second)
	partition(t, c, strings.Join(c.Nodes(), "|"))
	for _, name := range c.Nodes() {
		c.fill(name, policy)
	}
	heal(t, c)
	time.Sleep(30 * time.Second)
	return c
}

// fill adds values at a node until it refuses one.
func (c *largeKey) fill(name string, policy store.Policy) {
	docs, fits, refusal := c.client(name).Keyspace("docs"), 5, store.TooManySiblings
	if policy == store.Map {
		fits, refusal = 1, store.TooLarge
	}
	for i := range fits + 1 {
		value := bytes.Repeat([]byte{byte(len(c.values))}, store.MaxValue-10)
		put := store.Command{Op: store.Put, Key: "k", Value: value, Blind: true, W: store.WLocal}
		if policy == store.Map {
			put.Blind, put.Field = false, name+strings.Repeat("+", i)
		}
		result, err := docs.Write(within(c.t, 10*time.Second), put)
		if i < fits {
			c.check(err)
			c.values, c.last = append(c.values, value), result.Context
		} else if !errors.Is(err, refusal) {
			c.t.Fatalf("a put beyond the limit returns %v, want %s", err, refusal)
		}
	}
}

func (c *largeKey) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *largeKey) client(at string) *client.Client {
	cl, err := c.Client(c.t.Context(), at)
	c.check(err)
	c.t.Cleanup(func() { c.check(cl.Close()) })
	return cl
}

// expect checks that the values are all those of the key.
func (c *largeKey) expect(what string, values [][]byte) {
	c.t.Helper()
	if !slices.EqualFunc(slices.SortedFunc(slices.Values(values), bytes.Compare), c.values, bytes.Equal) {
		c.t.Errorf("%s has %d values, which are not the %d that were written", what, len(values), len(c.values))
	}
}

// expectAt checks that the replica of a node has all values.
func (c *largeKey) expectAt(name string) {
	c.t.Helper()
	items, err := c.Peek(name, "docs", "k")
	if len(items) != 1 {
		c.t.Fatalf("%s lacks the key: %v", name, err)
	}
	c.expect(name, items[0].Values)
}

// expectReads checks gets and a scan, with and without the dots of siblings.
func (c *largeKey) expectReads(docs *client.Keyspace) {
	c.t.Helper()
	for what, q := range map[string]store.Query{
		"a get": {Key: "k"}, "a quorum read": {Key: "k", Level: store.Quorum}, "a scan": {Limit: 10, Siblings: true},
	} {
		page, err := docs.Read(within(c.t, 10*time.Second), q)
		if len(page.Items) != 1 {
			c.t.Fatalf("%s has %d items: %v", what, len(page.Items), err)
		}
		c.expect(what, page.Items[0].Values)
	}
}

func TestLargeKeyIsReadWatchedAndReplaced(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := withLargeKey(t, 2, store.Siblings)
		ctx := within(t, time.Minute)
		docs, front := c.client("").Keyspace("docs"), c.client("n2").Keyspace("docs")
		c.expectReads(docs)
		c.expectReads(front)

		var watches []*client.Watch
		for _, k := range []*client.Keyspace{docs, docs, front} { // the first two share a stream
			w, err := k.Watch(ctx, store.WatchQuery{Key: "k"})
			c.check(err)
			defer w.Close()
			watches = append(watches, w)
		}
		_, err := docs.Delete(ctx, "k", client.WithContext(c.last))
		c.check(err)
		c.values = c.values[:len(c.values)-1]
		for _, w := range watches {
			change, err := w.Next(ctx)
			c.check(err)
			c.expect("a change", change.Events[0].Values)
		}

		_, err = docs.Update(ctx, "k", func(old client.Item) ([]byte, error) {
			c.expect("an update", old.Values)
			return []byte("merged"), nil
		})
		c.check(err)
		c.values = [][]byte{[]byte("merged")}
		for _, w := range watches {
			change, err := w.Next(ctx)
			c.check(err)
			c.expect("the next change", change.Events[0].Values)
		}
	})
}

// In one frame the key would take longer than a replica waits for its peer.
func TestLargeKeyReachesANewReplicaOverASlowLink(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := withLargeKey(t, 2, store.Siblings)
		name, err := c.Add(within(t, time.Minute), "n3")
		c.check(err)
		c.check(c.SetFaults(t.Context(), []link.Rule{{From: link.Any, To: name, Bandwidth: 2 << 20}}))
		c.check(c.client("").AlterKeyspace(within(t, time.Minute), "docs", 3))
		c.expectAt(name)
	})
}

func TestLargeKeyIsSavedAndRestored(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := withLargeKey(t, 2, store.Siblings)
		cl, ctx := c.client(""), within(t, time.Minute)
		var saved bytes.Buffer
		_, err := cl.SaveBackup(ctx, &saved, client.BackupConfig{})
		c.check(err)
		c.check(cl.DeleteKeyspace(ctx, "docs"))
		_, err = cl.RestoreBackup(ctx, bytes.NewReader(saved.Bytes()), client.RestoreConfig{})
		c.check(err)
		for _, name := range c.Nodes() {
			c.expectAt(name)
		}
	})
}

func TestFullMapsOfAllSidesAreReplicatedAndRead(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := withLargeKey(t, 6, store.Map)
		for _, name := range c.Nodes() {
			c.expectAt(name)
		}
		c.expectReads(c.client("").Keyspace("docs"))
	})
}
