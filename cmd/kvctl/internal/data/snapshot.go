package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// snapshotPatience is the default timeout of a save or a restore.
const snapshotPatience = 10 * time.Minute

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
	var overwrite bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: "save KEYSPACE FILE", Short: "save a keyspace while it is in use", Args: cli.RangeArgs(2, 2),
		Long: `save writes the contents of a cp keyspace to a file. Each group is saved at one revision, which
includes every write acknowledged before. Different groups are saved at different instants. The file
appears only when it is complete, verified and synced.`,
		Example: `  kvctl snapshot save orders orders.snap
  kvctl snapshot save orders "orders-$(date +%F).snap" -o json`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			if err := store.CheckName("keyspace", args[0]); err != nil {
				return err
			}
			if _, err := os.Stat(args[1]); err == nil && !overwrite {
				return &store.Error{Code: store.AlreadyExists, Msg: args[1] + " exists already", Try: "another name, or --overwrite"}
			}
			return cs.target.WithClient(ctx, "", func(c *client.Client) error { return cs.save(ctx, c.Keyspace(args[0]), args[1]) })
		},
	}
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "replace an existing file")
	cmd.Flags().DurationVar(&timeout, "timeout", snapshotPatience, "how long it may take")
	return cmd
}

func (cs *Commands) save(ctx context.Context, k *client.Keyspace, path string) error {
	part := path + ".part"
	f, err := os.OpenFile(part, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return cannot("written", err)
	}
	saved, err := fill(ctx, k, newProgressFile(cs.ui, f))
	if err = errors.Join(err, f.Close()); err == nil {
		err = publish(part, path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(part))
	}
	return cs.ui.Show(describeFile(path, saved), func() {
		fmt.Fprintf(cs.ui.Out, "%s %s: keyspace %s, %s\n", cs.ui.Green("✓"), path, k.Name(), contents(saved))
	})
}

// fill saves the keyspace to f, syncs the file, and reads it back to verify it.
func fill(ctx context.Context, k *client.Keyspace, f *progressFile) (client.Snapshot, error) {
	if err := k.Save(ctx, f); err != nil {
		return client.Snapshot{}, err
	}
	if err := f.Sync(); err != nil {
		return client.Snapshot{}, cannot("written", err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return client.Snapshot{}, cannot("read back", err)
	}
	return client.VerifySnapshot(f)
}

// publish renames the finished file to path and syncs the directory, which Windows cannot do.
func publish(part, path string) error {
	if err := os.Rename(part, path); err != nil {
		return cannot("written", err)
	}
	dir, err := vfs.Default.OpenDir(filepath.Dir(path))
	if err != nil {
		return cannot("written", err)
	}
	if err := errors.Join(dir.Sync(), dir.Close()); err != nil {
		return cannot("written", err)
	}
	return nil
}

// cannot returns the error of a local file operation.
func cannot(what string, err error) error {
	return &store.Error{Code: store.Denied, Msg: "the file cannot be " + what, Cause: err, Try: "another FILE, or check the disk and the permissions"}
}

func (cs *Commands) verifyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "verify FILE", Short: "verify a snapshot file, without a cluster", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl snapshot verify orders.snap
  kvctl snapshot verify orders.snap -o json`,
		RunE: func(_ *cobra.Command, args []string) error {
			f, saved, err := openSnapshot(args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			return cs.ui.Show(describeFile(args[0], saved), func() { cs.fileTable(args[0], saved) })
		},
	}
}

// openSnapshot opens and verifies a snapshot file. The caller must close it.
func openSnapshot(path string) (*os.File, client.Snapshot, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, client.Snapshot{}, &store.Error{Code: store.Invalid, Msg: "the file cannot be read", Cause: err, Try: "a file that kvctl snapshot save has written"}
	}
	saved, err := client.VerifySnapshot(f)
	if err != nil {
		return nil, saved, errors.Join(err, f.Close())
	}
	return f, saved, nil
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

// progressFile is a file that reports once a second how many bytes were read or written.
type progressFile struct {
	*os.File
	ui    *cli.Console
	bytes int64
	next  time.Time
}

func newProgressFile(ui *cli.Console, f *os.File) *progressFile {
	return &progressFile{File: f, ui: ui, next: time.Now().Add(time.Second)}
}

func (t *progressFile) Read(b []byte) (int, error) {
	n, err := t.File.Read(b)
	t.moved(n)
	return n, err
}

func (t *progressFile) Write(b []byte) (int, error) {
	n, err := t.File.Write(b)
	t.moved(n)
	return n, err
}

func (t *progressFile) moved(n int) {
	t.bytes += int64(n)
	if now := time.Now(); now.After(t.next) {
		t.next = now.Add(time.Second)
		t.ui.Progress("%.1f MiB", float64(t.bytes)/(1<<20))
	}
}

// restoring holds the arguments and flags of snapshot restore.
type restoring struct {
	ui       *cli.Console
	target   *target.Selector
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
	r := &restoring{ui: cs.ui, target: cs.target}
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: "restore FILE [KEYSPACE]", Short: "replace the contents of a keyspace by a snapshot", Args: cli.RangeArgs(1, 2),
		Long: `restore replaces everything in a cp keyspace by the contents of a file. Each group is replaced
completely or not at all. The whole file is verified before anything is changed. The keyspace must
have as many groups as the saved one; by default it is the one of the same name. restore asks for
confirmation. Without a terminal it needs --yes.

A restore begins a new epoch. Earlier session tokens fail with TokenMismatch, watches with Compacted,
and writes in progress with SessionExpired.`,
		Example: `  kvctl snapshot restore orders.snap
  kvctl snapshot restore orders.snap orders-copy --from-anywhere --yes`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			r.path = args[0]
			if len(args) == 2 {
				r.keyspace = args[1]
				if err := store.CheckName("keyspace", r.keyspace); err != nil {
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
	f, saved, err := openSnapshot(r.path)
	if err != nil {
		return err
	}
	defer f.Close()
	at := saved.Groups[0].Saved.Format(time.RFC3339)
	name := cmp.Or(r.keyspace, saved.Keyspace)
	if err := r.consent.Ask(ctx, fmt.Sprintf("replace everything in keyspace %s by %s of %s?", name, contents(saved), at)); err != nil {
		return err
	}
	var opts []client.Option
	if r.anywhere {
		opts = append(opts, client.FromAnywhere())
	}
	return r.target.WithClient(ctx, "", func(c *client.Client) error {
		done, err := c.Keyspace(name).Restore(ctx, newProgressFile(r.ui, f), opts...)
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
