// Package backups has the command kvctl backup, which saves, verifies and restores a whole cluster.
package backups

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

const mebibyte = 1 << 20

// commands builds the commands of this package.
type commands struct {
	ui     *cli.Console
	target *target.Selector
}

// Command returns kvctl backup. It prints to ui and works on the cluster that t selects.
func Command(ui *cli.Console, t *target.Selector) *cobra.Command {
	cs := &commands{ui, t}
	return cli.Group("backup", "save, verify and restore a whole cluster", cs.saveCommand(), cs.verifyCommand(), cs.restoreCommand())
}

func (cs *commands) saveCommand() *cobra.Command {
	file := cs.ui.NewOutputFile()
	file.Binary = true
	var cfg client.BackupConfig
	var rate uint32
	cmd := &cobra.Command{
		Use: "save FILE", Short: "save all keyspaces, users and permissions while the cluster is in use", Args: cli.RangeArgs(1, 1),
		Long: `save writes the keyspaces with their data, the users and their permissions to one compressed file.
The file appears only when it is complete and synced. The FILE - is standard output.

Each group is saved in one state, with every write that was acknowledged before. Different groups are
saved at different times. If a node is unreachable, ap writes that only it holds are missing, and save
names it. The file is not encrypted, and holds the hashes of all tokens. In a cluster with users, save
needs read and admin permissions on '*'.`,
		Example: `  kvctl backup save cluster.backup
  kvctl backup save "cluster-$(date +%F).backup" --rate 64 -o json
  kvctl backup save - | ssh vault 'cat >cluster.backup'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := file.Select(args[0]); err != nil {
				return err
			}
			if err := checkKeyspaces(cfg.Keyspaces); err != nil {
				return err
			}
			if cfg.Rate = int64(rate) * mebibyte; rate == 0 {
				cfg.Rate = -1
			}
			cfg.Progress = cs.progress("saving")
			return cs.target.WithClient(cmd.Context(), "", func(c *client.Client) error { return cs.save(cmd.Context(), c, file, cfg) })
		},
	}
	file.AddFlags(cmd)
	cmd.Flags().StringSliceVar(&cfg.Keyspaces, "keyspace", nil, "save only these keyspaces; such a backup does not count in the metric of the last one")
	cmd.Flags().Uint32Var(&rate, "rate", client.DefaultBackupRate/mebibyte, "maximum MiB per second to read from the cluster; 0 means no limit")
	return cmd
}

// checkKeyspaces returns Invalid if --keyspace is malformed.
func checkKeyspaces(names []string) error {
	for _, name := range names {
		if err := contract.CheckName("keyspace", name); err != nil {
			return err
		}
	}
	return nil
}

func (cs *commands) save(ctx context.Context, c *client.Client, file *cli.OutputFile, cfg client.BackupConfig) error {
	var saved client.Backup
	err := file.Write(ctx, func(w io.Writer) (err error) {
		saved, err = c.SaveBackup(ctx, w, cfg)
		return err
	})
	if err != nil {
		return err
	}
	if !saved.Partial {
		if err := c.RecordBackup(ctx, saved); err != nil {
			cs.ui.Progress("warning: the backup is complete, but the metric of its age was not updated: %v", err)
		}
	}
	cs.warnOfGaps(saved)
	return cs.ui.Show(describe(file.Path(), saved), func() {
		fmt.Fprintf(cs.ui.Out, "%s %s: %s\n", cs.ui.Green("✓"), file, contents(saved))
	})
}

// progress returns a function that prints the progress once a second.
func (cs *commands) progress(verb string) func(client.BackupProgress) {
	report := cs.ui.ProgressEvery(time.Second)
	return func(p client.BackupProgress) {
		report("%s %s: %d of %s in all, %s", verb, p.Keyspace, p.Done, format.Count(p.Groups, "group"), format.Bytes(p.Bytes))
	}
}

// warnOfGaps names the nodes whose latest writes a backup may lack.
func (cs *commands) warnOfGaps(b client.Backup) {
	for _, k := range b.Keyspaces {
		if len(k.Lacks) > 0 {
			cs.ui.Progress("warning: %s was unreachable while %s was saved; writes that no other node had are not in the backup", format.List(k.Lacks), k.Name)
		}
	}
}

func (cs *commands) verifyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "verify FILE", Short: "check a backup and list its contents, without a cluster", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl backup verify cluster.backup
  ssh vault cat cluster.backup | kvctl backup verify - -o json`,
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := cs.ui.OpenInput(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			saved, err := client.VerifyBackup(io.TeeReader(f, cs.ui.NewMeter()))
			if err != nil {
				return cli.OrInterrupted(cmd.Context(), err)
			}
			cs.warnOfGaps(saved)
			return cs.ui.Show(describe(args[0], saved), func() { cs.listContents(cli.InputName(args[0]), saved) })
		},
	}
}

func (cs *commands) listContents(name string, b client.Backup) {
	fmt.Fprintf(cs.ui.Out, "%s %s is sound: cluster %.8s at %s, %s\n", cs.ui.Green("✓"), name, b.Cluster, b.Began.UTC().Format(time.RFC3339), contents(b))
	rows := [][]string{{"KEYSPACE", "MODE", "CONFLICT", "GROUPS", "REPLICAS", "KEYS", "LEASES"}}
	for _, k := range describe(name, b).Keyspaces {
		rows = append(rows, []string{k.Name, k.Mode, format.Dash(k.Conflict), number(k.Groups), number(k.Replicas), number(k.Keys), number(k.Leases)})
	}
	if len(rows) > 1 {
		cs.ui.Table(rows)
	}
}

func number[N uint32 | uint64](n N) string { return strconv.FormatUint(uint64(n), 10) }

// contents describes a backup in a few words.
func contents(b client.Backup) string {
	keys := 0
	for _, k := range b.Keyspaces {
		keys += int(k.Keys)
	}
	return fmt.Sprintf("%s in %s, %s, %s", format.Count(keys, "key"), format.Count(len(b.Keyspaces), "keyspace"), format.Count(b.Users, "user"), format.Bytes(b.Bytes))
}

// backupJSON describes a backup in -o json.
type backupJSON struct {
	Outcome   store.Outcome  `json:"outcome"`
	File      string         `json:"file"`
	ID        string         `json:"id"`
	Cluster   string         `json:"cluster"`
	BeganAt   time.Time      `json:"began_at"`
	Bytes     int64          `json:"bytes"`
	Partial   bool           `json:"partial"`
	Users     int            `json:"users"`
	Roles     int            `json:"roles"`
	Keyspaces []keyspaceJSON `json:"keyspaces"`
}

type keyspaceJSON struct {
	Name     string   `json:"name"`
	Mode     string   `json:"mode"`
	Conflict string   `json:"conflict,omitempty"`
	Groups   uint32   `json:"groups"`
	Replicas uint32   `json:"replicas"`
	Keys     uint64   `json:"keys"`
	Leases   uint64   `json:"leases"`
	Lacks    []string `json:"lacks"` // nodes whose latest writes may be missing
}

func describe(path string, b client.Backup) backupJSON {
	out := backupJSON{store.OK, path, b.ID, b.Cluster, b.Began.UTC(), b.Bytes, b.Partial, b.Users, b.Roles, []keyspaceJSON{}}
	for _, k := range b.Keyspaces {
		listed := keyspaceJSON{k.Name, k.Mode.String(), "", k.Groups, k.Replicas, k.Keys, k.Leases, append([]string{}, k.Lacks...)}
		if k.Mode == store.AP {
			listed.Conflict = k.Policy.String()
		}
		out.Keyspaces = append(out.Keyspaces, listed)
	}
	return out
}
