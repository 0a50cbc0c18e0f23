package data

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/frontend/browse"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// keyHistory holds the flags of the history command.
type keyHistory struct {
	operation
	limit int
}

// historyLine is the line of a change, or of a gap, in -o json.
type historyLine struct {
	Revision       uint64 `json:"revision"`
	Gap            bool   `json:"gap,omitempty"`
	*replies.Event        // nil for a gap
}

// historyEnd is the last line of the output in -o json.
type historyEnd struct {
	Outcome  store.Outcome  `json:"outcome"`
	Count    int            `json:"count"`
	Complete bool           `json:"complete"`
	From     uint64         `json:"from,omitempty"`    // the first revision that is kept, if earlier ones are not
	Omitted  int            `json:"omitted,omitempty"` // because of --limit
	Error    *cli.ErrorJSON `json:"error,omitempty"`
}

// History returns the command kvctl history.
func (cs *Commands) History() *cobra.Command {
	h := &keyHistory{operation: operation{access: cs.access()}}
	cmd := &cobra.Command{
		Use: "history KEYSPACE/KEY", Short: "print the recent changes of a key, newest first", Args: cli.RangeArgs(1, 1),
		Long: `history prints the changes of a key that its group still has, newest first, in the form of kvctl
watch. Then it says how far back they go. A group keeps only its recent changes, so this is not a backup.

An ap keyspace has no revisions. There the number counts the writes of the group, in the order in which
one replica applied them, and the line has all values of the key after the write. Such a history is
called complete only if all replicas respond and the durability is fsync.`,
		Example: `  kvctl history config/flags/dark-mode
  kvctl history carts/user-7 --limit 5 -o json`,
		RunE: func(cmd *cobra.Command, args []string) error { return h.run(cmd.Context(), args[0]) },
	}
	h.flags(cmd, patience, "how long to try each step")
	cmd.Flags().IntVar(&h.limit, "limit", 100, "maximum number of changes; 0 means no limit")
	return cmd
}

func (h *keyHistory) run(ctx context.Context, place string) error {
	err := h.place(place)
	if h.limit < 0 {
		err = &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--limit %d must not be below 0", h.limit), Try: "--limit 100"}
	}
	if err = cmp.Or(err, h.checkTimeout(false)); err != nil {
		return err
	}
	return h.enter(ctx, h.keyspace, func(c *client.Client, _ *client.Keyspace, opts []client.Option) error {
		history, err := browse.HistoryOf(ctx, c, h.keyspace, h.key, h.limit, opts...)
		h.settle()
		err = withHint(err, func(e *store.Error) {
			if e.Code == store.Compacted {
				e.Try = "the command again"
			}
		})
		end := historyEnd{
			Outcome: cli.OutcomeOf(err), Complete: err == nil && history.Complete(), From: history.From, Omitted: history.Omitted,
			Error: cli.Describe(err),
		}
		if len(history.Changes) > 0 && !h.ui.WantsJSON() && cli.IsTerminal(h.ui.Out) {
			fmt.Fprintln(h.ui.Out, "REV\tKEY\tCHANGE")
		}
		for _, change := range history.Changes {
			h.show(change, history.Mode)
			if !change.Gap {
				end.Count++
			}
		}
		return h.ui.Finish(end, err, func() { h.ui.Progress("(%s. %s)", format.Count(end.Count, "change"), history.Reach()) })
	})
}

func (h *keyHistory) show(c browse.Change, mode store.Mode) {
	switch {
	case h.ui.WantsJSON() && c.Gap:
		h.ui.PrintJSON(historyLine{Revision: c.Revision, Gap: true})
	case h.ui.WantsJSON():
		event := replies.ChangeOf(client.Change{Events: []store.Event{c.Event}}, mode).Events[0]
		h.ui.PrintJSON(historyLine{Revision: c.Revision, Event: &event})
	case c.Gap:
		fmt.Fprintf(h.ui.Out, "%d\t(%s)\n", c.Revision, browse.GapText)
	default:
		fmt.Fprintln(h.ui.Out, eventLine(c.Revision, c.Event, mode))
	}
}

// eventLine returns the line of an event: the revision, the key, and what became of it.
func eventLine(revision uint64, e store.Event, mode store.Mode) string {
	what := "= " + columns(e.Values, e.Fields)
	switch {
	case e.Deleted && e.Expired:
		what = "expired"
	case e.Deleted:
		what = "gone"
	case mode == store.CP:
		what = "= " + shown(e.Value)
	}
	return fmt.Sprintf("%d\t%s\t%s", revision, shown([]byte(e.Key)), what)
}
