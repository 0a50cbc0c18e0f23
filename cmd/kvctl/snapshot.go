package main

import (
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

func (a *app) snapshotCommand() *cobra.Command {
	return group("snapshot", "save, restore and verify a keyspace (cp)", a.saveCommand(), a.restoreCommand(), a.verifyCommand())
}

func (a *app) saveCommand() *cobra.Command {
	var overwrite bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: "save KEYSPACE FILE", Short: "save a keyspace while it is in use", Args: takes(2, 2),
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
			return a.client(ctx, "", func(c *client.Client) error { return a.save(ctx, c.Keyspace(args[0]), args[1]) })
		},
	}
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "replace an existing file")
	cmd.Flags().DurationVar(&timeout, "timeout", snapshotPatience, "how long it may take")
	return cmd
}

func (a *app) save(ctx context.Context, k *client.Keyspace, path string) error {
	part := path + ".part"
	f, err := os.OpenFile(part, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return cannot("written", err)
	}
	saved, err := fill(ctx, k, a.progressFile(f))
	if err = errors.Join(err, f.Close()); err == nil {
		err = publish(part, path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(part))
	}
	return a.show(describeFile(path, saved), func() {
		fmt.Fprintf(a.out, "%s %s: keyspace %s, %s\n", a.green("✓"), path, k.Name(), contents(saved))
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

func (a *app) verifyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "verify FILE", Short: "verify a snapshot file, without a cluster", Args: takes(1, 1),
		Example: `  kvctl snapshot verify orders.snap
  kvctl snapshot verify orders.snap -o json`,
		RunE: func(_ *cobra.Command, args []string) error {
			f, saved, err := openSnapshot(args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			return a.show(describeFile(args[0], saved), func() { a.fileTable(args[0], saved) })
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

func (a *app) fileTable(path string, f client.Snapshot) {
	fmt.Fprintf(a.out, "%s %s is sound: keyspace %s of cluster %.8s, %s\n", a.green("✓"), path, f.Keyspace, f.Cluster, contents(f))
	rows := [][]string{{"GROUP", "KEYS", "LEASES", "BYTES", "REVISION", "SAVED", "BY"}}
	for n, g := range f.Groups {
		rows = append(rows, []string{
			strconv.Itoa(n), strconv.FormatUint(g.Keys, 10), strconv.FormatUint(g.Leases, 10), strconv.FormatInt(g.Bytes, 10),
			strconv.FormatUint(g.Revision, 10), g.Saved.UTC().Format(time.RFC3339), g.Node,
		})
	}
	a.table(rows)
}

// contents returns the number of keys and groups in words.
func contents(f client.Snapshot) string {
	return fmt.Sprintf("%s in %s", format.Count(int(f.Keys()), "key"), format.Count(len(f.Groups), "group"))
}

// progressFile is a file that reports once a second how many bytes were read or written.
type progressFile struct {
	*os.File
	app   *app
	bytes int64
	next  time.Time
}

func (a *app) progressFile(f *os.File) *progressFile {
	return &progressFile{File: f, app: a, next: time.Now().Add(time.Second)}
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
		t.app.progress("%.1f MiB", float64(t.bytes)/(1<<20))
	}
}
