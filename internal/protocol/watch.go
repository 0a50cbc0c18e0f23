package protocol

import (
	"context"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// RelayedFeed is a feed that a node has opened at a member of a group, on behalf of a caller. One goroutine may send
// while another receives.
type RelayedFeed interface {
	// Send passes a request to the member. If it fails, Receive returns the reason.
	Send(*kvpb.FeedRequest) error
	// Receive returns the next response of the member. It returns a retryable error if the member is silent or lags.
	Receive() (*kvpb.FeedResponse, error)
}

// FeedOpener opens the feed of a client with Config.At at a member of its group. ctx limits the opening, and life the
// stream.
type FeedOpener func(life, ctx context.Context, open *kvpb.FeedOpen) (RelayedFeed, error)

type feedOpenerKey struct{}

// WithFeedOpener returns a context with which client.Open sets the opener. Applications have no use for one, so it is
// not part of the client's API.
func WithFeedOpener(ctx context.Context, opener *FeedOpener) context.Context {
	return context.WithValue(ctx, feedOpenerKey{}, opener)
}

// SetFeedOpener sets the opener that WithFeedOpener has added to the context, if there is one.
func SetFeedOpener(ctx context.Context, opener FeedOpener) {
	if target, ok := ctx.Value(feedOpenerKey{}).(*FeedOpener); ok {
		*target = opener
	}
}

// ToWatch returns a request with the fields of a watch.
func ToWatch(q store.WatchQuery) *kvpb.WatchRequest {
	return &kvpb.WatchRequest{Key: q.Key, Prefix: q.Prefix, All: q.All, From: q.From}
}

// FromWatch returns the watch of a request. The caller sets After and Since from the tokens.
func FromWatch(r *kvpb.WatchRequest) store.WatchQuery {
	return store.WatchQuery{Key: r.GetKey(), Prefix: r.GetPrefix(), All: r.GetAll(), From: r.GetFrom()}
}

// ToChange returns an answer to a watch.
func ToChange(c contract.Change) *kvpb.WatchResponse {
	r := &kvpb.WatchResponse{Revision: c.Revision, Entry: c.Entry, Deps: c.Deps, AllDeps: c.AllDeps}
	for _, e := range c.Events {
		if len(e.Values) > 0 {
			e.Value = nil // it is among them
		}
		r.Events = append(r.Events, &kvpb.Event{
			Key: e.Key, Deleted: e.Deleted, Expired: e.Expired, Value: e.Value,
			Replaced: e.Replaced, Version: e.Version, Lease: e.Lease, Values: e.Values, Fields: e.Fields, Dot: e.Dot,
		})
	}
	return r
}

// FromChange returns the change, or the error that ends the watch.
func FromChange(r *kvpb.WatchResponse) (contract.Change, error) {
	if r.GetError() != nil {
		return contract.Change{}, FromError(r.GetError())
	}
	c := contract.Change{Revision: r.GetRevision(), Entry: r.GetEntry(), Deps: r.GetDeps(), AllDeps: r.GetAllDeps()}
	for _, e := range r.GetEvents() {
		c.Events = append(c.Events, fromEvent(e))
	}
	return c, nil
}

func fromEvent(e *kvpb.Event) store.Event {
	event := store.Event{
		Key: e.GetKey(), Deleted: e.GetDeleted(), Expired: e.GetExpired(), Value: e.GetValue(),
		Replaced: e.GetReplaced(), Version: e.GetVersion(), Lease: e.GetLease(), Values: e.GetValues(), Fields: e.GetFields(), Dot: e.GetDot(),
	}
	if len(event.Values) == 1 {
		event.Value = event.Values[0]
	}
	return event
}
