package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Replicas is a cluster whose nodes can dump their data. No fault may cut the connections to their
// admin API.
type Replicas interface {
	Admin(name string) (kvpb.AdminClient, error)
}

// Parameters of the comparison of replicas. They must be equal in two consecutive rounds, so that
// data in transit during the first has arrived by the second.
const (
	dumpPause   = 100 * time.Millisecond
	dumpTimeout = 5 * time.Second // per page
	equalRounds = 2
	// sequentialDumps limits the replicas that are read one after the other, and so the time of a round.
	sequentialDumps = 64
)

// replicaItems is the content of one replica, as its node dumped it.
type replicaItems struct {
	node     string
	keyspace *shard.Keyspace
	shard    uint32
	items    []*kvpb.Item
	last     *kvpb.DumpResponse
	since    int64 // sequence number of the history before the dump
}

// Dump reads every replica of the keyspaces from the node that holds it. It repeats this until all
// replicas of each group are equal, and records the last round. took is the time until that round
// began. Replicas that still differ after limit are recorded as they are, for the checkers to
// judge, and equal is false. Dump returns an error if a replica could not be read completely.
func Dump(ctx context.Context, cluster Replicas, keyspaces []shard.Keyspace, limit time.Duration, rec *history.Recorder) (took time.Duration, equal bool, err error) {
	began := time.Now()
	var round []replicaItems
	for rounds := 0; rounds < equalRounds; {
		took = time.Since(began)
		round, err = dumpAll(ctx, cluster, keyspaces, rec.Seq())
		equal = err == nil && allEqual(round)
		if rounds++; !equal {
			rounds = 0
		}
		if time.Since(began) > limit || rounds == equalRounds {
			break
		}
		if err := sleep.For(ctx, dumpPause); err != nil {
			return took, false, err
		}
	}
	if err != nil {
		return took, false, err
	}
	for _, c := range round {
		c.record(rec)
	}
	return took, equal, rec.Err()
}

// Empty returns an AlreadyExists error if a replica of the keyspaces holds data.
func Empty(ctx context.Context, cluster Replicas, keyspaces []shard.Keyspace) error {
	round, err := dumpAll(ctx, cluster, keyspaces, 0)
	for _, c := range round {
		if len(c.items) > 0 {
			err = errors.Join(err, &store.Error{
				Code: store.AlreadyExists, Op: "workload", Keyspace: c.keyspace.Name, Node: c.node,
				Msg: fmt.Sprintf("the keyspace is not empty before the run: it holds the key %q", c.items[0].GetKey()),
			})
		}
	}
	return err
}

func dumpAll(ctx context.Context, cluster Replicas, keyspaces []shard.Keyspace, since int64) ([]replicaItems, error) {
	var round []replicaItems
	for i := range keyspaces {
		k := &keyspaces[i]
		for s := range k.Groups {
			for _, node := range k.Members(s) {
				round = append(round, replicaItems{node: node, keyspace: k, shard: s, since: since})
			}
		}
	}
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(1 + len(round)/sequentialDumps)
	for i := range round {
		c := &round[i]
		reads.Go(func() error {
			if err := c.read(ctx, cluster); err != nil {
				return fmt.Errorf("workload: dump %s from %s: %w", c.keyspace.Name, c.node, err)
			}
			return nil
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	return round, nil
}

// read dumps the replica page by page.
func (c *replicaItems) read(ctx context.Context, cluster Replicas) error {
	for from := ""; c.last == nil || from != ""; from = c.last.GetNext() {
		request := &kvpb.DumpRequest{KeyspaceId: c.keyspace.ID, Shard: c.shard, From: from}
		page, err := clusterstate.Call(ctx, cluster, c.node, dumpTimeout, kvpb.AdminClient.Dump, request)
		if err != nil {
			return err
		}
		c.last = page
		for _, item := range page.GetItems() {
			item.RemainingNs = nil // on ap it depends on when the replica was read, and on its clock
			c.items = append(c.items, item)
		}
	}
	return nil
}

// allEqual reports whether all replicas of each group hold the same items. The replicas in round
// are ordered by group.
func allEqual(round []replicaItems) bool {
	for i := 1; i < len(round); i++ {
		a, b := &round[i-1], &round[i]
		if a.keyspace == b.keyspace && a.shard == b.shard && !slices.EqualFunc(a.items, b.items, sameItem) {
			return false
		}
	}
	return true
}

func sameItem(a, b *kvpb.Item) bool { return proto.Equal(a, b) }

// record writes the replica to the history.
func (c *replicaItems) record(rec *history.Recorder) {
	d := history.Dump{Node: c.node, Keyspace: c.keyspace.Name, Group: strconv.FormatUint(uint64(c.shard), 10)}
	cp := c.keyspace.Mode == store.CP
	for _, item := range c.items {
		row := d
		row.Key = item.GetKey()
		row.SetServed(item.GetValues(), item.GetFields())
		if cp {
			row.Revision = &item.Revision
		}
		for _, s := range item.GetSiblings() {
			row.Siblings = append(row.Siblings, history.Sibling{
				Dot: s.GetDot(), Stamp: strconv.FormatUint(s.GetStamp(), 10), Field: s.GetField(), Value: string(s.GetValue()),
			})
		}
		rec.Dump(row)
	}
	d.Vector, d.Since = c.last.GetVector(), c.since
	if cp {
		d.Revision = &c.last.Revision
	}
	rec.DumpEnd(d)
}
