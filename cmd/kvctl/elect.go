package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/store"
)

// leaderLine is the line that --observe prints with -o json.
type leaderLine struct {
	Outcome store.Outcome `json:"outcome"`
	Found   bool          `json:"found"` // false if nobody leads
	replies.Content
	Fence    string `json:"fence,omitempty"`
	Revision uint64 `json:"revision,omitempty"` // of the fence
	Name     string `json:"name"`
}

func (a *app) electCommand() *cobra.Command {
	h := &holder{access: access{app: a}, what: "leadership"}
	observe, most := false, 0
	cmd := &cobra.Command{
		Use: "elect KEYSPACE NAME VALUE [-- COMMAND ARGS…]", Short: "become the leader under a name, or watch who leads (cp)",
		Long: `elect takes part in an election, waits until it leads, and keeps the leadership. VALUE is
shown to others, for example the leader's address.

With a command, elect runs it while it leads, with KV_FENCE in its environment. The command and
all processes that it has started are ended before the next leader begins. Without a command,
elect leads until Ctrl-C. kvctl lock --help has the details.

With --observe it prints the leader, and then each new one, until Ctrl-C or --count.`,
		Example: `  kvctl elect config scheduler 10.0.0.7:80 -- ./scheduler
  kvctl elect --observe config scheduler
  kvctl elect --observe config scheduler --count 1 -o json`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			if observe {
				if _, err := h.words(cmd, args, 2); err != nil {
					return err
				}
				return h.observe(ctx, most)
			}
			words, err := h.words(cmd, args, 3)
			if err != nil {
				return err
			}
			return h.hold(ctx, func(ctx context.Context, k *client.Keyspace, opts []client.Option) (got holding, err error) {
				l, err := k.Campaign(ctx, h.name, []byte(words[2]), h.ttl, opts...)
				if err != nil {
					return got, err
				}
				return holding{k, l.Fence(), l.Lost(), l.Resign}, nil
			})
		},
	}
	h.holderFlags(cmd)
	f := cmd.Flags()
	f.BoolVar(&observe, "observe", false, "only print who leads")
	f.IntVar(&most, "count", 0, "with --observe: stop after this many lines")
	return cmd
}

// observe prints the leader and each change of it, until it has printed most lines or ctx ends. If
// most is 0, there is no limit.
func (h *holder) observe(ctx context.Context, most int) error {
	if most < 0 || len(h.command) > 0 {
		return unclear("--observe takes no command, and no --count below 0", "kvctl elect --observe KEYSPACE NAME --count 1")
	}
	return h.enter(ctx, h.keyspace, func(_ *client.Client, k *client.Keyspace, opts []client.Option) error {
		n := 0
		for leader, err := range k.Observe(ctx, h.name, opts...) {
			if err != nil && ctx.Err() != nil {
				break
			}
			if err != nil {
				h.settle()
				return err
			}
			h.leads(leader)
			if n++; n == most {
				break
			}
		}
		h.settle()
		return nil
	})
}

func (h *holder) leads(l client.Leader) {
	a := h.app
	line := leaderLine{Outcome: store.OK, Found: l.Found, Name: h.name}
	if l.Found {
		line.SetValue(l.Value)
		line.Fence, line.Revision = fenceText(l.Fence), l.Fence.Revision
	}
	_ = a.show(line, func() {
		if l.Found {
			fmt.Fprintf(a.out, "%s leads\t%s\n", shown(l.Value), line.Fence)
		} else {
			fmt.Fprintln(a.out, "nobody leads")
		}
	})
}
