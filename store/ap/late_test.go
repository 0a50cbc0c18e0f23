package ap

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/replication"
)

// scripted is a stream whose other end is the test. It drops the frames that the replica sends.
type scripted struct {
	ctx    context.Context
	frames chan []byte // to the replica
}

func newScripted(ctx context.Context) scripted { return scripted{ctx, make(chan []byte, 16)} }

func (s scripted) Send([]byte) error { return nil }

func (s scripted) Recv() ([]byte, error) {
	select {
	case frame := <-s.frames:
		return frame, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// deliver passes a frame to the replica, and waits until that has handled it.
func (s scripted) deliver(frame []byte) {
	s.frames <- frame
	synctest.Wait()
}

// openTo opens a stream of n2 to the replica. The channel gets the reason why the replica ends it.
func openTo(t *testing.T, r *Replica) (scripted, <-chan error) {
	s, ended := newScripted(t.Context()), make(chan error, 1)
	go func() { ended <- r.ServeStream(t.Context(), "n2", s) }()
	synctest.Wait()
	return s, ended
}

func helloOf(t *testing.T, actor uint64, held causal.Vector) []byte {
	hello := &logpb.Hello{Version: wireVersion, Actor: actor, Vector: codec.ProtoVector(held)}
	return encoded(t, &logpb.Frame{Kind: &logpb.Frame_Hello{Hello: hello}})
}

func ackOf(t *testing.T, held causal.Vector) []byte {
	return encoded(t, &logpb.Frame{Kind: &logpb.Frame_Ack{Ack: &logpb.Ack{Durable: codec.ProtoVector(held)}}})
}

// The peer holds a write, restarts without it, and says so on a new stream. Then a frame of its old stream
// arrives.
func TestLateFrameOfAnEarlierLifeAcknowledgesNothing(t *testing.T) {
	for _, late := range []string{"hello", "acknowledgement"} {
		t.Run(late, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				r, stop := loner(t, &fakePeer{}, Events{})
				defer stop()
				if _, err := r.Write(t.Context(), put("k", "v")); err != nil {
					t.Fatal(err)
				}
				all := causal.Vector{r.tracker.Actors.Own(): 1}
				old, oldEnded := openTo(t, r)
				frame := helloOf(t, 1, all)
				if late == "acknowledgement" {
					old.deliver(helloOf(t, 1, nil))
					frame = ackOf(t, all)
				}
				time.Sleep(2 * time.Second)
				current, _ := openTo(t, r)
				current.deliver(helloOf(t, 2, nil))

				old.deliver(frame)
				if r.tracker.Acks.IncludeAll([]string{"n2"}, all.History()) {
					t.Error("the peer counts as a holder of the write that it has lost")
				}
				if err := <-oldEnded; !errors.Is(err, replication.ErrSuperseded) {
					t.Errorf("the old stream ends with %v", err)
				}
				current.deliver(ackOf(t, all))
				if !r.tracker.Acks.IncludeAll([]string{"n2"}, all.History()) {
					t.Error("the acknowledgement on the current stream does not count")
				}
			})
		})
	}
}

// The opening of a stream arrives after the peer has given it up, so no hello follows.
func TestStreamThatOpensLateDoesNotEndTheCurrentOne(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		r, stop := loner(t, &fakePeer{}, Events{})
		defer stop()
		current, _ := openTo(t, r)
		current.deliver(helloOf(t, 2, nil))
		_, lateEnded := openTo(t, r)
		held := causal.Vector{2: 1}
		current.deliver(ackOf(t, held))
		if !r.tracker.Acks.IncludeAll([]string{"n2"}, held.History()) {
			t.Error("the acknowledgement on the current stream does not count")
		}
		if err := <-lateEnded; !errors.Is(err, replication.ErrSilent) {
			t.Errorf("the stream without a hello ends with %v", err)
		}
	})
}

// While a snapshot arrives, a replica applies no writes of any peer.
func TestPeerThatFallsSilentInASnapshotIsGivenUp(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		begun := framesOf(t, snapshotOf(&logpb.Snapshot{
			Vector: codec.ProtoVector(causal.Vector{5: 1}), Rows: []*logpb.SnapshotRow{{Key: "a", Siblings: encodedSibling(t, 5, 1)}},
		}))
		peer, ended := &fakePeer{frames: begun}, make(chan error, 8)
		r, stop := loner(t, peer, Events{Disconnected: func(_ string, err error) {
			peer.frames = framesOf(t, entriesOf(t, named(6, 1, "b"), named(6, 2, "c"))) // of the next stream
			ended <- err
		}})
		defer stop()
		if err := <-ended; !errors.Is(err, replication.ErrSilent) {
			t.Errorf("the stream ends with %v", err)
		}
		time.Sleep(2 * mostPause)
		if have, _, err := r.views.Peek(); err != nil || have.Get(5) != 0 || have.Get(6) != 2 {
			t.Errorf("the replica holds %v: %v", have, err)
		}
	})
}
