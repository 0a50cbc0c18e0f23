package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	keyrange "github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// scanPage is the largest number of items with values that a scan requests at a time.
const scanPage = 256

// scan holds the arguments and flags of the scan command.
type scan struct {
	access
	keyspace string
	q        store.Query // Limit is for the whole scan and may exceed the size of a page
	group    int         // shard, -1 for all

	printed atomic.Uint64 // number of keys
	last    string        // the key that was printed last
}

// scanLine is the line of a key in -o json.
type scanLine struct {
	replies.Item
	Found bool `json:"found"` // always true; the line can be read like that of a get
}

// scanEnd is the last line of a scan in -o json.
type scanEnd struct {
	Outcome    store.Outcome `json:"outcome"`
	Count      uint64        `json:"count"`
	Revision   uint64        `json:"revision,omitempty"` // of the view, if the scan read one group
	Next       string        `json:"next,omitempty"`     // for --page, if the scan read one group
	More       string        `json:"more,omitempty"`     // first key beyond the limit, if the scan read several groups
	OneInstant bool          `json:"one_instant"`        // false: one instant for each group
	Context    string        `json:"context,omitempty"`  // ap: of everything in the view
	Token      string        `json:"token,omitempty"`    // ap: of all that is shown, for watch --since
	replies.Proof
	Error *cli.ErrorJSON `json:"error,omitempty"`
}

// Scan returns the command kvctl scan.
func (cs *Commands) Scan() *cobra.Command { return (&scan{access: cs.access()}).command() }

func (s *scan) command() *cobra.Command {
	cmd := &cobra.Command{
		Use: "scan KEYSPACE[/FROM]", Short: "read a range in key order", Args: cli.RangeArgs(1, 1),
		Long: `scan reads a range in key order and prints a line for each key: the key, a tab, the value.

A scan of one group reads a single view, at one revision or one vector, however long it takes. A
scan of several groups merges them in key order and reads each group at its own instant.

The output may wait for a pager for up to an hour at a time, or less while the node writes much. If
the view is lost, the error says how to read the remaining keys, at a later instant.

If --limit stops a scan of one group, the output has a token for --page. The next page reads the same
view, which the node keeps for a minute. If --limit stops a scan of several groups, the output has the
next key; use --group to read one group in pages.`,
		Example: `  kvctl scan orders --prefix 2026- --limit 100
  kvctl scan orders/k100 --to k200 --keys-only
  kvctl scan orders --count -o json`,
		RunE: func(cmd *cobra.Command, args []string) error { return s.run(cmd.Context(), args[0]) },
	}
	s.flags(cmd, patience, "how long to try each page")
	s.explainFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&s.q.Prefix, "prefix", "", "only keys with this prefix")
	f.StringVar(&s.q.To, "to", "", "only keys below this one")
	f.IntVar(&s.q.Limit, "limit", 0, "maximum number of keys (default: all)")
	f.BoolVar(&s.q.Reverse, "reverse", false, "in reverse key order")
	f.BoolVar(&s.q.KeysOnly, "keys-only", false, "omit the values")
	f.BoolVar(&s.q.Count, "count", false, "print only the number of keys")
	f.StringVar(&s.q.Page, "page", "", "continue an earlier scan with the same flags: the token that it printed")
	f.IntVar(&s.group, "group", -1, "only this group, by its number (default: all)")
	levelFlag(cmd, &s.level)
	return cmd
}

func (s *scan) run(ctx context.Context, place string) (err error) {
	if s.keyspace, s.q.Key, err = cli.SplitKeyspace(place); err != nil {
		return err
	}
	level, err := cli.LevelOptions(s.level)
	if err = cmp.Or(err, s.check()); err != nil {
		return err
	}
	return s.enter(ctx, s.keyspace, func(c *client.Client, k *client.Keyspace, opts []client.Option) error {
		opts = append(opts, level...)
		var reader *client.Session
		if s.file == nil { // the token of a --session would cover more than this view
			reader = c.NewSession()
			opts = append(opts, client.In(reader))
		}
		if s.group >= 0 {
			opts = append(opts, client.InGroup(uint32(s.group)))
		}
		end := &scanEnd{OneInstant: true}
		err := s.printPages(ctx, c, k, opts, end)
		if mode, _ := k.Mode(ctx); err == nil && mode == store.AP && reader != nil {
			end.Token = reader.Token()
		}
		s.settle()
		if err = s.end(end, s.advise(err)); err == nil && s.q.Prefix == "" && s.q.To == "" {
			noteFolder(s.ui, "scan", s.keyspace, s.q.Key, "is the first key of the range, not a prefix")
		}
		return err
	})
}

func (s *scan) check() error {
	if err := s.checkTimeout(false); err != nil {
		return err
	}
	switch {
	case s.q.Limit < 0:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--limit %d must not be below 0", s.q.Limit), Try: "--limit 100"}
	case s.q.Count && (s.q.Limit > 0 || s.q.Page != "" || s.q.Reverse || s.q.KeysOnly):
		return &store.Error{Code: store.Invalid, Msg: "--count counts the whole range: it has no limit, no page and no order", Try: "--count with --prefix, --to, or a first key"}
	}
	return nil
}

// printPages prints the range page by page and holds one page in memory. If the range spans several
// groups, the client refuses the first page before it sends anything, and merged prints the range
// instead.
func (s *scan) printPages(ctx context.Context, c *client.Client, k *client.Keyspace, opts []client.Option, end *scanEnd) error {
	q, report := s.q, countProgress(s.ui)
	if q.Count {
		q.CountStep = keyrange.CountStep
	}
	holder := &keyrange.Holder{
		Query:    q,
		Consumed: func() (uint64, bool) { return s.printed.Load(), true },
		Send: func(hold store.Query) error {
			_, err := k.Read(ctx, hold, append(slices.Clip(opts), client.In(c.NewSession()))...)
			return err
		},
	}
	defer holder.Stop() // --page may continue in the view
	for {
		q.Limit = s.size(end.Count)
		page, err := k.Read(ctx, q, opts...)
		if errors.Is(err, store.Unsupported) && q.Page == "" {
			return s.merged(ctx, k, opts, end)
		}
		if err != nil {
			return err
		}
		holder.Received(page.Next)
		end.add(page)
		for _, item := range page.Items {
			s.show(item, page.Proof.Role)
		}
		if page.Next == "" || s.q.Limit > 0 && end.Count == uint64(s.q.Limit) {
			return nil
		}
		if q.Page = page.Next; q.Count {
			report(end.Count)
		}
	}
}

// size returns the number of items to request after shown items were printed.
func (s *scan) size(shown uint64) int {
	most := scanPage
	if s.q.KeysOnly {
		most = store.MaxPage
	}
	switch {
	case s.q.Count:
		return 0
	case s.q.Limit > 0:
		return min(most, s.q.Limit-int(shown))
	}
	return most
}

func (e *scanEnd) add(page store.Page) {
	e.Revision, e.Count, e.Next = page.Revision, e.Count+page.Count+uint64(len(page.Items)), page.Next
	if page.Proof.Role == replies.APRole {
		e.Revision, e.Context = 0, replies.EncodeContext(page.Context)
	}
	e.Proof = replies.ProofOf(page.Proof)
}

// merged prints the items of all groups in key order, or only counts them.
func (s *scan) merged(ctx context.Context, k *client.Keyspace, opts []client.Option, end *scanEnd) (err error) {
	end.OneInstant = false
	if s.q.Count {
		end.Count, err = k.Count(ctx, s.q, append(opts, client.OnProgress(countProgress(s.ui)))...)
		return err
	}
	q := s.q
	if q.Limit > 0 {
		q.Limit++ // to see whether there is more
	}
	for item, err := range k.Scan(ctx, q, opts...) {
		if err != nil {
			return err
		}
		if s.q.Limit > 0 && end.Count == uint64(s.q.Limit) {
			end.More = item.Key
			return nil
		}
		end.Count++
		s.show(replies.Scanned(item), item.Proof.Role)
	}
	return nil
}

// countProgress returns a function that prints from time to time how far a count has come.
func countProgress(ui *cli.Console) func(keys uint64) {
	report := ui.ProgressEvery(time.Second)
	return func(keys uint64) { report("(%d keys counted so far)", keys) }
}

// show prints one item. role is the role of the replica that returned it.
func (s *scan) show(item store.Item, role string) {
	defer s.printed.Add(1)
	s.last = item.Key
	if !s.ui.WantsJSON() {
		line := shown([]byte(item.Key))
		if len(item.Values) > 0 {
			line += "\t" + columns(item.Values, item.Fields)
		}
		fmt.Fprintln(s.ui.Out, line)
		return
	}
	s.ui.PrintJSON(scanLine{replies.ItemOf(item, role, s.q.KeysOnly), true})
}

// end prints the last line: the totals or the error.
func (s *scan) end(end *scanEnd, err error) error {
	end.Outcome, end.Error = cli.OutcomeOf(err), cli.Describe(err)
	if s.q.Count {
		end.Next = "" // of a count that has failed; --count takes no --page
	}
	err = s.ui.Finish(end, err, func() {
		if s.q.Count {
			fmt.Fprintln(s.ui.Out, end.Count)
		} else {
			s.ui.Progress("(%s)", end.sentence())
		}
		if end.Next != "" {
			s.ui.Progress("there is more: the same command, with --page %s", end.Next)
		}
		if end.More != "" {
			s.ui.Progress("there is more, beginning with %s; for pages, select one group: --group N, or a --prefix with a {tag}", shown([]byte(end.More)))
		}
	})
	s.printProof(end.Proof)
	return err
}

func (e *scanEnd) sentence() string {
	text := format.Count(int(e.Count), "key")
	switch {
	case !e.OneInstant:
		return text + "; several groups, each read at its own instant"
	case e.Revision > 0:
		return fmt.Sprintf("%s at revision %d", text, e.Revision)
	}
	return text
}

// restHint says how to read the keys that were not printed.
func (s *scan) restHint() string {
	const later = "the remaining keys, at a later instant: the same command without --page, "
	if s.q.Reverse {
		return later + "with --to " + cli.ShellWord(s.last)
	}
	return later + "from " + cli.ShellWord(s.keyspace+"/"+s.last) + ", which repeats that key"
}

// advise replaces the hints of the Go client with kvctl commands and flags.
func (s *scan) advise(err error) error {
	return withHint(err, func(e *store.Error) {
		lost := e.Code == store.Compacted || e.Code == store.Unavailable
		switch {
		case lost && s.last != "" && (s.group < 0 || e.Reason != store.KeyspaceMigrated):
			e.Try = s.restHint()
		case e.Code == store.Compacted:
			e.Try = "the scan again, from its beginning"
		case e.Code == store.Unsupported && s.q.Page != "":
			e.Try = "--group N, or a --prefix with a {tag}"
		}
	})
}
