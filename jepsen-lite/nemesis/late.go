package nemesis

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/link"
)

// Ranges of the fault late. The delay is longer than nodes wait for an answer.
const (
	minLateness = 2500 * time.Millisecond
	maxLateness = 4 * time.Second
	minPulse    = 2 * time.Millisecond
	maxPulse    = 30 * time.Millisecond
)

// late delays the traffic to a node during short pulses. The senders abandon the delayed connections and
// open new ones, and the old ones deliver seconds later. The node is cut off first, so that snapshots
// are among the messages.
func (n *nemesis) late(ctx context.Context, node string, hold time.Duration) fault {
	rule := link.Rule{From: link.Any, To: node, Delay: n.randomTime(minLateness, maxLateness).Round(time.Millisecond)}
	pulse, f := n.randomTime(minPulse, maxPulse), n.partition(ctx, []string{node})
	cut, whole, before, stop := f.begin, f.heal, n.linkFaults(ctx), func() {}
	f.detail = fmt.Sprintf("connections to %s deliver %v late", node, rule.Delay)
	f.begin = func(ctx context.Context) error {
		if err := errors.Join(cut(ctx), wait(ctx, hold/4)); err != nil {
			return err
		}
		life, cancel := context.WithCancel(ctx)
		done := make(chan struct{})
		stop = func() { cancel(); <-done }
		go func() {
			defer close(done)
			for life.Err() == nil { // effect checks that the rules were set
				_, _ = n.cluster.SetFaults(ctx, []link.Rule{rule}), wait(life, pulse)
				_, _ = n.cluster.SetFaults(ctx, nil), wait(life, 8*pulse)
			}
		}()
		return nil
	}
	f.effect = func(ctx context.Context) string {
		var more uint64
		for node, now := range n.linkFaults(ctx) {
			more = max(more, growth(before[node].GetDelayed(), now.GetDelayed()))
		}
		if more == 0 {
			return ""
		}
		return fmt.Sprintf("%d writes and packets came late", more)
	}
	f.heal = func(ctx context.Context) error {
		stop()
		return whole(ctx)
	}
	return f
}
