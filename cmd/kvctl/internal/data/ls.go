package data

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/browse"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// listing holds the arguments and flags of the ls command. Without --folders it is a scan.
type listing struct {
	scan
	folders bool
}

// entryLine is the line of a key or a folder in -o json.
type entryLine struct {
	Key    string `json:"key"`
	Folder bool   `json:"folder"`
}

// levelEnd is the last line of ls --folders in -o json.
type levelEnd struct {
	Outcome store.Outcome  `json:"outcome"`
	Keys    int            `json:"keys"`
	Folders int            `json:"folders"`
	More    string         `json:"more,omitempty"` // first entry beyond the limit
	Error   *cli.ErrorJSON `json:"error,omitempty"`
}

// List returns the command kvctl ls. Without an argument it runs the command keyspaces.
func (cs *Commands) List(keyspaces *cobra.Command) *cobra.Command {
	l := &listing{scan: scan{access: cs.access()}}
	cmd := l.command()
	cmd.Use, cmd.Aliases, cmd.Args = "ls [KEYSPACE[/PREFIX]]", []string{"keys"}, cli.RangeArgs(0, 1)
	cmd.Short = "list keyspaces, keys or folders"
	cmd.Long = `ls lists the keyspaces, or all keys with a prefix.

With --folders it lists one level. Keys that are equal up to their next "/" are a folder, which gets one
line that ends with "/". The keys below a folder are not read.`
	cmd.Example = `  kvctl ls
  kvctl ls orders --folders
  kvctl ls orders/eu/ --folders -o json
  kvctl ls orders/eu/`
	cmd.Flags().BoolVar(&l.folders, "folders", false, `list one level, with a line for each folder`)
	cmd.Flag("keys-only").Hidden = true // it is the default
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		place := strings.TrimSuffix(strings.Join(args, ""), "*") // of "keys *"
		if place == "" {
			return keyspaces.RunE(cmd, nil)
		}
		keyspace, prefix, _ := strings.Cut(place, "/")
		l.q.Prefix = prefix + l.q.Prefix
		if !l.folders {
			l.q.KeysOnly = l.q.KeysOnly || !cmd.Flags().Changed("count")
			return l.run(cmd.Context(), keyspace)
		}
		for _, flag := range []string{"to", "reverse", "count", "page", "explain"} {
			if cmd.Flags().Changed(flag) {
				return &store.Error{Code: store.Invalid, Msg: "--folders cannot be combined with --" + flag, Try: "the command without one of them"}
			}
		}
		return l.runFolders(cmd.Context(), keyspace)
	}
	return cmd
}

func (l *listing) runFolders(ctx context.Context, keyspace string) error {
	level, err := cli.LevelOptions(l.level)
	if err = cmp.Or(contract.CheckName("keyspace", keyspace), err, l.check()); err != nil {
		return err
	}
	return l.enter(ctx, keyspace, func(_ *client.Client, k *client.Keyspace, opts []client.Option) error {
		if l.group >= 0 {
			opts = append(opts, client.InGroup(uint32(l.group)))
		}
		end := &levelEnd{}
		err := l.printLevel(ctx, k, append(opts, level...), end)
		l.settle()
		err = withHint(err, func(e *store.Error) {
			if e.Code == store.Compacted {
				e.Try = "the command again"
			}
		})
		end.Outcome, end.Error = cli.OutcomeOf(err), cli.Describe(err)
		return l.ui.Finish(end, err, func() {
			l.ui.Progress("(%s, %s)", format.Count(end.Folders, "folder"), format.Count(end.Keys, "key"))
			if end.More != "" {
				l.ui.Progress("there is more, beginning with %s", shown([]byte(end.More)))
			}
		})
	})
}

// printLevel prints the entries up to the limit, and counts them in end.
func (l *listing) printLevel(ctx context.Context, k *client.Keyspace, opts []client.Option, end *levelEnd) error {
	for entry, err := range browse.Level(ctx, k, l.q.Prefix, "", opts...) {
		switch {
		case err != nil:
			return err
		case l.q.Limit > 0 && end.Keys+end.Folders == l.q.Limit:
			end.More = entry.Key
			return nil
		case entry.Folder:
			end.Folders++
		default:
			end.Keys++
		}
		if l.ui.WantsJSON() {
			l.ui.PrintJSON(entryLine(entry))
		} else {
			fmt.Fprintln(l.ui.Out, shown([]byte(entry.Key)))
		}
	}
	return nil
}
