package nemesis

import (
	"context"
	"errors"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// Timing of a stall.
const (
	stallSyncDelay = time.Hour       // until it is healed
	stallWriteWait = 2 * time.Second // for Raft's goroutine to have something to write
	stallSendWait  = 150 * time.Millisecond
	stallLinkDelay = time.Minute // delays later messages to the leader, which no longer matter
	// Raft gives up a request after two seconds, and then ignores the answer that was held back.
	// The heal must come before that.
	stallTime        = 400 * time.Millisecond
	stallRenewWait   = 5 * time.Millisecond
	stallConfirmWait = 5 * time.Millisecond
	stallLastWait    = 50 * time.Millisecond
)

// stall makes a leader believe that it still leads after it was replaced, as a pause of its process
// does. The disk of the leader hangs, which blocks Raft's goroutine, so the leader cannot step
// down. The others answer its pending requests, but the links hold the answers back. Then
// everything it sends is dropped, and the others elect a new leader.
//
// The heal first releases the answers of some nodes, which renew the lease before the leader goes
// on. Then it releases those of the others, while the leader may be confirming that it still leads.
// The leader must not accept answers that old as proof.
func (n *nemesis) stall(ctx context.Context, leader string) fault {
	disks := n.cluster.(Disks)
	others := n.view.without(leader)
	before, synced := n.view.groups(ctx), disks.SlowSyncs(ctx, leader)
	answers := between(others, []string{leader})
	questions := between([]string{leader}, others)
	released := false
	return fault{
		detail:    link.FormatPartition([]string{leader}, others),
		healAfter: stallTime,
		begin: func(ctx context.Context) error {
			if err := disks.SlowDisk(ctx, leader, stallSyncDelay); err != nil {
				return err
			}
			for waited := time.Duration(0); disks.SlowSyncs(ctx, leader) == synced && waited < stallWriteWait; waited += pollInterval {
				_ = sleep.For(ctx, pollInterval)
			}
			if err := n.cluster.SetFaults(ctx, answers); err != nil {
				return err
			}
			_ = sleep.For(ctx, stallSendWait)
			for i := range answers {
				answers[i].Delay = stallLinkDelay
			}
			return n.cluster.SetFaults(ctx, append(answers, questions...))
		},
		effect: func(ctx context.Context) string {
			if disks.SlowSyncs(ctx, leader) == synced {
				return ""
			}
			return n.view.superseded(ctx, leader, before)
		},
		heal: func(ctx context.Context) error {
			if released { // another attempt must not cut the links again, or they may never recover
				return errors.Join(disks.SlowDisk(ctx, leader, 0), n.cluster.SetFaults(ctx, nil), n.view.verifyLinks(ctx))
			}
			released = true
			half := len(answers) / 2
			release := func(answers []link.Rule) []link.Rule {
				for i := range answers {
					answers[i].Action = link.Pass
				}
				return answers
			}
			release(answers[:half])
			err := n.cluster.SetFaults(ctx, append(answers, questions...))
			_ = sleep.For(ctx, stallRenewWait)
			err = errors.Join(err, disks.SlowDisk(ctx, leader, 0))
			_ = sleep.For(ctx, stallConfirmWait)
			release(answers)
			err = errors.Join(err, n.cluster.SetFaults(ctx, append(answers, questions...)))
			_ = sleep.For(ctx, stallLastWait)
			return errors.Join(err, n.cluster.SetFaults(ctx, nil), n.view.verifyLinks(ctx))
		},
	}
}
