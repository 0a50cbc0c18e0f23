package migration

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

const (
	// firstAttempt is how long a request may be neither in transit nor at its node. It doubles after each timeout.
	firstAttempt                 = 2 * time.Second
	minRetryPause, maxRetryPause = 5 * time.Millisecond, 200 * time.Millisecond
	// recentProgress is how long a replica counts as advancing after its last progress.
	recentProgress = 2 * time.Second
)

// withPatience returns a context that ends when none of its calls has advanced or succeeded for limit.
func withPatience(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	soft := deadline.Soft(ctx, limit)
	return soft, soft.End
}

// call sends an idempotent request to the nodes in turn, beginning with first, until one serves it. It returns that
// node. If ctx ends before, the error is Unavailable.
func call[Request, Response any](ctx context.Context, s *Service, nodes []string, first string,
	method func(kvpb.MigrationClient, context.Context, Request, ...grpc.CallOption) (Response, error), r Request,
) (response Response, node string, err error) {
	i, limit := max(slices.Index(nodes, first), 0), firstAttempt
	attempt := func() error {
		client, err := s.cfg.Dial(node)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithCancel(deadline.Unbounded{Context: ctx})
		defer cancel()
		alive := new(stall.Progress)
		defer alive.AfterFunc(limit, cancel).Stop()
		go s.follow(ctx, client, node, groupOf(r), alive)
		if response, err = method(client, ctx, r); err != nil && ctx.Err() != nil {
			limit *= 2
			return &store.Error{Code: store.Unavailable, Msg: node + " has made no progress"}
		}
		return protocol.FromStatus(err)
	}
	for pause := minRetryPause; ; pause = min(2*pause, maxRetryPause) {
		node = nodes[i]
		switch e := store.AsError(attempt()); {
		case e == nil:
			deadline.Renew(ctx)
			return response, node, nil
		case !e.Retryable():
			return response, node, e
		case sleep.For(ctx, pause) != nil:
			return response, node, &store.Error{Code: store.Unavailable, Node: node, Msg: "a step timed out: " + e.Error(), Try: "kvctl cluster status"}
		case slices.Contains(nodes, e.Leader):
			i = slices.Index(nodes, e.Leader)
		default:
			i = (i + 1) % len(nodes)
		}
	}
}

// follow observes an attempt until ctx ends. While the node serves the request, its replica decides whether the step
// advances. Otherwise the request or its response is in transit, and the connection decides. follow renews the
// deadlines of a step that advances, and notes in alive that sending the request again would not help.
func (s *Service) follow(ctx context.Context, client kvpb.MigrationClient, node string, group store.GroupID, alive *stall.Progress) {
	var asked <-chan singleflight.Result
	for began := time.Now(); sleep.For(ctx, 2*deadline.Poll) == nil; {
		if asked == nil {
			asked = s.asking.DoChan(node, func() (any, error) { return client.Steps(ctx, new(kvpb.StepsRequest)) })
		}
		var advancing, served bool
		select {
		case result := <-asked:
			advancing, served = result.Val.(*kvpb.StepsResponse).GetAdvancing()[group.String()]
			asked = nil
		case <-time.After(2 * deadline.Poll):
		case <-ctx.Done():
			return
		}
		if !served {
			advancing = s.cfg.Transfers(node).Delays(began)
		}
		if advancing {
			deadline.Renew(ctx)
		}
		if advancing || served {
			alive.Note()
		}
	}
}

// groupOf returns the group of a request, if it has one.
func groupOf(request any) store.GroupID {
	r, ok := request.(interface {
		GetKeyspaceId() uint64
		GetShard() uint32
	})
	if !ok {
		return store.GroupID{}
	}
	return store.GroupID{Keyspace: r.GetKeyspaceId(), Shard: r.GetShard()}
}

// serve lists a request in Steps until done is called.
func (s *Service) serve(request any) (done func()) {
	s.serving.Store(request, time.Now())
	return func() { s.serving.Delete(request) }
}

// Steps reports whether the requests that this node is serving advance.
func (s *Service) Steps(context.Context, *kvpb.StepsRequest) (*kvpb.StepsResponse, error) {
	advancing := make(map[string]bool)
	for request, began := range s.serving.Range {
		id := groupOf(request)
		r, open := s.cfg.Replicas.Find(id)
		advancing[id.String()] = open && r.Progress().Advancing(began.(time.Time), recentProgress)
	}
	return &kvpb.StepsResponse{Advancing: advancing}, nil
}
