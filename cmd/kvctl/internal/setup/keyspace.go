package setup

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Keyspace returns the command kvctl keyspace.
func (cs *Commands) Keyspace() *cobra.Command {
	return cli.Group("keyspace", "create, show, change and delete keyspaces",
		cs.createCommand(), cs.KeyspaceList(), cs.keyspaceShowCommand(), cs.alterCommand(), cs.scrubCommand(),
		cs.keyspaceRecoverCommand(), cs.keyspaceDeleteCommand())
}

// keyspaceJSON describes a keyspace with -o json.
type keyspaceJSON struct {
	ID         uint64            `json:"id"`
	Name       string            `json:"name"`
	Mode       string            `json:"mode"`
	Conflict   string            `json:"conflict,omitempty"`
	W          string            `json:"w,omitempty"`
	Durability string            `json:"durability,omitempty"`
	LeaderZone string            `json:"leader_zone,omitempty"`
	Size       *uint64           `json:"size_bytes,omitempty"` // absent unless the size of every group is known
	Quota      uint64            `json:"quota_bytes,omitempty"`
	ReadOnly   bool              `json:"read_only,omitempty"`
	Staging    bool              `json:"staging,omitempty"` // a migration or a restore is filling it
	Replicas   int               `json:"replicas"`
	Groups     []groupMembers    `json:"groups"`
	PACELC     map[string]string `json:"pacelc"` // by level
}

type groupMembers struct {
	ID      string   `json:"id"`
	Members []string `json:"members"`
	Size    *uint64  `json:"size_bytes,omitempty"`
}

func keyspaceOf(k shard.Keyspace) keyspaceJSON {
	out := keyspaceJSON{ID: k.ID, Name: k.Name, Mode: k.Mode.String(), LeaderZone: k.LeaderZone, Quota: k.Quota, PACELC: map[string]string{}}
	out.ReadOnly, out.Staging = k.ReadOnly, backup.IsStaging(k.Name)
	if k.Mode == store.AP {
		out.Conflict, out.W, out.Durability = k.Policy.String(), k.W.String(), k.Durability.String()
	}
	for i, members := range k.Placement {
		out.Replicas = len(members)
		out.Groups = append(out.Groups, groupMembers{ID: store.GroupID{Keyspace: k.ID, Shard: uint32(i)}.String(), Members: members})
	}
	for _, level := range levelsOf(k.Mode) {
		out.PACELC[level.String()] = level.PACELC(k.Mode)
	}
	return out
}

// withSizes is keyspaceOf with the sizes that the nodes have reported.
func withSizes(k shard.Keyspace, s clusterstate.State) keyspaceJSON {
	out := keyspaceOf(k)
	reported, _ := s.Keyspace(k.Name)
	if reported.ID != k.ID {
		return out
	}
	var total uint64
	out.Size = &total
	for i := range out.Groups {
		if size := reported.Group(uint32(i)).Size(); size != nil {
			out.Groups[i].Size, total = size, total+*size
		} else {
			out.Size = nil
		}
	}
	return out
}

func sizeCell(size *uint64) string {
	if size == nil {
		return "?"
	}
	return format.RoundSize(*size)
}

const quotaUsage = "size of all keys and values from which new data is rejected, for example 10GiB; 0 for none"

// levelsOf returns the read levels that a mode supports, strongest first.
func levelsOf(mode store.Mode) []store.Level {
	levels := []store.Level{store.Strong, store.Quorum, store.Bounded, store.Causal, store.ReadYourWrites, store.Monotonic, store.Eventual}
	if mode == store.AP {
		return levels[1:]
	}
	return levels
}

func (cs *Commands) createCommand() *cobra.Command {
	var r kvpb.CreateKeyspaceRequest
	var replicas, groups int
	var quota format.Size
	var patience time.Duration
	cmd := &cobra.Command{
		Use: "create NAME --mode cp|ap", Short: "create a keyspace and wait until it is ready", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl keyspace create orders --mode cp
  kvctl keyspace create carts --mode ap --conflict siblings --w majority
  kvctl keyspace create likes --mode ap --conflict counter
  kvctl keyspace create cache --mode ap --durability memory --quota 512MiB`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.Name, r.QuotaBytes = args[0], uint64(quota)
			if err := checkCreate(cmd, &r, replicas, groups); err != nil {
				return err
			}
			ctx := deadline.Soft(cmd.Context(), patience)
			if cmd.Flags().Changed("timeout") {
				ctx = deadline.With(cmd.Context(), time.Now().Add(patience))
			}
			defer ctx.End()
			return cs.target.With(func(c localcluster.Cluster) error {
				k, err := target.CreateKeyspace(ctx, c, &r)
				if err != nil {
					return err
				}
				cs.warnOfMissingReplicas(cmd.Context(), c, k)
				return cs.ui.Show(keyspaceOf(k), func() { cs.created(k) })
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.Mode, "mode", "", "cp (Raft, linearizable) or ap (always writable, causal)")
	f.IntVar(&replicas, "replicas", 0, "replication factor: nodes that hold each group (default: all, at most 5)")
	f.IntVar(&groups, "groups", 1, "number of groups (shards), which can be changed later")
	f.Var(&quota, "quota", quotaUsage)
	f.StringVar(&r.LeaderZone, "leader-zone", "", "cp: the zone (kvnode --zone) that leaders prefer")
	f.StringVar(&r.Conflict, "conflict", "", "ap: "+strings.Join(store.PolicyNames, ", ")+" (default lww)")
	cli.Complete(cmd, "mode", "cp", "ap")
	cli.Complete(cmd, "conflict", store.PolicyNames...)
	f.StringVar(&r.W, "w", "", "ap: replicas that must hold a write: local, majority or all (default local)")
	f.StringVar(&r.Durability, "durability", "", "ap: "+strings.Join(store.DurabilityNames, ", ")+"; the default is fsync")
	cli.Complete(cmd, "w", "local", "majority", "all")
	cli.Complete(cmd, "durability", store.DurabilityNames...)
	f.DurationVar(&patience, "timeout", 20*time.Second, "how long to wait until every group is ready; the default restarts after each progress")
	return cmd
}

func (cs *Commands) warnOfMissingReplicas(ctx context.Context, c localcluster.Cluster, k shard.Keyspace) {
	if nodes, _ := target.NotReady(target.ReportedState(ctx, c), k); len(nodes) > 0 {
		cs.ui.Progress("warning: %s is not ready yet on %s, so it tolerates fewer failures; see kvctl doctor", k.Name, format.List(nodes))
	}
}

// checkCreate validates the name, the mode and the counts, and sets the counts in r. The catalog
// validates the rest of the request.
func checkCreate(cmd *cobra.Command, r *kvpb.CreateKeyspaceRequest, replicas, groups int) error {
	if err := contract.CheckName("keyspace", r.Name); err != nil {
		return err
	}
	if _, err := store.ParseMode(r.Mode); err != nil {
		if r.Mode == "" {
			return cli.Invalid("a keyspace needs a --mode", cli.Advice(err))
		}
		return err
	}
	if cmd.Flags().Changed("replicas") && replicas < 1 || groups < 1 {
		return &store.Error{Code: store.Invalid, Keyspace: r.Name, Msg: fmt.Sprintf("--replicas is %d and --groups is %d; both must be at least 1", replicas, groups), Try: "--replicas 3 --groups 1"}
	}
	r.Replicas, r.Groups = uint32(replicas), uint32(groups)
	return nil
}

func (cs *Commands) printLeaderZone(k shard.Keyspace) {
	if k.LeaderZone != "" {
		fmt.Fprintf(cs.ui.Out, "leaders prefer the zone %s\n", k.LeaderZone)
	}
}

func (cs *Commands) created(k shard.Keyspace) {
	fmt.Fprintf(cs.ui.Out, "%s keyspace %s: %s, %s on %s\n", cs.ui.Green("✓"), k.Name, k.Mode, format.Count(int(k.Groups), "group"), format.Count(len(k.Members(0)), "node"))
	cs.printLeaderZone(k)
	if k.Quota != 0 {
		fmt.Fprintf(cs.ui.Out, "its quota is %s\n", format.RoundSize(k.Quota))
	}
	if k.ReadOnly {
		fmt.Fprintln(cs.ui.Out, "it is read-only")
	}
	if k.Mode == store.CP && len(k.Members(0)) == 2 {
		fmt.Fprintln(cs.ui.Out, "with two replicas every write needs both; with three, one may fail")
	}
	if k.Durability == store.Memory {
		fmt.Fprintln(cs.ui.Out, inMemoryNote(len(k.Members(0))))
	}
}

func inMemoryNote(replicas int) string {
	if replicas == 1 {
		return "it is in the memory of one node: when that node restarts, all data is lost"
	}
	return "it is in memory only: a restarted node copies the data from the others, so restart one node at a time; if all stop, all data is lost"
}

// KeyspaceList returns the command kvctl keyspace list.
func (cs *Commands) KeyspaceList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "the keyspaces of the cluster", Args: cli.RangeArgs(0, 0),
		Example: `  kvctl keyspace list
  kvctl keyspace list -o json`,
		RunE: cs.target.Run(func(ctx context.Context, c localcluster.Cluster, _ []string) error {
			t, err := target.Topology(ctx, c)
			if err != nil {
				return err
			}
			list, state := []keyspaceJSON{}, target.ReportedState(ctx, c)
			for _, k := range t.Keyspaces {
				if k.ID != contract.CatalogKeyspace {
					list = append(list, withSizes(k, state))
				}
			}
			return cs.ui.Show(map[string]any{"keyspaces": list}, func() { cs.keyspaceTable(list) })
		}),
	}
}

func (cs *Commands) keyspaceTable(list []keyspaceJSON) {
	if len(list) == 0 {
		cs.ui.Advise("no keyspaces; kvctl keyspace create NAME --mode cp makes one")
		return
	}
	rows := [][]string{{"KEYSPACE", "MODE", "REPLICAS", "GROUPS", "CONFLICT", "W", "DURABILITY", "SIZE", "QUOTA"}}
	for _, k := range list {
		quota := ""
		if k.Quota != 0 {
			quota = format.RoundSize(k.Quota)
		}
		rows = append(rows, []string{
			k.Name, k.Mode, strconv.Itoa(k.Replicas), strconv.Itoa(len(k.Groups)), format.Dash(k.Conflict), format.Dash(k.W), format.Dash(k.Durability),
			sizeCell(k.Size), format.Dash(quota),
		})
	}
	if slices.ContainsFunc(list, func(k keyspaceJSON) bool { return k.state() != writable }) {
		rows[0] = append(rows[0], "STATE")
		for i, k := range list {
			rows[i+1] = append(rows[i+1], k.state())
		}
	}
	cs.ui.Table(rows)
}

const writable = "writable"

func (k keyspaceJSON) state() string {
	switch {
	case k.Staging:
		return "unfinished copy"
	case k.ReadOnly:
		return "read-only"
	}
	return writable
}

func (cs *Commands) keyspaceShowCommand() *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "one keyspace: placement, and the PACELC class of its reads per level", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl keyspace show orders
  kvctl keyspace show orders -o json`,
		RunE: cs.target.Run(func(ctx context.Context, c localcluster.Cluster, args []string) error {
			t, err := target.Topology(ctx, c)
			if err != nil {
				return err
			}
			k, ok := t.Keyspace(args[0])
			if !ok {
				return &store.Error{Code: store.NoSuchKeyspace, Keyspace: args[0], Msg: "there is no keyspace " + args[0]}
			}
			sized := withSizes(k, target.ReportedState(ctx, c))
			return cs.ui.Show(sized, func() { cs.describeKeyspace(k, sized) })
		}),
	}
}

func (cs *Commands) describeKeyspace(k shard.Keyspace, sized keyspaceJSON) {
	cs.keyspaceTable([]keyspaceJSON{sized})
	cs.printLeaderZone(k)
	fmt.Fprintln(cs.ui.Out)
	rows := [][]string{{"GROUP", "NODES", "SIZE"}}
	for _, g := range sized.Groups {
		rows = append(rows, []string{g.ID, strings.Join(g.Members, ","), sizeCell(g.Size)})
	}
	cs.ui.Table(rows)
	fmt.Fprintln(cs.ui.Out)
	rows = [][]string{{"LEVEL", "PACELC OF READS"}}
	for _, level := range levelsOf(k.Mode) {
		name := level.String()
		if level == store.LevelDefault.Or(k.Mode) {
			name += " (default)"
		}
		rows = append(rows, []string{name, level.PACELC(k.Mode)})
	}
	cs.ui.Table(rows)
	fmt.Fprintln(cs.ui.Out, `
In a partition, PC reads fail rather than return stale data, and PA reads stay available.
"Sticky" reads do so if the session stays with its replica, and bounded:d reads for the duration d.
Otherwise, EC reads wait for other nodes to be consistent, and EL reads prefer low latency.`)
	if k.Mode == store.CP {
		fmt.Fprintln(cs.ui.Out, "Writes need a majority. So as a system, the keyspace with EL reads is PC/EL.")
	}
}

func (cs *Commands) keyspaceDeleteCommand() *cobra.Command {
	var consent *cli.Confirmation
	cmd := &cobra.Command{
		Use: "delete NAME", Short: "delete a keyspace and everything in it", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl keyspace delete orders
  kvctl keyspace delete orders --yes`,
		RunE: func(cmd *cobra.Command, args []string) error {
			question := fmt.Sprintf("delete keyspace %s of %s, and everything in it?", args[0], cs.target.Describe(target.NameFlag(cmd)))
			if err := consent.Ask(cmd.Context(), question); err != nil {
				return err
			}
			return cs.target.Within(cmd, 10*time.Second, func(ctx context.Context, c localcluster.Cluster) error {
				_, err := target.CallAny(ctx, c, kvpb.AdminClient.DeleteKeyspace, &kvpb.DeleteKeyspaceRequest{Name: args[0]})
				if err != nil {
					return err
				}
				awaitGone(ctx, c, args[0])
				return cs.ui.Show(map[string]string{"deleted": args[0]}, func() {
					fmt.Fprintf(cs.ui.Out, "keyspace %s is deleted\n(on ap, a disconnected replica accepts writes until it learns of this; they are deleted as well)\n", args[0])
				})
			})
		},
	}
	consent = cs.ui.RequireConfirmation(cmd)
	return cmd
}

// awaitGone waits until no node that answers reports the keyspace any more, or until ctx ends.
// Unreachable nodes apply the deletion later.
func awaitGone(ctx context.Context, c localcluster.Cluster, keyspace string) {
	for range sleep.Ticks(ctx, target.StatusTimeout/20) {
		if _, there := target.ReportedState(ctx, c).Keyspace(keyspace); !there {
			return
		}
	}
}
