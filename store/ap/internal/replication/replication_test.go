package replication

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

type recorder struct{ frames [][]byte }

func (r *recorder) Send(b []byte) error {
	r.frames = append(r.frames, slices.Clone(b))
	return nil
}

func (r *recorder) Recv() ([]byte, error) { return nil, errors.New("nothing") }

func FuzzFrames(f *testing.F) {
	entries := &logpb.Entries{Writes: [][]byte{[]byte("one"), nil, []byte("two")}, Probe: 7, ClockMs: 9}
	for _, frame := range []*logpb.Frame{
		{Kind: &logpb.Frame_Entries{Entries: entries}},
		{Kind: &logpb.Frame_Entries{Entries: &logpb.Entries{}}},
		{Kind: &logpb.Frame_Ack{Ack: &logpb.Ack{Probe: 1}}},
	} {
		b, err := proto.Marshal(frame)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var want logpb.Frame
		got, err := decodeFrame(b)
		if err != nil {
			return
		}
		if err := proto.Unmarshal(b, &want); err != nil || !proto.Equal(got, &want) {
			t.Errorf("%x reads as %v, not %v: %v", b, got, &want, err)
		}
	})
}

// What a peer sends of a counter without its sums, or of a set with sums, is none.
func TestSiblingsOfAnotherPolicyAreRefused(t *testing.T) {
	plain := []causal.Sibling{{Dot: causal.Dot{Actor: 1, N: 1}}}
	sum := []causal.Sibling{{Dot: causal.Dot{Actor: 1, N: 1}, Sum: &causal.Sum{Total: 1}}}
	twice := []causal.Sibling{sum[0], {Dot: causal.Dot{Actor: 1, N: 2}, Sum: &causal.Sum{Total: 1}}}
	ahead := []causal.Sibling{{Dot: causal.Dot{Actor: 1, N: 1}, Sum: &causal.Sum{Base: 2}}}
	counter, set := store.Counter, store.Set
	for what, ok := range map[string]bool{
		"a sum": fits(counter, sum), "a member": fits(set, plain), "nothing": fits(counter, nil),
		"no sum": !fits(counter, plain), "a sum in a set": !fits(set, sum), "two sums of an actor": !fits(counter, twice), "a base ahead": !fits(counter, ahead),
	} {
		if !ok {
			t.Errorf("%s was judged wrongly", what)
		}
	}
}

func TestBacklogOfOthersWritesWaitsOnce(t *testing.T) {
	var p pace
	now := time.Now()
	if wait := p.delay(1, 1, now); wait != forwardDelay {
		t.Errorf("the first frame waits %v", wait)
	}
	now = now.Add(forwardDelay)
	for position := uint64(1); position < 5*frameEntries; position += frameEntries {
		if wait := p.delay(position, position, now); wait > 0 {
			t.Errorf("the frame from %d on waits %v more", position, wait)
		}
	}
	p.due = false
	if wait := p.delay(5*frameEntries, 5*frameEntries, now); wait != forwardDelay {
		t.Errorf("what comes later waits %v", wait)
	}
}

func TestSlowProgressDelaysForwardingForALimitedTime(t *testing.T) {
	var p pace
	began := time.Now()
	for first, now := uint64(1), began; p.delay(first, 1000*first, now) > 0; first, now = first+1, now.Add(forwardDelay/2) {
		if now.Sub(began) > maxForwardDelay {
			t.Fatalf("the source still waits after %v", now.Sub(began))
		}
	}
}

func TestOnlyManyWritesDelayTheNext(t *testing.T) {
	var p pace
	now := time.Now()
	p.sent(manyWrites-1, false, now)
	if p.next.After(now) {
		t.Errorf("a frame waits until %v behind a few writes", p.next)
	}
	for range 20 {
		p.sent(manyWrites, false, now)
		if wait := p.next.Sub(now); wait <= 0 || wait > batchDelay || p.next.UnixNano()%int64(batchDelay) != 0 {
			t.Errorf("a frame waits %v, until %v", wait, p.next)
		}
		now = now.Add(1700 * time.Microsecond)
	}
}

func TestStreamsOfBusyGroupsSendAtTheSameTime(t *testing.T) {
	var first, second, idle pace
	tick := time.Unix(0, 0).Add(1000 * sharedDelay)
	first.sent(1, true, tick.Add(time.Millisecond))
	second.sent(manyWrites, true, tick.Add(sharedDelay-time.Millisecond))
	if want := tick.Add(sharedDelay); !first.next.Equal(want) || !second.next.Equal(want) {
		t.Errorf("the streams send at %v and %v, want %v", first.next, second.next, want)
	}
	if idle.sent(0, true, tick); !idle.next.IsZero() {
		t.Errorf("a frame waits until %v after the answer to a probe", idle.next)
	}
}

func TestProbesThatWaitAreBounded(t *testing.T) {
	p, began := newProbes(), time.Now()
	for range mostProbes {
		if p.add(began) == 0 {
			t.Fatal("a probe may not leave")
		}
	}
	if p.add(began) != 0 {
		t.Error("one probe too many")
	}
	if _, ok := p.take(mostProbes); !ok || len(p.sent) != 0 {
		t.Errorf("%d probes wait", len(p.sent))
	}
}

// player is a stream that delivers recorded frames, and then is silent.
type player struct {
	ctx    context.Context
	frames [][]byte
}

func (p *player) Send([]byte) error { return nil }

func (p *player) Recv() ([]byte, error) {
	if len(p.frames) == 0 {
		<-p.ctx.Done()
		return nil, p.ctx.Err()
	}
	frame := p.frames[0]
	p.frames = p.frames[1:]
	return frame, nil
}

func TestLateSnapshotOfAnEarlierLifeUndoesNothing(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		n1, n2 := start(t, "n1", "n1", "n2"), start(t, "n2", "n1", "n2")
		deleted, replaced := put(t, n1, "deleted", "old"), put(t, n1, "replaced", "old")
		var late recorder
		sender := &source{e: New(n1, Config{Sent: func(string, int, time.Duration) {}}), stream: &late}
		if err := sender.e.sendHello(&late, deleted.Actor, 0, nil, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := sender.snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}

		// The log of n1 arrives, with two writes of its next life.
		log := []codec.Entry{
			{Key: "deleted", Write: causal.Write{Dot: deleted, Value: []byte("old")}},
			{Key: "replaced", Write: causal.Write{Dot: replaced, Value: []byte("old")}},
			{Key: "deleted", Write: causal.Write{Dot: causal.Dot{Actor: 5, N: 1}, Supersedes: []causal.Dot{deleted}, Delete: true}},
			{Key: "replaced", Write: causal.Write{Dot: causal.Dot{Actor: 5, N: 2}, Supersedes: []causal.Dot{replaced}, Value: []byte("new")}},
		}
		for i := range log {
			log[i].Encode()
		}
		if err := n2.Replicate("n1", log); err != nil {
			t.Fatal(err)
		}
		want := causal.VectorOf(replaced, log[3].Dot, put(t, n2, "added", "new"))

		merged := 0
		err := New(n2, Config{
			Dial:      func(ctx context.Context, _ string) (Stream, error) { return &player{ctx, late.frames}, nil },
			Connected: func(string) {},
			Installed: func(string, int, int, time.Duration) { merged++ },
		}).pullOnce(t.Context(), "n1")
		if !errors.Is(err, ErrSilent) || merged != 1 {
			t.Fatalf("%d snapshots were merged: %v", merged, err)
		}
		v, _, err := n2.Views.Acquire()
		if err != nil {
			t.Fatal(err)
		}
		defer n2.Views.Release(v)
		if !maps.Equal(v.Vector.Open(), want) {
			t.Errorf("the vector is %s, want %s", v.Vector, want)
		}
		for key, n := range map[string]int{"deleted": 0, "replaced": 1, "added": 1} {
			if got, err := v.Siblings(key); err != nil || len(got) != n || n > 0 && string(got[0].Value) != "new" {
				t.Errorf("%s holds %v: %v", key, got, err)
			}
		}
	})
}

func TestLargeRowIsSentInParts(t *testing.T) {
	linktest.Bulk(t)
	linktest.Bubble(t, func(t *testing.T) {
		n1, n2 := start(t, "n1", "n1", "n2"), start(t, "n2", "n1", "n2")
		for i := range 4 {
			value := bytes.Repeat([]byte{byte(i)}, store.MaxValue)
			c := store.Command{Op: store.Put, Key: "large", Value: value, Blind: true}
			if _, err := n1.Write(t.Context(), &state.Write{Cmd: c}); err != nil {
				t.Fatal(err)
			}
		}
		last := put(t, n1, "small", "v")
		var sent recorder
		e := New(n1, Config{Sent: func(string, int, time.Duration) {}})
		sender := &source{e: e, stream: &sent}
		if err := sender.e.sendHello(&sent, last.Actor, 0, nil, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := sender.snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(sent.frames, func(f []byte) bool { return len(f) > 2*frameBytes }) {
			t.Error("the row is sent whole")
		}

		err := New(n2, Config{
			Dial:      func(ctx context.Context, _ string) (Stream, error) { return &player{ctx, sent.frames}, nil },
			Connected: func(string) {},
			Installed: func(string, int, int, time.Duration) {},
		}).pullOnce(t.Context(), "n1")
		if !errors.Is(err, ErrSilent) {
			t.Fatal(err)
		}
		for _, key := range []string{"large", "small"} {
			if !reflect.DeepEqual(siblingsAt(t, n2, key), siblingsAt(t, n1, key)) {
				t.Errorf("the replicas differ in the key %s", key)
			}
		}
	})
}

func siblingsAt(t *testing.T, a *state.Applier, key string) []causal.Sibling {
	t.Helper()
	v, _, err := a.Views.Acquire()
	if err != nil {
		t.Fatal(err)
	}
	defer a.Views.Release(v)
	siblings, err := v.Siblings(key)
	if err != nil {
		t.Fatal(err)
	}
	return siblings
}

func TestPartsOfARowAreLimited(t *testing.T) {
	in := &incoming{sum: newChecksum()}
	part := &logpb.SnapshotRow{Key: "k", Siblings: make([]byte, 1<<20), Continued: true}
	for range maxRow >> 20 {
		if _, err := in.join(part); err != nil {
			t.Fatal(err)
		}
	}
	if err := in.take(part); !errors.As(err, new(codec.GarbageError)) {
		t.Errorf("a part beyond the limit returns %v", err)
	}
}

func TestSecondSnapshotIsRefusedBeforeAnyRow(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		n1, n2 := start(t, "n1", "n1", "n2"), start(t, "n2", "n1", "n2")
		put(t, n1, "k", "v")
		var out recorder
		sender := &source{e: New(n1, Config{Sent: func(string, int, time.Duration) {}}), stream: &out}
		if _, err := sender.snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		frame, err := decodeFrame(out.frames[0])
		if err != nil || len(frame.GetSnapshot().GetRows()) > 0 {
			t.Fatalf("the first frame is %v: %v", frame, err)
		}

		first, second := &puller{e: New(n2, Config{})}, &puller{e: New(n2, Config{})}
		defer first.dropSnapshot()
		if err := first.takeSnapshot(frame.GetSnapshot()); err != nil {
			t.Fatal(err)
		}
		if second.takeSnapshot(frame.GetSnapshot()) == nil {
			t.Error("a second snapshot is accepted during the first")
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

// start runs the applier of a node until the test ends. The test must be in a bubble.
func start(t *testing.T, node string, members ...string) *state.Applier {
	e, err := engine.Open(engine.Config{Dir: "data", FS: vfs.NewMem(), MemTable: 256 << 10, Cache: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	a, err := state.Open(state.Config{
		Node: node, Placement: tracker.Placement{Members: members}, Policy: store.LWW, Durability: store.OS, LogBytes: 64 << 20,
		Engine: e, Clock: time.Now, Ready: func() {}, Committed: func(int, int, time.Duration) {},
	})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- a.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := errors.Join(<-ended, e.Close()); err != nil {
			t.Error(err)
		}
	})
	synctest.Wait()
	return a
}

// put writes a value, and returns the dot of the write.
func put(t *testing.T, a *state.Applier, key, value string) causal.Dot {
	t.Helper()
	did, err := a.Write(t.Context(), &state.Write{Cmd: store.Command{Op: store.Put, Key: key, Value: []byte(value)}})
	if err != nil {
		t.Fatal(err)
	}
	return did.Dot
}
