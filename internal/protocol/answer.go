package protocol

import (
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// Envelope is the part of an answer that a node adds to what the replica has returned.
type Envelope struct {
	Error *kvpb.Error
	Mode  string
	Group store.GroupID
	Spans []*kvpb.Span
}

// GetError returns the error of the request, or nil.
func (e *Envelope) GetError() *kvpb.Error { return e.Error }

// GetSpans returns the spans that the request has asked for.
func (e *Envelope) GetSpans() []*kvpb.Span { return e.Spans }

// ReadAnswer is a ReadResponse in the types of package store. The answer to a get or a scan is encoded
// from it and decoded into it directly.
type ReadAnswer struct {
	Envelope
	store.Page        // ignored if there is an error
	Leader     string // of the group, if a follower has served a strong read
}

// Response converts the answer.
func (a *ReadAnswer) Response() *kvpb.ReadResponse {
	r := &kvpb.ReadResponse{Error: a.Error}
	if a.Error == nil {
		r = ToPage(a.Page)
	}
	r.Mode, r.KeyspaceId, r.Shard, r.Spans, r.Leader = a.Mode, a.Group.Keyspace, a.Group.Shard, a.Spans, a.Leader
	return r
}

func (a *ReadAnswer) set(r *kvpb.ReadResponse) {
	page, err := FromPage(r)
	*a = ReadAnswer{envelopeOf(r, err), page, r.GetLeader()}
}

// WriteAnswer is a WriteResponse in the types of package store. The answer to a put is encoded from it
// and decoded into it directly.
type WriteAnswer struct {
	Envelope
	store.Result
}

// Response converts the answer.
func (a *WriteAnswer) Response() *kvpb.WriteResponse {
	r := ToResult(a.Result)
	r.Error, r.Mode, r.KeyspaceId, r.Shard, r.Spans = a.Error, a.Mode, a.Group.Keyspace, a.Group.Shard, a.Spans
	return r
}

func (a *WriteAnswer) set(r *kvpb.WriteResponse) {
	result, err := FromResult(r)
	*a = WriteAnswer{envelopeOf(r, err), result}
}

type response interface {
	GetError() *kvpb.Error
	GetMode() string
	GetKeyspaceId() uint64
	GetShard() uint32
	GetSpans() []*kvpb.Span
}

// envelopeOf returns the envelope of a response whose conversion has returned err.
func envelopeOf(r response, err error) Envelope {
	e := Envelope{r.GetError(), r.GetMode(), store.GroupID{Keyspace: r.GetKeyspaceId(), Shard: r.GetShard()}, r.GetSpans()}
	if e.Error == nil && err != nil {
		e.Error = ToError(store.AsError(err))
	}
	return e
}
