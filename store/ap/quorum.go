package ap

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// sight is the state of one key at one replica.
type sight struct {
	vector   causal.Vector
	siblings []causal.Sibling
	deps     token.Deps // dependencies in other groups of the writes that it includes
}

// reply is a peer's answer to a quorum read.
type reply struct {
	peer string
	sight
	err error
}

// quorumPage serves a get with level quorum. The entry for the session and the context describe the
// merged state, which may not exist at any single replica yet.
func (r *Replica) quorumPage(ctx context.Context, v *view, q store.Query, proof *store.Proof) (store.Page, error) {
	siblings, err := v.siblings(q.Key)
	if err != nil {
		return store.Page{}, err
	}
	began := time.Now()
	inner, traced := tracing.Below(ctx, "kv.quorum", trace.SpanKindInternal)
	saw, err := r.peers.quorum(inner, q.Key, sight{vector: v.vector, siblings: siblings, deps: v.deps})
	tracing.End(traced, err)
	if err != nil {
		return store.Page{}, err
	}
	if len(r.tracker.current().counted) > 1 {
		proof.Waited += time.Since(began)
		proof.WaitedFor = "a majority"
	}
	seen := shortened(saw.vector, v.closures, v.covered) // the join below covers everything that v covers
	proof.Vector = seen.text()
	page := store.Page{Entry: encodeDots(seen.dots(v.closures)), Context: encodeContext(seen, v.closures), Deps: saw.deps.Encode()}
	if alive := causal.Alive(saw.siblings); len(alive) > 0 {
		page.Items = []store.Item{r.present.shown(q.Key, alive, q.Siblings)}
	}
	return page, nil
}

// quorum merges this replica's state of a key with that of enough peers for a majority of the
// members. The peers are asked after the read began. So one of them holds every write that a
// majority acknowledged before.
//
// It does not store the result: a key that is written outside the stream would arrive without its
// dependencies. A replica that lags catches up through its stream, which quorum speeds up.
func (e *endpoint) quorum(ctx context.Context, key string, own sight) (sight, error) {
	members := e.tracker.current()
	need := len(members.counted) / 2 // besides this one
	select {
	case <-e.tracker.Whole():
	case <-e.applier.Stopped():
		return sight{}, errStopped
	case <-ctx.Done():
		return sight{}, &store.Error{Code: store.Unavailable, Msg: partText, Try: "another replica", Cause: context.Cause(ctx)}
	}
	if need == 0 {
		return own, nil
	}
	ctx, cancel := context.WithCancel(e.cfg.Tap.Round(ctx, tracing.From(ctx)))
	defer cancel()
	peers := members.others
	replies := make(chan reply, len(peers))
	question := &logpb.APGetRequest{Key: key, Vector: protoVector(own.vector)}
	for _, peer := range peers {
		go func() { replies <- e.askUntil(ctx, peer, question) }()
	}
	merged := sight{own.vector.Clone(), own.siblings, own.deps}
	silent := slices.Clone(peers)
	for range peers {
		var got reply
		select {
		case got = <-replies:
		case <-e.applier.Stopped():
			return sight{}, errStopped
		}
		if got.err != nil {
			return sight{}, noMajority(ctx, silent, len(peers)-len(silent)+1, need+1, got.err)
		}
		if !own.vector.Covers(got.vector) {
			e.tracker.fresh.askNow(got.peer)
		}
		merged.siblings = causal.Merge(merged.siblings, merged.vector, got.siblings, got.vector)
		merged.vector.Join(got.vector)
		merged.deps = merged.deps.Join(got.deps)
		silent = slices.DeleteFunc(silent, func(p string) bool { return p == got.peer })
		if need--; need == 0 {
			break
		}
	}
	return merged, nil
}

func noMajority(ctx context.Context, silent []string, heard, needed int, last error) error {
	e := store.Expired(ctx, "a majority of the members")
	e.Msg = fmt.Sprintf("%d of the %d members that make a majority have answered; not heard: %s", heard, needed, strings.Join(silent, ", "))
	e.Cause, e.Try = last, "a node on the majority side, a longer --timeout, or --level causal"
	return e
}

// askPause is the pause before a peer that could not answer is asked again.
const askPause = 50 * time.Millisecond

// askUntil repeats a question until the peer has answered or ctx ends.
func (e *endpoint) askUntil(ctx context.Context, peer string, question *logpb.APGetRequest) reply {
	for {
		saw, err := e.askGet(ctx, peer, question)
		if err == nil {
			return reply{peer, saw, nil}
		}
		select {
		case <-time.After(askPause):
		case <-ctx.Done():
			return reply{peer, sight{}, fmt.Errorf("%s: %w", peer, err)}
		}
	}
}

// ask sends a question to another member and returns the answer.
func (e *endpoint) ask(ctx context.Context, peer string, question *logpb.APRequest) (*logpb.APResponse, error) {
	b, err := proto.Marshal(question)
	if err != nil {
		return nil, fmt.Errorf("encode a question: %w", err)
	}
	if b, err = e.cfg.Call(ctx, peer, b); err != nil {
		return nil, err
	}
	var pb logpb.APResponse
	if err := proto.Unmarshal(b, &pb); err != nil {
		return nil, garbage("the answer to a question: %w", err)
	}
	return &pb, nil
}

func (e *endpoint) askGet(ctx context.Context, peer string, question *logpb.APGetRequest) (sight, error) {
	pb, err := e.ask(ctx, peer, &logpb.APRequest{Kind: &logpb.APRequest_Get{Get: question}})
	if err != nil {
		return sight{}, err
	}
	if pb.GetGet() == nil {
		return sight{}, garbage("the answer to a quorum read is something else")
	}
	vector, err := recvVector(pb.GetGet().Vector)
	if err != nil {
		return sight{}, err
	}
	if _, known, _, err := e.views.seen(); err == nil && len(known.Beyond(vector)) > 0 {
		return sight{}, garbage("the answer to a quorum read includes %s, of an actor that was closed before", known.Beyond(vector)[0])
	}
	siblings, err := siblingsOf(pb.GetGet().Siblings)
	if err != nil {
		return sight{}, errGarbage{err}
	}
	if !fits(e.cfg.Policy, siblings) {
		return sight{}, garbage("the answer to a quorum read is not of a %v", e.cfg.Policy)
	}
	for _, s := range siblings {
		if !vector.Has(s.Dot) {
			return sight{}, garbage("the answer to a quorum read shows %s, which its vector has not", s.Dot)
		}
	}
	deps, err := token.DecodeDeps(pb.GetGet().Deps)
	if err != nil {
		return sight{}, errGarbage{err}
	}
	return sight{vector, siblings, deps}, nil
}

// answer serves a question of a peer. The applier must have published a view.
func (e *endpoint) answer(ctx context.Context, from string, payload []byte) (_ []byte, err error) {
	var request logpb.APRequest
	if err := proto.Unmarshal(payload, &request); err != nil || request.Kind == nil {
		return nil, &store.Error{Code: store.Invalid, Msg: "a call from " + from + " asks nothing this release knows"}
	}
	var answer logpb.APResponse
	if request.GetReport() != nil {
		var said *logpb.APReportResponse
		said, err = e.serveReport()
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
func (e *endpoint) serveGet(ctx context.Context, from string, question *logpb.APGetRequest) (*logpb.APGetResponse, error) {
	theirs, err := vectorOf(question.Vector)
	if err != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: "a call from " + from + ": " + err.Error()}
	}
	if err := e.tracker.checkServing(); err != nil {
		return nil, err
	}
	if !e.tracker.countsInMajority() {
		return nil, &store.Error{Code: store.Unavailable, Msg: partText, Try: "another replica"}
	}
	v, _, err := e.views.acquire()
	if err != nil {
		return nil, err
	}
	defer e.views.release(v)
	if !v.vector.Covers(theirs) {
		e.tracker.fresh.askNow(from)
	}
	siblings, err := v.siblings(question.Key)
	if err != nil {
		return nil, unreadable(err)
	}
	e.tapAnswer(ctx, question.Key, siblings)
	for i := range siblings {
		if theirs.Has(siblings[i].Dot) {
			siblings[i].Value = nil
		}
	}
	return &logpb.APGetResponse{Vector: protoVector(v.vector), Siblings: protoSiblings(siblings), Deps: v.others()}, nil
}
