package rpc

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/feed"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// largeCursor is a feed.Cursor in a log with one large change.
type largeCursor struct {
	feed.Cursor
	index uint64
	allow func(size int) bool
	reads *atomic.Int64
}

func (c *largeCursor) Limit(allow func(int) bool) { c.allow = allow }
func (c *largeCursor) Index() uint64              { return c.index }
func (c *largeCursor) Position() feed.Position    { return feed.Position{Index: c.index} }
func (c *largeCursor) Progress() (contract.Change, error) {
	return contract.Change{Revision: c.index}, nil
}

func (c *largeCursor) Read(feed.Filter, uint64) ([]contract.Change, <-chan struct{}, error) {
	if c.index > 0 {
		return nil, nil, nil
	}
	if c.allow != nil && !c.allow(len(largeValue)) {
		return nil, feed.More, nil
	}
	c.index++
	c.reads.Add(1)
	return []contract.Change{{Revision: 1, Events: []store.Event{{Key: "k", Value: largeValue}}}}, nil, nil
}

// awaitChange opens a call of Watch or Feed, and returns nil when it has received a change.
func awaitChange(ctx context.Context, kv kvpb.KVClient, shared bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	all := &kvpb.WatchRequest{Keyspace: "ks", Shard: 1, All: true}
	if !shared {
		stream, err := kv.Watch(ctx, all)
		for err == nil {
			var r *kvpb.WatchResponse
			r, err = stream.Recv()
			if len(r.GetEvents()) > 0 {
				return nil
			}
			err = errorOf(err, r.GetError())
		}
		return err
	}
	stream, err := kv.Feed(ctx)
	if err == nil {
		err = stream.Send(&kvpb.FeedRequest{Request: &kvpb.FeedRequest_Open{Open: &kvpb.FeedOpen{Position: all, Watches: []*kvpb.FeedWatch{{}}}}})
	}
	for err == nil {
		var r *kvpb.FeedResponse
		r, err = stream.Recv()
		if len(r.GetChanges()) > 0 && len(r.GetChanges()[0].GetEvents()) > 0 {
			return nil
		}
		err = errorOf(err, r.GetError())
	}
	return err
}

func TestWatchesReadALargeChangeOnlyWithMemory(t *testing.T) {
	const watches = 10
	for _, c := range []struct {
		full  time.Duration // for which the budget has no room
		reads int64
		want  error
	}{{time.Second, watches, nil}, {10 * time.Second, 0, store.Overloaded}} {
		onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
			var reads atomic.Int64
			hub := feed.NewHub(func() (feed.Cursor, error) { return &largeCursor{index: 1}, nil }, func(err error) error { return err })
			p.watch = func(_ context.Context, q store.WatchQuery) (contract.Changes, error) {
				return hub.Watch(&largeCursor{reads: &reads}, q), nil
			}
			other := p.memory.Open(func() bool { return false })
			other.Add(poolBytes + mib) // including the overdraft
			results := make(chan error, watches)
			for i := range watches {
				kv := p.connect(nil)
				go func() { results <- awaitChange(t.Context(), kv, i%2 == 0) }()
			}
			time.Sleep(c.full)
			other.Close()
			for range watches {
				if err := <-results; !errors.Is(err, c.want) {
					t.Errorf("after %v without memory: got %v, want %v", c.full, err, c.want)
				}
			}
			if got := reads.Load(); got != c.reads {
				t.Errorf("after %v without memory: the change was read %d times, want %d", c.full, got, c.reads)
			}
		})
	}
}
