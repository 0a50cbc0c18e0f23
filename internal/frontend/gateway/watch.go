package gateway

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// maxWatches limits the watches that enter at a node.
const maxWatches = 10_000

// Watch streams the changes of a group as this node can reach them. If its replica is lost, it
// continues at another. The first response has no events: it confirms the watch and says after
// which revision it begins. An error is in the last response.
func (s *Service) Watch(r *kvpb.WatchRequest, stream grpc.ServerStreamingServer[kvpb.WatchResponse]) error {
	ctx := stream.Context()
	keyspace := s.client.Keyspace(r.GetKeyspace())
	session, err := s.resume(r)
	if err == nil {
		err = s.watch(keyspace, session, r, stream)
	}
	if ctx.Err() != nil {
		return err // nobody is there to hear it
	}
	return stream.Send(&kvpb.WatchResponse{
		Error: protocol.ToError(store.AsError(err)), Mode: s.mode(ctx, keyspace, err), Shard: r.GetShard(), Token: tokenOf(session),
	})
}

// watch sends changes until receiving or sending fails.
func (s *Service) watch(k *client.Keyspace, session *client.Session, r *kvpb.WatchRequest, stream grpc.ServerStreamingServer[kvpb.WatchResponse]) error {
	if s.watches.Add(1) > maxWatches {
		s.watches.Add(-1)
		return &store.Error{
			Code: store.Overloaded, Op: "watch", RetryAfter: time.Second,
			Msg: fmt.Sprintf("%d watches are open through this node, which is the limit", maxWatches), Try: "another node, or fewer watches of larger ranges",
		}
	}
	defer s.watches.Add(-1)
	ctx, q := forUser(stream.Context(), r), protocol.FromWatch(r)
	opts := append(ofRange(session, q.Key == "", r.GetShard()), client.Progress())
	if r.Since != nil {
		opts = append(opts, client.Since(r.GetSince()))
	}
	w, err := k.Watch(protocol.WithKeyspaceID(ctx, k.Name(), r.GetKeyspaceId()), q, opts...)
	if err != nil {
		return err
	}
	defer w.Close()
	mode := s.mode(ctx, k, nil)
	// The caller gets no progress notices while a large change is on its way to this node.
	waiting := protocol.Reporting(ctx)
	for {
		response, err := next(waiting, w)
		if err != nil {
			return err
		}
		response.Mode, response.Token = mode, tokenOf(session)
		if err := protocol.CheckSize(response); err != nil {
			return err
		}
		if err := stream.Send(response); err != nil {
			return err
		}
	}
}

func next(ctx context.Context, w *client.Watch) (*kvpb.WatchResponse, error) {
	c, err := w.Next(ctx)
	if err != nil {
		return nil, err
	}
	response := protocol.ToChange(contract.Change{Revision: c.Revision, Events: c.Events})
	response.KeyspaceId, response.Shard, response.Since = c.Group.Keyspace, c.Group.Shard, c.Resume
	return response, nil
}
