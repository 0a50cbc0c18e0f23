package rpc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/feed"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// joinWait is how long a watch that joins a feed waits for the replica to catch up. Later requests wait with it.
const joinWait = 500 * time.Millisecond

type feedStream = grpc.BidiStreamingServer[kvpb.FeedRequest, kvpb.FeedResponse]

// Feed serves the watches that one client has of one group: see the API for the protocol.
func (s *kv) Feed(stream feedStream) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	f := &feedServer{kv: s, stream: stream, open: first.GetOpen().GetPosition()}
	err = f.serve(stream.Context(), first.GetOpen().GetWatches())
	if stream.Context().Err() != nil {
		return err // the client is gone
	}
	var partial partialError
	return stream.Send(&kvpb.FeedResponse{
		Error: f.at.explain("watch", f.open.GetKeyspace(), err), Disband: errors.As(err, &partial),
	})
}

// partialError ends a feed for a reason that may concern only some of its watches.
type partialError struct{ error }

func (e partialError) Unwrap() error { return e.error }

// feedServer serves one stream. The handler reads the changes and sends them. A second goroutine receives the
// requests, and uses only the fields that do not change.
type feedServer struct {
	kv     *kv
	stream feedStream
	open   *kvpb.WatchRequest
	at     place

	feed    *feed.Feed
	counted int64       // watches of the feed in Traffic.Watches
	checked *auth.Table // by which the user may read all ranges of the feed
}

// feedRequest is a request that the receiving goroutine has prepared.
type feedRequest struct {
	id    uint64
	leave bool
	watch *feed.Watch // that joins; nil if it is refused
	err   error       // ends the feed
}

// serve sends changes until an error.
func (f *feedServer) serve(ctx context.Context, watches []*kvpb.FeedWatch) error {
	if err := f.begin(ctx); err != nil {
		return err
	}
	defer func() { f.kv.countWatches(ctx, -f.counted) }()
	defer f.feed.Close()
	for _, w := range watches {
		q := store.WatchQuery{Key: w.GetKey(), Prefix: w.GetPrefix(), All: w.GetKey() == "" && w.GetPrefix() == ""}
		if err := contract.CheckWatch(q); err != nil {
			return err
		}
		f.feed.Add(w.GetId(), keyindex.RangeOf(q))
		if !f.count() {
			return tooManyWatches()
		}
	}
	if err := f.sendProgress(ctx); err != nil {
		return err
	}
	requests := make(chan feedRequest)
	go f.receive(ctx, requests)
	return f.run(ctx, requests)
}

// begin opens the feed at the position of the first request.
func (f *feedServer) begin(ctx context.Context) (err error) {
	if !f.open.GetAll() {
		return &store.Error{Code: store.Invalid, Msg: "a feed begins with the position of a watch of all keys"}
	}
	if err := f.kv.find(ctx, &f.at, f.open, ""); err != nil {
		return err
	}
	if err := f.authorizeGroup(ctx); err != nil {
		return err
	}
	at := f.at
	w, err := f.kv.openShared(ctx, &at, f.open)
	if err == nil {
		at.useMemory(ctx, w)
		f.feed, err = feed.New(w)
	}
	return err
}

// openShared opens a watch that a feed can take over.
func (s *kv) openShared(ctx context.Context, at *place, r *kvpb.WatchRequest) (*feed.Watch, error) {
	at.wait.limit = watchSessionWait
	if err := s.awaitSession(ctx, at, nil); err != nil {
		return nil, err
	}
	changes, _, err := at.watch(ctx, r)
	if err != nil {
		return nil, err
	}
	w, ok := changes.(*feed.Watch)
	if !ok {
		changes.Close()
		return nil, &store.Error{Code: store.Unsupported, Msg: fmt.Sprintf("a watch of type %T cannot be shared", changes)}
	}
	return w, nil
}

func (f *feedServer) run(ctx context.Context, requests <-chan feedRequest) (err error) {
	progress := time.NewTicker(feed.ProgressInterval)
	defer progress.Stop()
	for err == nil {
		select {
		case <-f.feed.Ready():
			err = f.sendChanges(ctx)
		case <-progress.C:
			if err = f.sendChanges(ctx); err == nil {
				err = f.sendProgress(ctx)
			}
		case r := <-requests:
			err = f.apply(ctx, r)
		case <-ctx.Done():
			err = contract.Expired(ctx, "a change")
		}
	}
	return err
}

// receive prepares the requests in their order, until the stream ends.
func (f *feedServer) receive(ctx context.Context, out chan<- feedRequest) {
	for {
		r := f.next(ctx)
		select {
		case out <- r:
		case <-ctx.Done():
			return
		}
		if r.err != nil {
			return
		}
	}
}

// next receives a request, and opens its watch.
func (f *feedServer) next(ctx context.Context) (prepared feedRequest) {
	defer func() { prepared.err = f.kv.cfg.recovered(ctx, recover(), prepared.err) }()
	r, err := f.stream.Recv()
	switch {
	case err != nil:
		return feedRequest{err: &store.Error{Code: store.Unavailable, Msg: "the client has closed the feed", Cause: err}}
	case r.GetJoin() == nil:
		return feedRequest{id: r.GetLeave(), leave: true}
	}
	// The client learns the reason for a refusal when it opens a stream for this watch alone.
	w, _ := f.openJoiner(ctx, r.GetJoin())
	return feedRequest{id: r.GetJoin().GetId(), watch: w}
}

func (f *feedServer) openJoiner(ctx context.Context, join *kvpb.FeedJoin) (_ *feed.Watch, err error) {
	ctx, traced := f.kv.cfg.begin(protocol.FromTrace(ctx, join.GetTrace()), join.GetTrace(), "kv.node.", "watch")
	ctx, cancel := context.WithTimeout(ctx, joinWait)
	defer cancel()
	r := join.GetWatch()
	var at place
	err = f.kv.find(ctx, &at, r, r.GetKey())
	defer func() { at.traced(traced, err) }()
	if err != nil {
		return nil, err
	}
	if at.group != f.at.group || r.GetUser() != f.open.GetUser() {
		return nil, &store.Error{Code: store.Invalid, Msg: "the watch belongs to another group or user than its feed"}
	}
	return f.kv.openShared(ctx, &at, r)
}

// apply lets a watch join or leave.
func (f *feedServer) apply(ctx context.Context, r feedRequest) error {
	if r.err != nil {
		return r.err
	}
	if r.leave {
		f.feed.Remove(r.id)
		f.count()
		return nil
	}
	for r.watch != nil && !f.feed.Reached(r.watch) && ctx.Err() == nil {
		if err := f.sendChanges(ctx); err != nil {
			return err
		}
	}
	position, err := f.feed.Progress()
	if err != nil {
		return err
	}
	response := &kvpb.FeedResponse{Joined: &kvpb.FeedJoined{Id: r.id, Position: protocol.ToChange(position)}}
	if r.watch == nil || ctx.Err() != nil || !f.join(ctx, r, response) {
		f.feed.Remove(r.id)
		f.count()
		response.Joined = &kvpb.FeedJoined{Id: r.id}
	}
	return f.stream.Send(response)
}

// join adds a watch to the feed, and the changes that it has missed to the response.
func (f *feedServer) join(ctx context.Context, r feedRequest, response *kvpb.FeedResponse) bool {
	missed, joined := f.feed.Join(r.id, r.watch)
	if !joined || !f.count() || f.authorizeRange(ctx, r.watch.Range()) != nil {
		return false
	}
	for _, c := range missed {
		response.Joined.Changes = append(response.Joined.Changes, f.change(c))
	}
	return protocol.CheckSize(response) == nil
}

// count updates the number of watches of the node, and reports whether that is within its limit.
func (f *feedServer) count() bool {
	more := int64(f.feed.Len()) - f.counted
	f.counted += more
	return f.kv.countWatches(f.stream.Context(), more)
}

// sendChanges sends the next batch of changes, if there is one.
func (f *feedServer) sendChanges(ctx context.Context) error {
	changes, ended := f.feed.Read()
	if len(changes) > 0 {
		if err := f.send(ctx, changes); err != nil {
			return err
		}
	}
	if ended != nil && f.feed.Overlapped() {
		return partialError{ended}
	}
	return ended
}

func (f *feedServer) sendProgress(ctx context.Context) error {
	notice, err := f.feed.Progress()
	if err != nil {
		return err
	}
	return f.send(ctx, []contract.Change{notice})
}

// send sends a batch of changes in one message.
func (f *feedServer) send(ctx context.Context, changes []contract.Change) error {
	if err := f.authorize(ctx); err != nil {
		return err
	}
	response := new(kvpb.FeedResponse)
	for _, c := range changes {
		response.Changes = append(response.Changes, f.change(c))
	}
	if err := protocol.CheckSize(response); err != nil {
		return partialError{err}
	}
	return f.stream.Send(response)
}

func (f *feedServer) change(c contract.Change) *kvpb.WatchResponse {
	c.Deps, _ = f.kv.shorten(&f.at, c.Deps, false)
	response := protocol.ToChange(c)
	response.LagNs = f.at.reportedLag()
	return response
}

// authorize checks the caller, and all ranges if the rights have changed since the last call.
func (f *feedServer) authorize(ctx context.Context) error {
	if f.kv.cfg.Access == nil || mutant.M55 && f.checked != nil {
		return nil
	}
	table := f.kv.cfg.Access()
	if err := f.authorizeGroup(ctx); err != nil || table == f.checked {
		return err
	}
	for r := range f.feed.Ranges() {
		if err := f.authorizeRange(ctx, r); err != nil {
			return partialError{err}
		}
	}
	f.checked = table
	return nil
}

// authorizeGroup checks that the user may learn the progress of the group.
func (f *feedServer) authorizeGroup(ctx context.Context) error {
	of := f.at.target()
	of.AnyKey = true
	if err := f.kv.cfg.authorize(ctx, f.open.GetUser(), auth.Read, of); err != nil {
		return partialError{f.kv.cfg.countRejected(callerOf(ctx), err)} // the error of each watch names its keys
	}
	return nil
}

func (f *feedServer) authorizeRange(ctx context.Context, r keyindex.Range) error {
	return f.kv.authorizeWatch(ctx, &f.at, f.open.GetUser(), r)
}
