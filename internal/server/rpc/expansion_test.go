package rpc

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// writeBothWays returns the errors of a write as a unary call and on a stream.
func writeBothWays(t *testing.T, kv kvpb.KVClient, r *kvpb.WriteRequest) []error {
	response, err := kv.Write(t.Context(), r)
	s := many(t, kv)
	s.send(&kvpb.ManyRequest{Id: 1, Call: &kvpb.ManyRequest_Write{Write: r}})
	return []error{errorOf(err, response.GetError()), errorOf(nil, s.answer(1).GetWrite().GetError())}
}

func txnRequest(op kvpb.Op, steps int) *kvpb.WriteRequest {
	step := &kvpb.Step{Op: op, Key: keyOf(newFake(), 1)}
	return &kvpb.WriteRequest{Keyspace: "ks", Shard: 1, Op: kvpb.Op_OP_TRANSACT, Txn: &kvpb.Txn{Then: slices.Repeat([]*kvpb.Step{step}, steps)}}
}

func TestLongListsAreRejectedAtEveryKindOfCall(t *testing.T) {
	onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
		kv := p.connect(nil)
		if err := errors.Join(writeBothWays(t, kv, txnRequest(kvpb.Op_OP_GET, protocol.MaxElements-1))...); err != nil {
			t.Errorf("a request at the limit did not reach the replica: %v", err)
		}
		feed, err := kv.Feed(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		watches := slices.Repeat([]*kvpb.FeedWatch{{}}, protocol.MaxElements)
		if err := feed.Send(&kvpb.FeedRequest{Request: &kvpb.FeedRequest_Open{Open: &kvpb.FeedOpen{Watches: watches}}}); err != nil {
			t.Fatal(err)
		}
		_, err = feed.Recv()
		for _, err := range append(writeBothWays(t, kv, txnRequest(kvpb.Op_OP_GET, protocol.MaxElements)), protocol.FromStatus(err)) {
			if !errors.Is(err, store.TooLarge) {
				t.Errorf("got %v, want TooLarge", err)
			}
		}
	})
}

func TestDroppedResponseIsUnknownOnlyAfterAWrite(t *testing.T) {
	onPooled(t, Limits{}, func(t *testing.T, p *pooled) {
		p.write = func(context.Context, store.Command) (store.Result, error) {
			return store.Result{Steps: slices.Repeat([]store.StepResult{{Value: largeValue}}, 4)}, nil
		}
		other := p.memory.Open(func() bool { return false })
		other.Add(poolBytes)
		defer other.Release(poolBytes)
		for op, want := range map[kvpb.Op]store.Code{kvpb.Op_OP_GET: store.Overloaded, kvpb.Op_OP_DELETE: store.Unknown} {
			for _, err := range writeBothWays(t, p.connect(nil), txnRequest(op, 4)) {
				if !errors.Is(err, want) {
					t.Errorf("steps of %v: got %v, want %s", op, err, want)
				}
			}
		}
	})
}

func TestStepsCountAsMemoryOfLargeWrites(t *testing.T) {
	onPooled(t, Limits{WriteBytes: 100 * stepMemory}, func(t *testing.T, p *pooled) {
		for steps, want := range map[int]error{90: nil, 110: store.NoMemory} {
			for _, err := range writeBothWays(t, p.connect(nil), txnRequest(kvpb.Op_OP_GET, steps)) {
				if !errors.Is(err, want) {
					t.Errorf("%d steps: got %v, want %v", steps, err, want)
				}
			}
		}
	})
}
