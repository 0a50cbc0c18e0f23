package backups

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

func (cs *commands) restoreCommand() *cobra.Command {
	var cfg client.RestoreConfig
	var users bool
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "create the keyspaces and users of a backup", Args: cli.RangeArgs(1, 1),
		Long: `restore creates the keyspaces of a backup with their data, and then adds its users and roles. It first
verifies the whole file. The FILE - is standard input, which is copied to TMPDIR.

restore replaces nothing: if a keyspace of a saved name exists, or a different user or role, it changes
nothing and fails. Each keyspace appears whole or not at all. If a restore is interrupted, repeat the
command; it skips the keyspaces that are complete. You keep your permissions, and in a cluster without
users you become an administrator.

A keyspace that was deleted from this cluster gets back the grants that it had then, even without --users.

To undo an accident, restore one keyspace next to the live one with --as, and copy keys back with kvctl export
and kvctl import. The copy gets none of the original's grants.`,
		Example: `  kvctl backup restore cluster.backup
  kvctl backup restore cluster.backup --keyspace orders,carts --groups 8
  kvctl backup restore cluster.backup --keyspace orders --as orders-old
  ssh vault cat cluster.backup | kvctl backup restore - --users=false`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkKeyspaces(cfg.Keyspaces); err != nil {
				return err
			}
			if cmd.Flags().Changed("as") {
				if err := checkAs(cfg, users); err != nil {
					return err
				}
			}
			if !cmd.Flags().Changed("users") {
				users = len(cfg.Keyspaces) == 0
			}
			cfg.SkipUsers = !users
			return cs.target.WithClient(cmd.Context(), "", func(c *client.Client) error { return cs.restore(cmd, c, args[0], cfg) })
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&cfg.Keyspaces, "keyspace", nil, "restore only these keyspaces")
	f.StringVar(&cfg.As, "as", "", "restore the one keyspace of --keyspace under this name")
	f.BoolVar(&users, "users", false, "restore the users and roles (default: unless --keyspace is given)")
	f.Uint32Var(&cfg.Groups, "groups", 0, "groups of each keyspace; changing the number needs enough space in TMPDIR for one keyspace (default: as saved)")
	f.Uint32Var(&cfg.Replicas, "replicas", 0, "replicas of each group (default: as saved, or one on each node of a smaller cluster)")
	return cmd
}

// checkAs returns Invalid if --as is malformed, or does not suit the other flags.
func checkAs(cfg client.RestoreConfig, users bool) error {
	switch {
	case len(cfg.Keyspaces) != 1:
		return cli.Invalid("--as needs exactly one keyspace in --keyspace", "--keyspace NAME --as COPY; kvctl backup verify lists the keyspaces")
	case users:
		return cli.Invalid("--as restores no users", "the same without --users")
	}
	return contract.CheckName("keyspace", cfg.As)
}

// suggestAs adds --as to the hint of an error that says that a keyspace exists.
func suggestAs(err error, cfg client.RestoreConfig) error {
	if !errors.Is(err, store.AlreadyExists) || store.AsError(err).Keyspace == "" {
		return err
	}
	e := storeerr.Copy(err)
	if cfg.As == "" {
		e.Try = "--keyspace " + e.Keyspace + " --as NAME to restore next to it, " + cli.Advice(e)
	} else {
		e.Try = "--as with a name that is not in use"
	}
	return e
}

func (cs *commands) restore(cmd *cobra.Command, c *client.Client, path string, cfg client.RestoreConfig) error {
	ctx := cmd.Context()
	f, err := cs.ui.OpenSeekableInput(ctx, path)
	if err != nil {
		return err
	}
	defer f.Close()
	// The file is read twice. Its bytes are the progress of the first pass, which verifies it.
	in, show := &cli.MeteredFile{ReadSeeker: f, Meter: cs.ui.NewMeter()}, cs.progress("restoring")
	cfg.Progress = func(p client.BackupProgress) {
		in.Meter = io.Discard
		show(p)
	}
	done, err := c.RestoreBackup(ctx, in, cfg)
	if err != nil {
		return cs.unfinished(cmd, done, suggestAs(err, cfg))
	}
	cs.warnOfChanges(done, cfg)
	return cs.ui.Show(describeRestore(path, done), func() { cs.listRestored(done) })
}

// unfinished adds to the error of a restore which keyspaces are complete, and how to go on.
func (cs *commands) unfinished(cmd *cobra.Command, done client.RestoredBackup, err error) error {
	var complete []string
	for _, k := range done.Keyspaces {
		complete = append(complete, k.Name)
	}
	if len(complete) > 0 {
		cs.ui.Progress("the restore is not finished; complete so far: %s", format.List(complete))
	}
	return cli.Resumable(cmd.Context(), err, cli.SameCommand(cmd).As("the same command again, which skips the keyspaces that are complete"))
}

// warnOfChanges says how the restored cluster differs from the saved one, unless a flag asked for that.
func (cs *commands) warnOfChanges(done client.RestoredBackup, cfg client.RestoreConfig) {
	var restored client.Backup
	for _, k := range done.Keyspaces {
		restored.Keyspaces = append(restored.Keyspaces, k.Saved)
		if !k.Earlier && cfg.Replicas == 0 && k.Replicas < k.Saved.Replicas {
			cs.ui.Progress("warning: %s has %s instead of %d, because the cluster has no more nodes", k.Name, format.Count(int(k.Replicas), "replica"), k.Saved.Replicas)
		}
		if !k.Earlier && k.LeaderZone != k.Saved.LeaderZone {
			cs.ui.Progress("warning: %s has no leader zone, because the cluster lacks the zone %q", k.Name, k.Saved.LeaderZone)
		}
		if k.Clamped > 0 {
			cs.ui.Progress("warning: in %s, %s beyond 64 bits got the nearest value within", k.Name, format.Count(int(k.Clamped), "counter"))
		}
	}
	cs.warnOfGaps(restored)
	switch {
	case done.UsersSuperseded:
		cs.ui.Progress("the backup comes from this cluster, so its current users and permissions are kept")
	case done.Backup.Users > 0 && cfg.As != "" && cfg.As != cfg.Keyspaces[0]:
		cs.ui.Progress("the grants on %s do not apply to %s", cfg.Keyspaces[0], cfg.As)
	case done.Users < done.Backup.Users:
		cs.ui.Progress("the users and roles of the backup were left out; --users restores them in another cluster")
	}
}

func (cs *commands) listRestored(done client.RestoredBackup) {
	rows := [][]string{{"KEYSPACE", "GROUPS", "REPLICAS", "SAVED KEYS", "RESTORED"}}
	for _, k := range done.Keyspaces {
		row := []string{k.Name, number(k.Groups), number(k.Replicas), number(k.Saved.Keys), "now"}
		if k.Earlier {
			row[1], row[2], row[4] = "-", "-", "earlier, and not changed now"
		}
		rows = append(rows, row)
	}
	fmt.Fprintf(cs.ui.Out, "%s restored from the backup of %s: %s, %s\n", cs.ui.Green("✓"),
		done.Backup.Began.UTC().Format(time.RFC3339), format.Count(len(done.Keyspaces), "keyspace"), format.Count(done.Users, "user"))
	if len(rows) > 1 {
		cs.ui.Table(rows)
	}
}

// restoreJSON is the output of backup restore with -o json.
type restoreJSON struct {
	Outcome   store.Outcome  `json:"outcome"`
	File      string         `json:"file"`
	ID        string         `json:"id"`
	Users     int            `json:"users"`
	Roles     int            `json:"roles"`
	Keyspaces []restoredJSON `json:"keyspaces"`
}

type restoredJSON struct {
	Name      string `json:"name"`
	SavedName string `json:"saved_name"`
	Keys      uint64 `json:"keys"` // in the backup
	Groups    uint32 `json:"groups,omitempty"`
	Replicas  uint32 `json:"replicas,omitempty"`
	Earlier   bool   `json:"earlier"` // an earlier restore has completed it
	Clamped   uint64 `json:"clamped,omitempty"`
}

func describeRestore(path string, done client.RestoredBackup) restoreJSON {
	out := restoreJSON{store.OK, path, done.Backup.ID, done.Users, done.Roles, []restoredJSON{}}
	for _, k := range done.Keyspaces {
		out.Keyspaces = append(out.Keyspaces, restoredJSON{k.Name, k.Saved.Name, k.Saved.Keys, k.Groups, k.Replicas, k.Earlier, k.Clamped})
	}
	return out
}
