package nemesis

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol/archive"
	"github.com/dialkv/dialkv/internal/protocol/backup"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Callable is a cluster whose keyspaces can be saved and restored.
type Callable interface {
	// Client returns a client with all rights, which chooses the nodes if at is empty. The caller closes it.
	Client(ctx context.Context, at string) (*client.Client, error)
}

const (
	// lossTime is how long clients write what a restore then takes back.
	lossTime = time.Second
	// afterRestore is the time from a restore to the end of its fault. It is short, so that the checkers can
	// require clients to notice the restore before the next fault.
	afterRestore = 500 * time.Millisecond
)

// restorer restores one keyspace from what was saved, and records what it has announced.
type restorer func(context.Context, *client.Client, shard.Keyspace) error

// restore saves the keyspaces, lets clients write, and restores the keyspaces. In half of the faults it later
// restores the same file again.
func (n *nemesis) restore(save func(context.Context, *client.Client, []shard.Keyspace) (restorer, error)) fault {
	times := 1 + n.dice.rng.IntN(2)
	var restore restorer
	return fault{
		detail: strings.Join(n.view.keyspaces, ",") + []string{"", ", twice from one file"}[times-1],
		begin: func(ctx context.Context) error {
			err := n.withKeyspaces(ctx, func(c *client.Client, keyspaces []shard.Keyspace) (err error) {
				restore, err = save(ctx, c, keyspaces)
				return err
			})
			for i := 0; err == nil && i < times; i++ {
				err = n.setBack(ctx, restore)
			}
			return err
		},
		effect:    func(context.Context) string { return "acknowledged writes were taken back" }, // see awaitWrites
		healAfter: afterRestore,
		heal:      func(ctx context.Context) error { return n.view.allReady(ctx, n.view.nodes) },
	}
}

// setBack waits for writes, and restores all keyspaces. It completes a restore even if ctx ends.
func (n *nemesis) setBack(ctx context.Context, restore restorer) error {
	return n.withKeyspaces(ctx, func(c *client.Client, keyspaces []shard.Keyspace) error {
		err := n.awaitWrites(ctx, keyspaces)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), healLimit)
		defer cancel()
		for i := 0; err == nil && i < len(keyspaces); i++ {
			err = restore(ctx, c, keyspaces[i])
		}
		return err
	})
}

// withKeyspaces calls do with a new client, and the keyspaces of the run as they are now.
func (n *nemesis) withKeyspaces(ctx context.Context, do func(*client.Client, []shard.Keyspace) error) error {
	c, err := n.cluster.(Callable).Client(ctx, "")
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	var keyspaces []shard.Keyspace
	err = retry(ctx, func(ctx context.Context) error {
		t, err := c.Topology(ctx)
		if err != nil {
			return err
		}
		keyspaces = slices.DeleteFunc(slices.Clone(t.Keyspaces), func(k shard.Keyspace) bool {
			return !slices.Contains(n.view.keyspaces, k.Name)
		})
		if len(keyspaces) < len(n.view.keyspaces) {
			return unhealed("a keyspace of the run is missing")
		}
		return nil
	})
	if err != nil {
		return err
	}
	return do(c, keyspaces)
}

// awaitWrites waits until a group of the keyspaces has applied a write, and then for lossTime.
func (n *nemesis) awaitWrites(ctx context.Context, keyspaces []shard.Keyspace) error {
	before := n.view.revisions(ctx, n.view.nodes)
	err := retry(ctx, func(ctx context.Context) error {
		for id, now := range n.view.revisions(ctx, n.view.nodes) {
			if now > before[id] && slices.ContainsFunc(keyspaces, func(k shard.Keyspace) bool { return k.ID == id.Keyspace }) {
				return nil
			}
		}
		return unhealed("nothing was written that could be lost")
	})
	if err != nil {
		return err
	}
	return sleep.For(ctx, lossTime)
}

// saveSnapshots does what kvctl snapshot save does, and returns what kvctl snapshot restore does.
func (n *nemesis) saveSnapshots(ctx context.Context, c *client.Client, keyspaces []shard.Keyspace) (restorer, error) {
	files := map[string]*bytes.Buffer{}
	for _, k := range keyspaces {
		err := retry(ctx, func(ctx context.Context) error {
			files[k.Name] = new(bytes.Buffer)
			return c.Keyspace(k.Name).Save(ctx, files[k.Name])
		})
		if err != nil {
			return nil, fmt.Errorf("save %s: %w", k.Name, err)
		}
	}
	return func(ctx context.Context, c *client.Client, k shard.Keyspace) error {
		return n.restoreSnapshot(ctx, c.Keyspace(k.Name), files[k.Name].Bytes())
	}, nil
}

// restoreSnapshot does not repeat a restore whose outcome is unknown, because that would hide an epoch.
func (n *nemesis) restoreSnapshot(ctx context.Context, k *client.Keyspace, file []byte) error {
	saved, err := client.VerifySnapshot(bytes.NewReader(file))
	if err != nil {
		return err
	}
	r := history.Restore{Keyspace: saved.Keyspace, Since: n.rec.Seq()}
	done, err := k.Restore(ctx, bytes.NewReader(file))
	for i := 0; err == nil && i < len(done.Groups); i++ {
		r.Groups = append(r.Groups, history.RestoredGroup{Shard: uint32(i), Kept: saved.Groups[i].Revision, Next: done.Groups[i].Revision})
	}
	if store.OutcomeOf(err) != store.Failed {
		n.rec.Restore(r)
	}
	return err
}

// saveBackup does what kvctl backup save does. It returns what kvctl keyspace delete and kvctl backup restore
// do.
func (n *nemesis) saveBackup(ctx context.Context, c *client.Client, _ []shard.Keyspace) (restorer, error) {
	var file bytes.Buffer
	err := retry(ctx, func(ctx context.Context) error {
		file.Reset()
		_, err := c.SaveBackup(ctx, &file, client.BackupConfig{Keyspaces: n.view.keyspaces})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("save a backup: %w", err)
	}
	return func(ctx context.Context, c *client.Client, k shard.Keyspace) error {
		r := history.Restore{Keyspace: k.Name, Since: n.rec.Seq()}
		groups, err := restoreBackup(ctx, c, k.Name, file.Bytes())
		if err == nil {
			r.Groups = groups
		}
		n.rec.Restore(r)
		return err
	}, nil
}

// restoreBackup deletes a keyspace and restores it. Clients write as soon as it has its name again, so its
// first revisions are read while it has the name for staging.
func restoreBackup(ctx context.Context, c *client.Client, name string, file []byte) ([]history.RestoredGroup, error) {
	groups, err := savedGroups(file, name)
	if err != nil {
		return nil, err
	}
	err = retry(ctx, func(ctx context.Context) error {
		if err := c.DeleteKeyspace(ctx, name); !errors.Is(err, store.NoSuchKeyspace) {
			return err
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	unread := errors.New("the restore has reported no progress")
	cfg := client.RestoreConfig{Keyspaces: []string{name}, Progress: func(p client.BackupProgress) {
		if p.Done == p.Groups && ctx.Err() == nil {
			unread = retry(ctx, func(ctx context.Context) error { return readNext(ctx, c.Keyspace(backup.StagingName(name)), groups) })
		}
	}}
	if _, err := c.RestoreBackup(ctx, bytes.NewReader(file), cfg); err != nil {
		return nil, err
	}
	return groups, unread
}

// savedGroups returns the groups of a keyspace in a backup, with the revisions at which they were saved.
func savedGroups(file []byte, name string) (groups []history.RestoredGroup, err error) {
	manifest, _, err := archive.Verify(bytes.NewReader(file))
	for _, k := range manifest.GetKeyspaces() {
		for i, g := range k.GetSaved() {
			if k.GetName() == name {
				groups = append(groups, history.RestoredGroup{Shard: uint32(i), Kept: g.GetRevision()})
			}
		}
	}
	return groups, err
}

// readNext sets Next of each group to its present revision.
func readNext(ctx context.Context, k *client.Keyspace, groups []history.RestoredGroup) error {
	for i := range groups {
		page, err := k.Read(ctx, store.Query{Limit: 1, KeysOnly: true, Level: store.Strong}, client.InGroup(groups[i].Shard))
		if err != nil {
			return err
		}
		groups[i].Next = page.Revision
	}
	return nil
}
