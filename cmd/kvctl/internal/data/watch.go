package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// watching holds the arguments and flags of the watch command, and its progress.
type watching struct {
	access
	keyspace string
	q        store.WatchQuery
	progress bool
	initial  bool
	group    int // shard, -1 for all
	most     int // number of changes after which the watch ends; 0: never
	since    string
	resume   bool     // the watch begins after since
	command  []string // runs for each event, which is then not printed
	mode     store.Mode
	policy   store.Policy

	count int
	last  client.Change
	seen  map[uint32]bool // the shards of the groups whose changes were handled

	scanned    map[uint32]uint64 // cp, --initial: the revision of the current values, by shard
	amidValues bool              // --initial: not all current values were handled yet
}

// watchLine is a change in -o json.
type watchLine struct {
	replies.Change
	Initial bool `json:"initial,omitempty"` // it is a current value of --initial
}

// watchEnd is the last line of the output in -o json.
type watchEnd struct {
	Outcome  store.Outcome  `json:"outcome"`
	Count    int            `json:"count"`
	Revision uint64         `json:"revision,omitempty"` // of the last change, if all came from one group
	Token    string         `json:"token,omitempty"`    // ap: for --since
	Error    *cli.ErrorJSON `json:"error,omitempty"`
}

// Watch returns the command kvctl watch.
func (cs *Commands) Watch() *cobra.Command {
	w := &watching{access: cs.access()}
	cmd := &cobra.Command{
		Use: "watch KEYSPACE/KEY [-- COMMAND ARGS…] | KEYSPACE --prefix P | KEYSPACE --all", Short: "follow changes, each once and in order",
		Args: func(cmd *cobra.Command, args []string) error {
			own, _ := cutCommand(cmd, args)
			return cli.RangeArgs(1, 1)(cmd, own)
		},
		Annotations: map[string]string{hasBarePrefix: "yes", takesCommand: "yes"},
		Long: `watch prints every change of a key, a prefix or a keyspace, once and in order, until it is
interrupted, has printed --count changes, or --timeout has passed. It continues if a node fails.

It begins with the next change. With --initial it first shows the current value of each key as a put, which
counts as a change, and then every later change. With --from 17 it begins at revision 17. A group
keeps only recent changes; if older ones are requested, watch fails with Compacted.

An ap keyspace has no revisions. There watch prints each write once, in the order in which the replica
applied it, with the content of the key after the write. --since continues after a token from another
watch, or from the last line of a scan (-o json). --from 1 begins with the first write that is still in
the log.

With a command after --, in any of these forms, watch runs it for each changed key in place of
printing the change. KEYSPACE/FOLDER/ then means all keys below that folder. The command runs without a
shell, one run at a time. It reads the exact bytes of the value from standard input, and finds in its
environment:

  KV_WATCH_EVENT      put, delete or expire
  KV_WATCH_KEYSPACE   the keyspace
  KV_WATCH_KEY        the key; KV_WATCH_KEY_BASE64 in its place if it has a NUL
  KV_WATCH_VALUE      the value, only if it is UTF-8 without a NUL and at most 16 KiB
  KV_WATCH_INPUT      of a put: value, or json for siblings, sets and maps
  KV_WATCH_REVISION   cp: the revision; the keys of a transaction have the same

If the command fails, watch exits with its status. When watch is stopped, a running command gets SIGTERM,
and SIGKILL after five seconds.`,
		Example: `  kvctl watch config/flags
  kvctl watch config --prefix service/ --from 1 --count 10 -o json
  kvctl watch config/approved --initial --count 1 --timeout 10m
  kvctl watch config/service/ --prefix
  kvctl watch carts --all --since "$TOKEN"
  kvctl watch config --all --progress
  kvctl watch config/nginx/ -- nginx -s reload
  kvctl watch config --prefix flags/ -- sh -c 'echo "$KV_WATCH_EVENT $KV_WATCH_KEY"'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			w.resume = cmd.Flags().Changed("since")
			if _, w.command = cutCommand(cmd, args); len(w.command) > 0 {
				interruptOnHangup(cmd.Context())
			}
			return w.run(cmd.Context(), args[0])
		},
	}
	w.flags(cmd, 0, "stop after this time (default: never)")
	f := cmd.Flags()
	f.StringVar(&w.q.Prefix, "prefix", "", "keys with this prefix; without a value, keys that begin with KEYSPACE/KEY")
	f.BoolVar(&w.q.All, "all", false, "every key")
	f.BoolVar(&w.initial, "initial", false, "begin with the current values")
	f.Uint64Var(&w.q.From, "from", 0, "begin at this revision (default: the next change)")
	f.StringVar(&w.since, "since", "", "ap: continue after this token")
	f.BoolVar(&w.progress, "progress", false, "also report progress while nothing changes")
	f.IntVar(&w.most, "count", 0, "exit after this many changes")
	f.IntVar(&w.group, "group", -1, "only this group, by its number (default: all)")
	return cmd
}

// cutCommand splits the arguments of watch into its own and the command after --. A -- before the first argument
// only ends the flags.
func cutCommand(cmd *cobra.Command, args []string) (own, command []string) {
	if dash := cmd.ArgsLenAtDash(); dash > 0 {
		return args[:dash], args[dash:]
	}
	return args, nil
}

func (w *watching) run(ctx context.Context, place string) (err error) {
	if w.keyspace, w.q.Key, err = cli.SplitKeyspace(place); err != nil {
		return err
	}
	if w.q.Prefix == barePrefix || w.q.Prefix == "" && len(w.command) > 0 && !w.q.All && strings.HasSuffix(place, "/") {
		w.q.Key, w.q.Prefix, w.q.All = "", w.q.Key, w.q.All || w.q.Key == ""
	}
	if err := w.check(); err != nil {
		return err
	}
	noteFolder(w.ui, "watch", w.keyspace, w.q.Key, "is one key, not a prefix")
	noteStar(w.ui, "watch", w.keyspace, "key", w.q.Key)
	noteStar(w.ui, "watch", w.keyspace, "prefix", w.q.Prefix)
	if w.timeout > 0 {
		bounded, cancel := context.WithTimeout(ctx, w.timeout)
		defer cancel()
		ctx, w.timeout = bounded, 0
	}
	return w.enter(ctx, w.keyspace, func(c *client.Client, k *client.Keyspace, opts []client.Option) error {
		err := w.watch(ctx, c, k, opts)
		w.settle()
		return w.end(w.advise(err))
	})
}

// watch establishes the watch, and handles the current values of --initial and then the changes.
func (w *watching) watch(ctx context.Context, c *client.Client, k *client.Keyspace, opts []client.Option) (err error) {
	if w.mode, err = k.Mode(ctx); err != nil {
		return err
	}
	if w.policy, err = k.Policy(ctx); err != nil {
		return err
	}
	var values *client.Scanner
	var stream *client.Watch
	if w.initial {
		values, stream, err = w.openWithValues(ctx, c, k, opts)
	} else {
		stream, err = k.Watch(ctx, w.q, w.watchOptions(opts)...)
	}
	if err != nil {
		return err
	}
	defer stream.Close()
	w.seen = make(map[uint32]bool)
	if w.initial {
		err = w.handleValues(ctx, values)
		values.Close()
	}
	if err == nil {
		err = w.follow(ctx, stream)
	}
	return w.stopped(ctx, err)
}

// watchOptions returns opts with the options of the watch's own flags.
func (w *watching) watchOptions(opts []client.Option) []client.Option {
	opts = slices.Clip(opts)
	if w.progress {
		opts = append(opts, client.Progress())
	}
	if w.group >= 0 {
		opts = append(opts, client.InGroup(uint32(w.group)))
	}
	if w.resume {
		opts = append(opts, client.Since(w.since))
	}
	return opts
}

func (w *watching) check() error {
	if len(w.command) > 0 && w.ui.Prompt != nil {
		return cli.Invalid("the demo's shell starts no programs", "watch without a command, or kvctl watch in another terminal")
	}
	if err := cmp.Or(w.checkTimeout(true), checkCommand(w.command)); err != nil {
		return err
	}
	if w.initial && (w.q.From > 0 || w.resume) {
		return cli.Invalid("--initial cannot be combined with --from or --since", "only one of them")
	}
	if w.most < 0 {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--count %d must not be below 0", w.most), Try: "--count 10"}
	}
	return withHint(contract.CheckWatch(w.q), func(e *store.Error) {
		e.Try = "kvctl watch KEYSPACE/KEY, or KEYSPACE with --prefix P or with --all"
	})
}

// follow handles changes until there are enough, or until an error or the end of ctx.
func (w *watching) follow(ctx context.Context, stream *client.Watch) error {
	for !w.hasEnough() {
		change, err := stream.Next(ctx)
		if err != nil && ctx.Err() == nil && store.AsError(err).Retryable() { // the watch goes on
			w.ui.Progress("%s", cli.OneLine(err))
			continue
		}
		if err != nil {
			return err
		}
		if w.inScan(change) {
			continue
		}
		if err := w.handle(ctx, change); err != nil {
			return err
		}
		w.seen[change.Group.Shard], w.last = true, change
		if len(change.Events) > 0 {
			w.count++
		}
	}
	return nil
}

// hasEnough reports whether --count changes were handled.
func (w *watching) hasEnough() bool { return w.most > 0 && w.count >= w.most }

// stopped returns the result of a watch that has begun, and has returned err. The end of ctx is an error only for a
// watch that lacks some of its --count changes.
func (w *watching) stopped(ctx context.Context, err error) error {
	lacking := fmt.Sprintf("after %s; --count is %d", format.Count(w.count, "change"), w.most)
	switch {
	case err == nil || ctx.Err() == nil:
		return err
	case w.most == 0:
		w.ui.AcceptInterrupt()
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return &store.Error{Code: store.Unavailable, Op: "watch", Msg: "the timeout passed " + lacking, Try: "a longer --timeout"}
	}
	return &store.Error{Code: store.Canceled, Op: "watch", Msg: "interrupted " + lacking}
}

// handle prints a change, or runs the command for it.
func (w *watching) handle(ctx context.Context, change client.Change) error {
	if len(w.command) == 0 || len(change.Events) == 0 {
		w.show(change)
		return w.ui.OutputError()
	}
	err := w.runCommand(ctx, change)
	if err != nil && interrupted(ctx) {
		w.ui.Progress("(the command was stopped before it had handled the last change)")
	}
	return err
}

func (w *watching) show(change client.Change) {
	if w.ui.WantsJSON() {
		line := replies.ChangeOf(change, w.mode)
		line.Token = change.Resume
		if w.amidValues {
			line.Events[0].Replaced = nil // a scan does not tell
		}
		w.ui.PrintJSON(watchLine{line, w.amidValues})
		return
	}
	if len(change.Events) == 0 {
		fmt.Fprintf(w.ui.Out, "%d\t(progress: everything up to this revision of group %v was printed)\n", change.Revision, change.Group)
	}
	for _, e := range change.Events {
		fmt.Fprintln(w.ui.Out, eventLine(change.Revision, e, w.mode))
	}
}

// end prints the last line: the totals or the error.
func (w *watching) end(err error) error {
	end := watchEnd{Outcome: cli.OutcomeOf(err), Count: w.count, Error: cli.Describe(err)}
	if w.mode == store.AP {
		end.Token = w.last.Resume
	} else if len(w.seen) == 1 {
		end.Revision = w.last.Revision
	}
	return w.ui.Finish(end, err, func() {
		switch {
		case end.Revision > 0:
			w.ui.Progress("(%s; to continue: --from %d)", format.Count(w.count, "change"), end.Revision+1)
		case end.Token != "":
			w.ui.Progress("(%s; to continue: --since %s)", format.Count(w.count, "change"), end.Token)
		default:
			w.ui.Progress("(%s)", format.Count(w.count, "change"))
		}
	})
}

// advise replaces the hints of the Go client with kvctl commands and flags.
func (w *watching) advise(err error) error {
	return withHint(err, func(e *store.Error) {
		switch {
		case e.Code == store.Compacted && w.initial:
			e.Try = "the same again: it begins with the values that are current then"
		case e.Code == store.Compacted && w.mode == store.AP:
			e.Try = fmt.Sprintf("kvctl scan %s -o json, and kvctl watch --since with the token in its last line", w.keyspace)
		case e.Code == store.Invalid && w.mode == store.AP && w.q.From > 0:
			e.Try = "--since with a token from a watch or a scan, or --from 1"
		case e.Code == store.Compacted:
			e.Try = fmt.Sprintf("kvctl scan %s, and kvctl watch --from the revision after the one that it prints", w.keyspace)
		case e.Code == store.Invalid && w.mode == store.CP && w.resume:
			e.Try = "--from with the last seen revision plus one, in place of --since"
		case e.Code == store.Invalid && w.q.From > 0 && e.Node == "":
			e.Try = "--group N, or a --prefix with a {tag}: a revision belongs to one group"
		case e.Code == store.Invalid && w.q.From > 0:
			e.Try = "without --from, to begin with the next change"
		}
	})
}
