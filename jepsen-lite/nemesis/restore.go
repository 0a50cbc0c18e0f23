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
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/internal/setback"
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
	// returnDelay is the delay of the links to a node that has missed a restore.
	returnDelay = 150 * time.Millisecond
)

// restorer restores one keyspace from what was saved, and records what it has announced.
type restorer func(context.Context, *client.Client, shard.Keyspace) error

// restore saves the keyspaces, lets clients write, and restores the keyspaces. In half of the faults it later
// restores the same file again. The nodes in absent may be down during each restore: see missRestore.
func (n *nemesis) restore(save func(context.Context, *client.Client, []shard.Keyspace) (restorer, error), absent []string) fault {
	times := 1 + n.dice.rng.IntN(2)
	detail := strings.Join(n.view.keyspaces, ",") + []string{"", ", twice from one file"}[times-1]
	heal := func(ctx context.Context) error { return n.view.allReady(ctx, n.view.nodes) }
	if len(absent) > 0 {
		detail += ", without " + strings.Join(absent, ",")
		heal = func(ctx context.Context) error {
			return errors.Join(n.cluster.SetFaults(ctx, nil), n.kill(absent).heal(ctx), n.view.verifyLinks(ctx), n.view.allReady(ctx, n.view.nodes))
		}
	}
	var restore restorer
	return fault{
		detail: detail,
		begin: func(ctx context.Context) error {
			err := n.withKeyspaces(ctx, func(c *client.Client, keyspaces []shard.Keyspace) (err error) {
				restore, err = save(ctx, c, keyspaces)
				return err
			})
			for i := 0; err == nil && i < times; i++ {
				err = n.setBack(ctx, restore, absent)
			}
			return err
		},
		effect:    func(context.Context) string { return "acknowledged writes were taken back" }, // see awaitWrites
		healAfter: afterRestore,
		heal:      heal,
	}
}

// restoreFromBackup is restore with a backup. In half of the faults, a minority misses the restore.
func (n *nemesis) restoreFromBackup(minority []string) fault {
	if n.dice.rng.IntN(2) == 0 || 2*len(minority) >= len(n.view.nodes) {
		minority = nil
	}
	return n.restore(n.saveBackup, minority)
}

// setBack waits for writes, and restores all keyspaces. It completes a restore even if ctx ends.
func (n *nemesis) setBack(ctx context.Context, restore restorer, absent []string) error {
	return n.withKeyspaces(ctx, func(c *client.Client, keyspaces []shard.Keyspace) error {
		if err := n.awaitWrites(ctx, keyspaces); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), healLimit)
		defer cancel()
		for _, k := range keyspaces { // each group must keep a majority
			absent = absent[:min(len(absent), max(0, len(k.Members(0))-1)/2)]
		}
		return n.missRestore(ctx, absent, func() (err error) {
			for i := 0; err == nil && i < len(keyspaces); i++ {
				err = restore(ctx, c, keyspaces[i])
			}
			return err
		})
	})
}

// missRestore kills nodes, calls restore, and starts them again. They are cut off for a while as soon as they have
// heard of the restore, so that clients reach them before they have its data.
func (n *nemesis) missRestore(ctx context.Context, nodes []string, restore func() error) error {
	down := n.kill(nodes)
	if err := down.begin(ctx); err != nil {
		return err
	}
	if err := restore(); err != nil || len(nodes) == 0 {
		return err
	}
	return errors.Join(n.startLate(ctx, nodes), n.cluster.SetFaults(ctx, nil), retry(ctx, down.heal))
}

// startLate starts nodes, and cuts each off as soon as its copy of the catalog is current. Slow links leave time for
// that. It returns returnTime after the last cut.
func (n *nemesis) startLate(ctx context.Context, nodes []string) error {
	var slow []link.Rule
	for _, node := range nodes {
		if shaped(n.cluster) {
			slow = append(slow, link.Rule{From: link.Any, To: node, Delay: returnDelay})
		}
	}
	if err := n.cluster.SetFaults(ctx, slow); err != nil {
		return err
	}
	current := n.view.status(ctx, n.view.without(nodes...)[0]).GetCatalog()
	defer inBackground(ctx, func(ctx context.Context) { _ = n.power(nodes).heal(ctx) })() // the caller verifies the start
	err := retry(ctx, func(ctx context.Context) error {
		cut := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return n.view.status(ctx, node).GetCatalog() < current })
		if err := n.cluster.SetFaults(ctx, slices.Concat(n.view.isolateSide(cut), slow)); err != nil || len(cut) == len(nodes) {
			return err
		}
		return unhealed("a node that has missed the restore does not hear of it")
	})
	if err != nil {
		return err
	}
	return sleep.For(ctx, returnTime)
}

// setbacks returns the recorder for commands that take acknowledged writes back.
func (n *nemesis) setbacks() *setback.Recorder {
	return setback.New(n.cluster, n.rec, n.view.keyspaces)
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
// Both leave ap keyspaces alone, which have no snapshots.
func (n *nemesis) saveSnapshots(ctx context.Context, c *client.Client, keyspaces []shard.Keyspace) (restorer, error) {
	files, since := map[string]*bytes.Buffer{}, n.rec.Seq()
	for _, k := range onlyCP(keyspaces) {
		err := retry(ctx, func(ctx context.Context) error {
			files[k.Name] = new(bytes.Buffer)
			return c.Keyspace(k.Name).Save(ctx, files[k.Name])
		})
		if err != nil {
			return nil, fmt.Errorf("save %s: %w", k.Name, err)
		}
	}
	when := &history.Save{Since: since, Until: n.rec.Seq()}
	return func(ctx context.Context, c *client.Client, k shard.Keyspace) error {
		if k.Mode != store.CP {
			return nil
		}
		return n.restoreSnapshot(ctx, c.Keyspace(k.Name), files[k.Name].Bytes(), when)
	}, nil
}

func onlyCP(keyspaces []shard.Keyspace) []shard.Keyspace {
	return slices.DeleteFunc(slices.Clone(keyspaces), func(k shard.Keyspace) bool { return k.Mode != store.CP })
}

// restoreSnapshot does not repeat a restore whose outcome is unknown, because that would hide an epoch.
func (n *nemesis) restoreSnapshot(ctx context.Context, k *client.Keyspace, file []byte, when *history.Save) error {
	saved, err := client.VerifySnapshot(bytes.NewReader(file))
	if err != nil {
		return err
	}
	r := history.Restore{Keyspace: saved.Keyspace, Since: n.rec.Seq(), Saved: when}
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
	var saved *setback.Backup
	err := retry(ctx, func(ctx context.Context) (err error) {
		file.Reset()
		since := n.rec.Seq()
		if _, err = c.SaveBackup(ctx, &file, client.BackupConfig{Keyspaces: n.view.keyspaces}); err == nil {
			saved, err = setback.ReadBackup(file.Bytes(), since, n.rec.Seq())
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("save a backup: %w", err)
	}
	return func(ctx context.Context, c *client.Client, k shard.Keyspace) error {
		unknown := history.Restore{Keyspace: k.Name, Since: n.rec.Seq()}
		announced := n.setbacks().Begin(ctx, k.Name, nil, saved)
		if err := restoreBackup(ctx, c, k.Name, file.Bytes()); err != nil {
			n.rec.Restore(unknown)
			return err
		}
		announced.End(ctx)
		return nil
	}, nil
}

// restoreBackup deletes a keyspace and restores it.
func restoreBackup(ctx context.Context, c *client.Client, name string, file []byte) error {
	err := retry(ctx, func(ctx context.Context) error {
		if err := c.DeleteKeyspace(ctx, name); !errors.Is(err, store.NoSuchKeyspace) {
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	return retry(ctx, func(ctx context.Context) error {
		_, err := c.RestoreBackup(ctx, bytes.NewReader(file), client.RestoreConfig{Keyspaces: []string{name}})
		return err
	})
}
