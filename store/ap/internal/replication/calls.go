package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

// KeyState is the state of one key at one replica.
type KeyState struct {
	Vector   *causal.History
	Siblings []causal.Sibling
	Deps     token.Deps // dependencies in other groups of the writes that it includes
}

// merge returns the state after the writes of both. It does not change either.
func (s KeyState) merge(other KeyState) KeyState {
	vector := s.Vector.Clone()
	vector.Join(other.Vector)
	return KeyState{vector, causal.Merge(s.Siblings, s.Vector, other.Siblings, other.Vector), s.Deps.Join(other.Deps)}
}

// reply is a peer's answer to a quorum read.
type reply struct {
	peer string
	KeyState
	err error
}

// Quorum merges this replica's state of a key with that of enough peers for a majority of the
// members. The peers are asked after the read began. So one of them holds every write that a
// majority acknowledged before.
//
// It does not store the result: a key that is written outside the stream would arrive without its
// dependencies. A replica that lags catches up through its stream, which Quorum speeds up.
func (e *Endpoint) Quorum(ctx context.Context, key string, own KeyState) (KeyState, error) {
	members := e.tracker.Current()
	need := len(members.Counted) / 2 // besides this one
	select {
	case <-e.tracker.Whole():
	case <-e.applier.Stopped():
		return KeyState{}, state.ErrStopped
	case <-ctx.Done():
		return KeyState{}, &store.Error{Code: store.Unavailable, Msg: tracker.NotWholeText, Try: "another replica", Cause: context.Cause(ctx)}
	}
	if need == 0 {
		return own, nil
	}
	ctx, cancel := context.WithCancel(e.cfg.Tap.Round(ctx, tap.Read, tracing.From(ctx)))
	defer cancel()
	e.cfg.Tap.Need(ctx, need)
	peers := members.Others
	replies := make(chan reply, len(peers))
	for _, peer := range peers {
		go func() { replies <- e.askUntil(ctx, peer, key, own.Vector) }()
	}
	merged := own
	silent := slices.Clone(peers)
	for range peers {
		var got reply
		select {
		case got = <-replies:
		case <-e.applier.Stopped():
			return KeyState{}, state.ErrStopped
		}
		if got.err != nil {
			return KeyState{}, noMajority(ctx, silent, len(peers)+1, need+1, got.err)
		}
		if !own.Vector.Covers(got.Vector) {
			e.tracker.Fresh.AskNow(got.peer)
		}
		merged = merged.merge(got.KeyState)
		silent = slices.DeleteFunc(silent, func(p string) bool { return p == got.peer })
		if need--; need == 0 {
			break
		}
	}
	return merged, nil
}

func noMajority(ctx context.Context, silent []string, members, needed int, last error) error {
	e := contract.Expired(ctx, "a majority of the members")
	e.Msg = fmt.Sprintf("a quorum is %d of %d replicas, and %s did not respond to this node in time", needed, members, format.List(slices.Sorted(slices.Values(silent))))
	e.Cause = last
	return hint.NoReadQuorum.On(e)
}

// askPause is the pause before a peer that could not answer is asked again.
const askPause = 50 * time.Millisecond

// askUntil repeats a question until the peer has answered or ctx ends.
func (e *Endpoint) askUntil(ctx context.Context, peer, key string, have *causal.History) reply {
	for {
		saw, err := e.askGet(ctx, peer, key, have)
		if errors.Is(err, store.TooLarge) {
			saw, err = e.askFromLatest(ctx, peer, key)
		}
		if err == nil {
			return reply{peer, saw, nil}
		}
		if sleep.For(ctx, askPause) != nil {
			return reply{peer, KeyState{}, fmt.Errorf("%s: %w", peer, err)}
		}
	}
}

// askFromLatest asks a peer only for the values that the latest view lacks, and merges the answer with that view.
// Values that are too large for an answer arrive through the stream, so they are in the view sooner or later.
func (e *Endpoint) askFromLatest(ctx context.Context, peer, key string) (KeyState, error) {
	e.tracker.Fresh.AskNow(peer)
	v, _, err := e.views.Acquire()
	if err != nil {
		return KeyState{}, err
	}
	siblings, err := v.Siblings(key)
	own := KeyState{v.Vector, siblings, v.Deps}
	e.views.Release(v)
	if err != nil {
		return KeyState{}, codec.Unreadable(err)
	}
	saw, err := e.askGet(ctx, peer, key, own.Vector)
	if err != nil {
		return KeyState{}, err
	}
	return own.merge(saw), nil
}

// ask sends a question to another member and returns the answer.
func (e *Endpoint) ask(ctx context.Context, peer string, question *logpb.APRequest) (*logpb.APResponse, error) {
	b, err := proto.Marshal(question)
	if err != nil {
		return nil, fmt.Errorf("encode a question: %w", err)
	}
	if b, err = e.cfg.Call(ctx, peer, b); err != nil {
		return nil, err
	}
	var pb logpb.APResponse
	if err := proto.Unmarshal(b, &pb); err != nil {
		return nil, codec.Garbage("the response to a query: %w", err)
	}
	return &pb, nil
}

func (e *Endpoint) askGet(ctx context.Context, peer, key string, have *causal.History) (KeyState, error) {
	question := &logpb.APGetRequest{Key: key, Vector: e.compact(have, e.knownTo(peer))}
	pb, err := e.ask(ctx, peer, &logpb.APRequest{Kind: &logpb.APRequest_Get{Get: question}})
	if err != nil {
		return KeyState{}, err
	}
	if pb.GetGet() == nil {
		return KeyState{}, codec.Garbage("the response to a quorum read has an unexpected type")
	}
	vector, err := e.recvVector(pb.GetGet().Vector)
	if err != nil {
		return KeyState{}, err
	}
	_, known, _, _ := e.views.Seen() // empty if the replica has stopped
	if beyond := known.Beyond(vector.Since(known)); len(beyond) > 0 {
		return KeyState{}, codec.Garbage("the response to a quorum read includes %s, of an actor that was closed before", beyond[0])
	}
	siblings, err := codec.SiblingsOf(pb.GetGet().Siblings)
	if err != nil {
		return KeyState{}, codec.GarbageError{Cause: err}
	}
	if !fits(e.cfg.Policy, siblings) {
		return KeyState{}, codec.Garbage("the response to a quorum read does not match the policy %v", e.cfg.Policy)
	}
	for _, s := range siblings {
		if !vector.Has(s.Dot) {
			return KeyState{}, codec.Garbage("the response to a quorum read shows %s, which is not in its version vector", s.Dot)
		}
	}
	deps, err := token.DecodeDeps(pb.GetGet().Deps)
	if err != nil {
		return KeyState{}, codec.GarbageError{Cause: err}
	}
	return KeyState{vector, siblings, deps}, nil
}

// Reports asks the members, including this one, for their reports. It fails if any of them does not answer.
func (e *Endpoint) Reports(ctx context.Context, members []string) ([]causal.Report, error) {
	reports, errs := make([]causal.Report, len(members)), make([]error, len(members))
	var asked sync.WaitGroup
	for i, node := range members {
		asked.Go(func() { reports[i], errs[i] = e.askReport(ctx, node) })
	}
	asked.Wait()
	return reports, errors.Join(errs...)
}

func (e *Endpoint) askReport(ctx context.Context, node string) (causal.Report, error) {
	if node == e.cfg.Node {
		return e.applier.Report()
	}
	pb, err := e.ask(ctx, node, &logpb.APRequest{Kind: &logpb.APRequest_Report{Report: &logpb.APReportRequest{}}})
	if err != nil {
		return causal.Report{}, err
	}
	said := pb.GetReport()
	if said == nil || len(said.Peers) != len(said.Lives) {
		return causal.Report{}, codec.Garbage("the response of %s is not a report", node)
	}
	holds, err := e.recvVector(said.Holds)
	if err != nil {
		return causal.Report{}, err
	}
	report := causal.Report{Node: node, Epoch: said.Epoch, Actor: causal.Actor(said.Actor), Holds: holds, Hears: map[string]causal.Actor{}, Known: said.Closed}
	for i, peer := range said.Peers {
		report.Hears[peer] = causal.Actor(said.Lives[i])
	}
	return report, nil
}

// ServeCall serves a question of a peer. The applier must have published a view.
func (e *Endpoint) ServeCall(ctx context.Context, from string, payload []byte) (_ []byte, err error) {
	var request logpb.APRequest
	if err := proto.Unmarshal(payload, &request); err != nil || request.Kind == nil {
		return nil, &store.Error{Code: store.Invalid, Msg: "a call from " + from + " asks nothing this release knows"}
	}
	var answer logpb.APResponse
	if request.GetReport() != nil {
		var said *logpb.APReportResponse
		said, err = e.serveReport(from)
		answer.Kind = &logpb.APResponse_Report{Report: said}
	} else {
		var got *logpb.APGetResponse
		got, err = e.serveGet(ctx, from, request.GetGet())
		answer.Kind = &logpb.APResponse_Get{Get: got}
	}
	if err != nil {
		return nil, err
	}
	return proto.Marshal(&answer)
}

// serveGet returns the state of a key in this replica's view. It omits values of writes that the
// asker's vector covers, because the asker has them or has superseded them. If the asker knows
// writes that this replica lacks, this replica requests them at once.
func (e *Endpoint) serveGet(ctx context.Context, from string, question *logpb.APGetRequest) (*logpb.APGetResponse, error) {
	theirs, err := e.recvVector(question.Vector)
	if err != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: "a call from " + from + ": " + err.Error()}
	}
	if err := e.tracker.CheckServing(); err != nil {
		return nil, err
	}
	if !e.tracker.CountsInMajority() {
		return nil, &store.Error{Code: store.Unavailable, Msg: tracker.NotWholeText, Try: "another replica"}
	}
	v, _, err := e.views.Acquire()
	if err != nil {
		return nil, err
	}
	defer e.views.Release(v)
	if !v.Vector.Covers(theirs) {
		e.tracker.Fresh.AskNow(from)
	}
	siblings, err := v.Siblings(question.Key)
	if err != nil {
		return nil, codec.Unreadable(err)
	}
	e.tapAnswer(ctx, question.Key, siblings)
	for i := range siblings {
		if theirs.Has(siblings[i].Dot) {
			siblings[i].Value = nil
		}
	}
	return &logpb.APGetResponse{
		Vector: e.compact(v.Vector, question.Vector.GetClosed()), Siblings: codec.ProtoSiblings(siblings), Deps: v.EncodedDeps(),
	}, nil
}

func (e *Endpoint) serveReport(from string) (*logpb.APReportResponse, error) {
	said, err := e.applier.Report()
	if err != nil {
		return nil, err
	}
	pb := &logpb.APReportResponse{Epoch: said.Epoch, Actor: uint64(said.Actor), Holds: e.compact(said.Holds, e.knownTo(from)), Closed: said.Known}
	for peer, a := range said.Hears {
		pb.Peers, pb.Lives = append(pb.Peers, peer), append(pb.Lives, uint64(a))
	}
	return pb, nil
}

// tapAnswer reports the siblings with which the replica answers a quorum read.
func (e *Endpoint) tapAnswer(ctx context.Context, key string, siblings []causal.Sibling) {
	if !e.cfg.Tap.Active() {
		return
	}
	if alive := causal.Alive(siblings); len(alive) > 0 {
		e.cfg.Tap.SetAnswer(ctx, e.cfg.Show(key, alive, false))
	}
}
