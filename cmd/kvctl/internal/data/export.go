package data

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/rowfile"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/transfer"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// transferPatience is the default --timeout of an export or an import. It outlasts an election and
// the restart of a node.
const transferPatience = 30 * time.Second

// transferring holds what export and import have in common.
type transferring struct {
	access
	allowStale bool
	prefix     string // of an export
}

// addFlags adds the common flags. stale is the description of --allow-stale.
func (t *transferring) addFlags(cmd *cobra.Command, stale string) {
	cmd.Flags().DurationVar(&t.timeout, "timeout", transferPatience, "how long to try each call; the whole command has no limit")
	t.flagGiven = cmd.Flags().Changed
	cmd.Flags().BoolVar(&t.allowStale, "allow-stale", false, stale)
}

// withKeyspace checks the common arguments, opens a client and calls do.
func (t *transferring) withKeyspace(ctx context.Context, name string, do func(context.Context, *transfer.Keyspace) error) error {
	if err := errors.Join(contract.CheckName("keyspace", name), t.checkTimeout(false)); err != nil {
		return err
	}
	if !t.flagGiven("timeout") {
		ctx = protocol.WithSoftTimeouts(ctx)
	}
	return t.target.WithClient(ctx, "", func(c *client.Client) error {
		k, err := transfer.Open(ctx, c, name, transfer.Options{Timeout: t.timeout, AllowStale: t.allowStale, Prefix: t.prefix, Warn: t.warn})
		if err != nil {
			return err
		}
		return do(ctx, k)
	})
}

func (t *transferring) warn(text string) {
	t.ui.Progress("warning: %s", cli.EscapeFor(t.ui.Err, text))
}

// exportedJSON is the output of export with -o json.
type exportedJSON struct {
	Outcome  store.Outcome `json:"outcome"`
	File     string        `json:"file"`
	Keyspace string        `json:"keyspace"`
	Keys     uint64        `json:"keys"`
	Bytes    int64         `json:"bytes"`
}

// Export returns the command kvctl export.
func (cs *Commands) Export() *cobra.Command {
	t := &transferring{access: cs.access()}
	file := cs.ui.NewOutputFile()
	cmd := &cobra.Command{
		Use: "export KEYSPACE [FILE]", Short: "write all keys as JSON lines", Args: cli.RangeArgs(1, 2),
		Long: `export writes a line of JSON for each key of a keyspace, in key order, which kvctl import reads back
exactly: values, TTLs, siblings, counters, sets and maps. Equal data gives equal files, except for
the time that TTLs have left. Revisions and leases are not exported; a key on a lease gets a TTL.

The export has every write that was acknowledged before it began. Each group is read at its own
instant. Without FILE, or with -, the lines go to standard output. A file appears whole or not at all.`,
		Example: `  kvctl export orders orders.jsonl
  kvctl export orders | kvctl import orders-16 -
  kvctl export orders-old --prefix eu/ | kvctl import orders -`,
		RunE: func(cmd *cobra.Command, args []string) error {
			out := exportedJSON{Outcome: store.OK, File: cli.StandardStream, Keyspace: args[0]}
			if len(args) == 2 {
				out.File = args[1]
			}
			if err := file.Select(out.File); err != nil {
				return err
			}
			// Write comes first, so that a stream is marked as incomplete if the cluster cannot be reached.
			if err := file.Write(cmd.Context(), func(w io.Writer) error { return t.export(cmd.Context(), w, &out) }); err != nil {
				return err
			}
			return cs.ui.Show(out, func() {
				fmt.Fprintf(cs.ui.Out, "%s %s of keyspace %s exported to %s\n", cs.ui.Green("✓"), format.Count(int(out.Keys), "key"), out.Keyspace, file)
			})
		},
	}
	file.AddFlags(cmd)
	cmd.Flags().StringVar(&t.prefix, "prefix", "", "export only the keys that begin with this")
	t.addFlags(cmd, "ap: export even if a replica is unreachable; recent writes may be missing")
	return cmd
}

// export writes the lines of a keyspace to w, and counts them in out. After a failure the last line
// says so, for the reader of a stream.
func (t *transferring) export(ctx context.Context, w io.Writer, out *exportedJSON) error {
	lines := bufio.NewWriterSize(w, 64<<10)
	report := t.ui.ProgressEvery(time.Second)
	err := t.withKeyspace(ctx, out.Keyspace, func(ctx context.Context, k *transfer.Keyspace) error {
		return k.Export(ctx, func(row rowfile.Row) error {
			n, err := lines.Write(rowfile.AppendJSON(lines.AvailableBuffer(), row))
			out.Keys, out.Bytes = out.Keys+1, out.Bytes+int64(n)
			report("(%d keys exported so far)", out.Keys)
			return err
		})
	})
	if err != nil {
		_, _ = lines.Write(rowfile.AppendIncomplete(nil, cli.OneLine(err))) // the stream may be what has failed
		_ = lines.Flush()
		return err
	}
	return lines.Flush()
}
