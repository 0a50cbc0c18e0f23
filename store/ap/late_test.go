package ap

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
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
	hello := &logpb.Hello{Version: wireVersion, Actor: actor, Vector: protoVector(held)}
	return encoded(t, &logpb.Frame{Kind: &logpb.Frame_Hello{Hello: hello}})
}

func ackOf(t *testing.T, held causal.Vector) []byte {
	return encoded(t, &logpb.Frame{Kind: &logpb.Frame_Ack{Ack: &logpb.Ack{Durable: protoVector(held)}}})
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
				all := causal.Vector{r.tracker.actors.Own(): 1}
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
				if r.tracker.acks.includeAll([]string{"n2"}, all) {
					t.Error("the peer counts as a holder of the write that it has lost")
				}
				if err := <-oldEnded; !errors.Is(err, errSuperseded) {
					t.Errorf("the old stream ends with %v", err)
				}
				current.deliver(ackOf(t, all))
				if !r.tracker.acks.includeAll([]string{"n2"}, all) {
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
		if !r.tracker.acks.includeAll([]string{"n2"}, held) {
			t.Error("the acknowledgement on the current stream does not count")
		}
		if err := <-lateEnded; !errors.Is(err, errSilent) {
			t.Errorf("the stream without a hello ends with %v", err)
		}
	})
}

// snapshotFrames returns the frames of a snapshot of the replica's state.
func snapshotFrames(t *testing.T, r *Replica) [][]byte {
	var out recorder
	if _, err := (&source{e: r.peers, stream: &out}).snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	return out.frames
}

// pullFrom lets a member receive the frames on a stream of the peer, which then falls silent. It returns why
// the stream ends.
func (w *world) pullFrom(node, peer string, frames [][]byte) error {
	ctx, cancel := context.WithCancelCause(w.t.Context())
	defer cancel(nil)
	quiet := time.AfterFunc(silence, func() { cancel(errSilent) })
	defer quiet.Stop()
	stream := &fakePeer{frames: slices.Concat(framesOf(w.t), frames), ctx: ctx}
	p := &puller{e: w.at(node).peers, ctx: ctx, peer: peer, stream: stream, quiet: quiet, probes: newProbes()}
	err := p.receive()
	p.dropSnapshot()
	p.ended()
	return errors.Join(context.Cause(ctx), err)
}

func TestLateSnapshotOfAnEarlierLifeUndoesNothing(t *testing.T) {
	cfg, merged := shortLog(Config{})
	run(t, 2, cfg, func(w *world) {
		w.put("n1", "deleted", "old")
		w.put("n1", "replaced", "old")
		late := snapshotFrames(w.t, w.at("n1"))
		w.crash("n1")
		w.start("n1")
		w.delete("n1", "deleted")
		w.put("n1", "replaced", "new")
		w.put("n2", "added", "new")
		time.Sleep(5 * time.Second)

		if err := w.pullFrom("n2", "n1", late); !errors.Is(err, errSilent) || merged.installed.Load() != 1 {
			w.t.Fatalf("%d snapshots were merged: %v", merged.installed.Load(), err)
		}
		w.expect("n2", "deleted")
		w.expect("n2", "replaced", "new")
		w.expect("n2", "added", "new")
		w.converged()
	})
}

// While a snapshot arrives, a replica applies no writes of any peer.
func TestPeerThatFallsSilentInASnapshotIsGivenUp(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		begun := framesOf(t, snapshotOf(&logpb.Snapshot{
			Vector: protoVector(causal.Vector{5: 1}), Rows: []*logpb.SnapshotRow{{Key: "a", Siblings: encodedSibling(t, 5, 1)}},
		}))
		peer, ended := &fakePeer{frames: begun}, make(chan error, 8)
		r, stop := loner(t, peer, Events{Disconnected: func(_ string, err error) {
			peer.frames = framesOf(t, entriesOf(t, named(6, 1, "b"), named(6, 2, "c"))) // of the next stream
			ended <- err
		}})
		defer stop()
		if err := <-ended; !errors.Is(err, errSilent) {
			t.Errorf("the stream ends with %v", err)
		}
		time.Sleep(2 * mostPause)
		if have, _, err := r.views.peek(); err != nil || have[5] != 0 || have[6] != 2 {
			t.Errorf("the replica holds %v: %v", have, err)
		}
	})
}

func TestSlowSnapshotIsNotSilent(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var out recorder
		p := &pieces{stream: &out, sum: newChecksum(), piece: &logpb.Snapshot{}, sent: time.Now()}
		for range 10 {
			time.Sleep(heartbeat / 2) // for the disk
			if err := p.add(&logpb.SnapshotRow{Key: "k"}); err != nil {
				t.Fatal(err)
			}
		}
		if len(out.frames) != 5 {
			t.Errorf("%d frames were sent in five heartbeats", len(out.frames))
		}
	})
}
