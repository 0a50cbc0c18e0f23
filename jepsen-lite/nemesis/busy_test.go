package nemesis_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
)

// mustHaveEffect injects one kind of fault for a short time, and expects that its effect is seen.
func mustHaveEffect(t *testing.T, cluster nemesis.Cluster, fault string) {
	t.Helper()
	cfg := nemesis.Config{Faults: []string{fault}, Duration: 6 * time.Second, Seed: 1}
	result := nemesis.Run(t.Context(), cluster, cfg, history.NewRecorder(&bytes.Buffer{}))
	if result.Wrong != "" || len(result.Done) == 0 {
		t.Errorf("%s: %v", result.Wrong, result)
	}
}

// slowFirstAnswer is a cluster whose first answer is later than any answer of a starved node.
type slowFirstAnswer struct {
	*fake
	asked bool
}

func (c *slowFirstAnswer) Admin(name string) (kvpb.AdminClient, error) {
	if !c.asked {
		c.asked, c.busy = true, time.Now().Add(200*time.Millisecond)
	}
	return c.fake.Admin(name)
}

func TestStarvedNodeIsNotComparedWithOneSlowAnswer(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		f := newFake()
		f.pauseable = true
		mustHaveEffect(t, &slowFirstAnswer{fake: f}, nemesis.CPU)
	})
}

// slowCollector is a cluster with so little processor time that a node without enough memory
// collects garbage only ten times per second.
type slowCollector struct{ *fake }

func (c slowCollector) Collections(_ context.Context, name string) (uint64, error) {
	if c.lowMemory[name] {
		c.collected += 5
	}
	return c.collected, nil
}

func TestLackOfMemoryIsSeenOnABusyMachine(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		mustHaveEffect(t, slowCollector{newFake()}, nemesis.Memory)
	})
}

// silentAfterFault is a cluster whose nodes cannot be asked for five seconds after a fault has
// begun.
type silentAfterFault struct{ *fake }

func (c silentAfterFault) silence() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.busy.IsZero() {
		c.busy = time.Now().Add(5 * time.Second)
	}
}

func (c silentAfterFault) Pause(ctx context.Context, name string) error {
	c.silence()
	return c.fake.Pause(ctx, name)
}

func (c silentAfterFault) RestartWithin(ctx context.Context, bytes int64, name string) error {
	c.silence()
	return c.fake.RestartWithin(ctx, bytes, name)
}

func (c silentAfterFault) Collections(ctx context.Context, name string) (uint64, error) {
	if time.Now().Before(c.busy) {
		return 0, context.DeadlineExceeded
	}
	return c.fake.Collections(ctx, name)
}

func TestFaultLastsUntilItsEffectCanBeMeasured(t *testing.T) {
	for _, fault := range []string{nemesis.CPU, nemesis.Memory} {
		linktest.Bubble(t, func(t *testing.T) {
			f := newFake()
			f.pauseable = true
			mustHaveEffect(t, silentAfterFault{f}, fault)
		})
	}
}
