package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// snapshotPatience is the default timeout of a save or a restore.
const snapshotPatience = 10 * time.Minute

// snapshotContext returns the context of a save or a restore. The default timeout limits the time without progress.
func snapshotContext(cmd *cobra.Command, timeout time.Duration) (context.Context, context.CancelFunc) {
	if cmd.Flags().Changed("timeout") {
		return context.WithTimeout(cmd.Context(), timeout)
	}
	return deadline.WithSoft(cmd.Context(), timeout)
}

// snapshotJSON describes a snapshot file in -o json.
type snapshotJSON struct {
	Outcome  store.Outcome `json:"outcome"`
	File     string        `json:"file"`
	Cluster  string        `json:"cluster"` // ID of the cluster that was saved
	Keyspace string        `json:"keyspace"`
	Keys     uint64        `json:"keys"`
	Bytes    int64         `json:"bytes"`
	Groups   []savedGroup  `json:"groups"`
}

type savedGroup struct {
	Shard    int       `json:"shard"`
	Keys     uint64    `json:"keys"`
	Leases   uint64    `json:"leases"`
	Bytes    int64     `json:"bytes"`
	Revision uint64    `json:"revision"`
	Epoch    uint64    `json:"epoch"`
	Node     string    `json:"node"`
	SavedAt  time.Time `json:"saved_at"`
}

// Snapshot returns the command kvctl snapshot.
func (cs *Commands) Snapshot() *cobra.Command {
	return cli.Group("snapshot", "save, restore and verify a keyspace (cp)", cs.saveCommand(), cs.restoreCommand(), cs.verifyCommand())
}

func (cs *Commands) saveCommand() *cobra.Command {
	file := cs.ui.NewOutputFile()
	file.Binary = true
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: "save KEYSPACE FILE", Short: "save a keyspace while it is in use", Args: cli.RangeArgs(2, 2),
		Long: `save writes the contents of a cp keyspace to a file. Each group is saved at one revision, which
includes every write acknowledged before. Different groups are saved at different instants. The file
appears only when it is complete, verified and synced. The FILE - is standard output. A named pipe or a
device is written to as it is.`,
		Example: `  kvctl snapshot save orders orders.snap
  kvctl snapshot save orders "orders-$(date +%F).snap" -o json
  kvctl snapshot save orders - | ssh vault 'cat >orders.snap'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := snapshotContext(cmd, timeout)
			defer cancel()
			if err := file.Select(args[1]); err != nil {
				return err
			}
			if err := contract.CheckName("keyspace", args[0]); err != nil {
				return err
			}
			return cs.target.WithClient(ctx, "", func(c *client.Client) error { return cs.save(ctx, c.Keyspace(args[0]), file) })
		},
	}
	file.AddFlags(cmd)
	cmd.Flags().DurationVar(&timeout, "timeout", snapshotPatience, "how long it may take")
	return cmd
}

func (cs *Commands) save(ctx context.Context, k *client.Keyspace, file *cli.OutputFile) error {
	var saved client.Snapshot
	err := file.Write(ctx, func(w io.Writer) (err error) {
		if f, ok := w.(*os.File); ok {
			saved, err = cs.saveToFile(ctx, k, f)
		} else {
			saved, err = cs.saveToStream(ctx, k, w)
		}
		return err
	})
	if err != nil {
		return err
	}
	return cs.ui.Show(describeFile(file.Path(), saved), func() {
		fmt.Fprintf(cs.ui.Out, "%s %s: keyspace %s, %s\n", cs.ui.Green("✓"), file, k.Name(), contents(saved))
	})
}

// saveToFile saves the keyspace to f, and reads it back to verify it.
func (cs *Commands) saveToFile(ctx context.Context, k *client.Keyspace, f *os.File) (client.Snapshot, error) {
	meter := cs.ui.NewMeter()
	if err := k.Save(ctx, meteredOutput{f, meter}); err != nil {
		return client.Snapshot{}, err
	}
	return client.VerifySnapshot(io.TeeReader(io.NewSectionReader(f, 0, math.MaxInt64), meter))
}

// saveToStream saves the keyspace to w, and verifies the bytes as they pass.
func (cs *Commands) saveToStream(ctx context.Context, k *client.Keyspace, w io.Writer) (client.Snapshot, error) {
	sent, verifier := io.Pipe()
	done := make(chan error, 1)
	go func() {
		err := k.Save(ctx, io.MultiWriter(w, verifier, cs.ui.NewMeter()))
		done <- errors.Join(err, verifier.Close())
	}()
	saved, err := client.VerifySnapshot(sent)
	sent.CloseWithError(err)
	return saved, cmp.Or(<-done, err)
}

// meteredOutput is a file whose writes are counted. Save needs its methods Seek and Truncate.
type meteredOutput struct {
	*os.File
	meter io.Writer
}

func (f meteredOutput) Write(b []byte) (int, error) { return io.MultiWriter(f.File, f.meter).Write(b) }

func (cs *Commands) verifyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "verify FILE", Short: "verify a snapshot file, without a cluster", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl snapshot verify orders.snap
  kvctl snapshot verify orders.snap -o json
  gunzip <orders.snap.gz | kvctl snapshot verify -`,
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := cs.ui.OpenInput(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			saved, err := cs.verify(cmd.Context(), f)
			if err != nil {
				return err
			}
			return cs.ui.Show(describeFile(args[0], saved), func() { cs.fileTable(cli.InputName(args[0]), saved) })
		},
	}
}

// verify reads a snapshot to its end and returns what it holds.
func (cs *Commands) verify(ctx context.Context, in io.Reader) (client.Snapshot, error) {
	saved, err := client.VerifySnapshot(io.TeeReader(in, cs.ui.NewMeter()))
	return saved, cli.OrInterrupted(ctx, err)
}

func describeFile(path string, f client.Snapshot) snapshotJSON {
	out := snapshotJSON{Outcome: store.OK, File: path, Cluster: f.Cluster, Keyspace: f.Keyspace, Keys: f.Keys(), Groups: []savedGroup{}}
	for n, g := range f.Groups {
		out.Bytes += g.Bytes
		out.Groups = append(out.Groups, savedGroup{n, g.Keys, g.Leases, g.Bytes, g.Revision, g.Epoch, g.Node, g.Saved.UTC()})
	}
	return out
}

func (cs *Commands) fileTable(path string, f client.Snapshot) {
	fmt.Fprintf(cs.ui.Out, "%s %s is sound: keyspace %s of cluster %.8s, %s\n", cs.ui.Green("✓"), path, f.Keyspace, f.Cluster, contents(f))
	rows := [][]string{{"GROUP", "KEYS", "LEASES", "BYTES", "REVISION", "SAVED", "BY"}}
	for n, g := range f.Groups {
		rows = append(rows, []string{
			strconv.Itoa(n), strconv.FormatUint(g.Keys, 10), strconv.FormatUint(g.Leases, 10), strconv.FormatInt(g.Bytes, 10),
			strconv.FormatUint(g.Revision, 10), g.Saved.UTC().Format(time.RFC3339), g.Node,
		})
	}
	cs.ui.Table(rows)
}

// contents returns the number of keys and groups in words.
func contents(f client.Snapshot) string {
	return fmt.Sprintf("%s in %s", format.Count(int(f.Keys()), "key"), format.Count(len(f.Groups), "group"))
}

// restoring holds the arguments and flags of snapshot restore.
type restoring struct {
	*Commands
	consent  *cli.Confirmation
	path     string
	keyspace string // empty: the name of the saved keyspace
	anywhere bool
}

// restoredJSON is the output of snapshot restore with -o json.
type restoredJSON struct {
	Outcome  store.Outcome   `json:"outcome"`
	File     string          `json:"file"`
	Keyspace string          `json:"keyspace"`
	Keys     uint64          `json:"keys"`
	Groups   []restoredGroup `json:"groups"`
}

type restoredGroup struct {
	Group    string `json:"group"`
	Keys     uint64 `json:"keys"`
	Revision uint64 `json:"revision"`
	Epoch    uint64 `json:"epoch"`
}

func (cs *Commands) restoreCommand() *cobra.Command {
	r := &restoring{Commands: cs}
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: "restore FILE [KEYSPACE]", Short: "replace the contents of a keyspace by a snapshot", Args: cli.RangeArgs(1, 2),
		Long: `restore replaces everything in a cp keyspace by the contents of a file. Each group is replaced
completely or not at all. The whole file is verified before anything is changed. The keyspace must
have as many groups as the saved one; by default it is the one of the same name. restore asks for
confirmation. Without a terminal it needs --yes. The FILE - is standard input. What comes from a pipe
is first copied to the directory for temporary files (TMPDIR).

A restore begins a new epoch. Earlier session tokens fail with TokenMismatch, watches with Compacted,
and writes in progress with SessionExpired.`,
		Example: `  kvctl snapshot restore orders.snap
  kvctl snapshot restore orders.snap orders-copy --from-anywhere --yes
  gunzip <orders.snap.gz | kvctl snapshot restore - --yes`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := snapshotContext(cmd, timeout)
			defer cancel()
			r.path = args[0]
			if len(args) == 2 {
				r.keyspace = args[1]
				if err := contract.CheckName("keyspace", r.keyspace); err != nil {
					return err
				}
			}
			return r.run(ctx)
		},
	}
	r.consent = cs.ui.RequireConfirmation(cmd)
	f := cmd.Flags()
	f.BoolVar(&r.anywhere, "from-anywhere", false, "allow a snapshot of another cluster or another keyspace")
	f.DurationVar(&timeout, "timeout", snapshotPatience, "how long it may take")
	return cmd
}

func (r *restoring) run(ctx context.Context) error {
	f, err := r.ui.OpenSeekableInput(ctx, r.path)
	if err != nil {
		return err
	}
	defer f.Close()
	saved, err := r.verify(ctx, f)
	if err != nil {
		return err
	}
	at := saved.Groups[0].Saved.Format(time.RFC3339)
	name := cmp.Or(r.keyspace, saved.Keyspace)
	question := fmt.Sprintf("replace everything in keyspace %s of %s by %s of %s?", name, r.target.Describe(""), contents(saved), at)
	if err := r.consent.Ask(ctx, question); err != nil {
		return err
	}
	var opts []client.Option
	if r.anywhere {
		opts = append(opts, client.FromAnywhere())
	}
	return r.target.WithClient(ctx, "", func(c *client.Client) error {
		done, err := c.Keyspace(name).Restore(ctx, &cli.MeteredFile{ReadSeeker: f, Meter: r.ui.NewMeter()}, opts...)
		if err != nil {
			return err
		}
		out := restoredJSON{Outcome: store.OK, File: r.path, Keyspace: name, Keys: done.Keys, Groups: []restoredGroup{}}
		for _, g := range done.Groups {
			out.Groups = append(out.Groups, restoredGroup{g.Group.String(), g.Keys, g.Revision, g.Epoch})
		}
		return r.ui.Show(out, func() {
			fmt.Fprintf(r.ui.Out, "%s keyspace %s holds what was saved at %s: %s\n", r.ui.Green("✓"), name, at, contents(saved))
			r.ui.Progress("(a new epoch: earlier tokens, watches and sessions are no longer valid)")
		})
	})
}
