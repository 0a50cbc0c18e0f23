package setup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// alterFlags holds the flags of kvctl keyspace alter.
type alterFlags struct {
	given            func(flag string) bool
	replicas         int
	groups           uint32
	zone, w, mode    string
	quota            format.Size
	readOnly, dryRun bool
	timeout          time.Duration
	consent          *cli.Confirmation
}

func (cs *Commands) alterCommand() *cobra.Command {
	var a alterFlags
	cmd := &cobra.Command{
		Use: "alter NAME", Short: "change the groups, the mode or the settings of a keyspace while it is in use", Args: cli.RangeArgs(1, 1),
		Long: `Changes a keyspace while it is in use.

--groups and --mode start a migration: a node copies the keyspace, verifies the
copy, pauses calls briefly, and switches to the copy. The command first shows
what applications will lose and the disk space, and asks for confirmation.
All members must be up, and no lock may be held. Ctrl-C aborts the migration.

The other settings change in place, in a separate command.`,
		Example: `  kvctl keyspace alter orders --groups 8 --dry-run
  kvctl keyspace alter orders --groups 8
  kvctl keyspace alter orders --mode ap --w majority --yes
  kvctl keyspace alter carts --w all
  kvctl keyspace alter orders --read-only
  kvctl keyspace alter orders --read-only=false
  kvctl keyspace alter orders --replicas 5
  kvctl keyspace alter orders --quota 10GiB
  kvctl keyspace alter orders --leader-zone eu-west
  kvctl keyspace alter orders --leader-zone=`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.check(args[0]); err != nil {
				return err
			}
			alter := func(ctx context.Context, c localcluster.Cluster) error {
				if a.migrates() {
					return cs.migrate(ctx, cmd, c, args[0], a)
				}
				return cs.alterInPlace(ctx, c, a.settings(args[0]))
			}
			if a.migrates() && !a.given("timeout") {
				return cs.target.With(func(c localcluster.Cluster) error { return alter(cmd.Context(), c) })
			}
			return cs.target.Within(cmd, a.timeout, alter)
		},
	}
	f := cmd.Flags()
	f.Uint32Var(&a.groups, "groups", 0, "reshard to this number of groups")
	f.StringVar(&a.mode, "mode", "", "convert to cp, or to ap with the conflict policy lww")
	f.BoolVar(&a.dryRun, "dry-run", false, "check and explain --groups or --mode, and change nothing")
	f.StringVar(&a.w, "w", "", "ap: replicas that must hold a write: local, majority or all")
	f.BoolVar(&a.readOnly, "read-only", false, "reject all writes; --read-only=false accepts them again")
	f.IntVar(&a.replicas, "replicas", 0, "number of replicas of each group")
	f.Var(&a.quota, "quota", quotaUsage)
	f.StringVar(&a.zone, "leader-zone", "", "cp: the zone (kvnode --zone) that leaders prefer; empty for none")
	f.DurationVar(&a.timeout, "timeout", time.Minute, "if given, abort a migration after this time; other changes continue after it")
	cli.Complete(cmd, "mode", "cp", "ap")
	cli.Complete(cmd, "w", "local", "majority", "all")
	a.given, a.consent = f.Changed, cs.ui.AllowConfirmation(cmd)
	f.Lookup("yes").Usage = "do not ask before --groups or --mode; they require it without a terminal"
	return cmd
}

func (a alterFlags) migrates() bool { return a.given("groups") || a.given("mode") }

// errTwoChanges rejects flags that would take two changes of the catalog, because the second one could fail.
var errTwoChanges = cli.Invalid("--groups and --mode cannot be combined with other settings, except --w in a conversion to ap", "two separate commands")

func (a alterFlags) check(name string) error {
	inPlace := slices.ContainsFunc([]string{"replicas", "quota", "leader-zone", "read-only"}, a.given) || a.given("w") && a.mode != "ap"
	_, badMode := store.ParseMode(a.mode)
	_, badW := store.ParseW(a.w)
	switch {
	case a.given("mode") && badMode != nil:
		return badMode
	case !inPlace && !a.migrates():
		return cli.Invalid("nothing to change", "--groups 8, --mode ap, --w majority, --read-only, --replicas 3, --quota 10GiB, or --leader-zone ZONE")
	case inPlace && a.migrates():
		return errTwoChanges
	case inPlace && a.dryRun:
		return cli.Invalid("--dry-run applies only to --groups and --mode", "the same without --dry-run: the other settings can be changed back")
	case a.given("replicas") && a.replicas < 1:
		return &store.Error{Code: store.Invalid, Keyspace: name, Msg: fmt.Sprintf("%d replicas: there must be at least 1", a.replicas), Try: "--replicas 3"}
	case a.given("groups") && a.groups == 0:
		return cli.Invalid("0 groups: there must be at least 1", "--groups 8")
	}
	return badW
}

func (a alterFlags) settings(name string) *kvpb.AlterKeyspaceRequest {
	r := &kvpb.AlterKeyspaceRequest{Name: name, Replicas: uint32(a.replicas)}
	if a.given("leader-zone") {
		r.LeaderZone = &a.zone
	}
	if a.given("quota") {
		r.QuotaBytes = new(uint64(a.quota))
	}
	if a.given("w") {
		r.W = &a.w
	}
	if a.given("read-only") {
		r.ReadOnly = &a.readOnly
	}
	return r
}

func (cs *Commands) alterInPlace(ctx context.Context, c localcluster.Cluster, r *kvpb.AlterKeyspaceRequest) error {
	resp, err := target.CallAny(ctx, c, kvpb.AdminClient.AlterKeyspace, r)
	if err != nil {
		return err
	}
	k, err := protocol.FromKeyspace(resp.GetKeyspace())
	if err == nil && r.Replicas > 0 { // the other settings may be changed while nodes are down
		if err = target.AwaitServing(ctx, c, k); err == nil {
			cs.warnOfMissingReplicas(context.WithoutCancel(ctx), c, k)
		}
	}
	if err != nil {
		return err
	}
	return cs.ui.Show(alteredJSON{keyspaceJSON: keyspaceOf(k), Lagging: resp.Lagging}, func() {
		cs.created(k)
		if r.W != nil {
			fmt.Fprintf(cs.ui.Out, "writes use w=%s by default\n", k.W)
		}
		if r.ReadOnly != nil && !k.ReadOnly {
			fmt.Fprintln(cs.ui.Out, "it accepts writes")
		}
		if len(resp.Lagging) > 0 {
			cs.ui.Progress("warning: the setting is in effect, but %s did not respond and may lack earlier writes", format.List(resp.Lagging))
		}
	})
}

// alteredJSON is the keyspace after kvctl keyspace alter.
type alteredJSON struct {
	keyspaceJSON
	Lagging   []string       `json:"lagging,omitempty"`
	Plan      *planJSON      `json:"plan,omitempty"`      // absent if the keyspace has the layout already
	Migration *migrationJSON `json:"migration,omitempty"` // absent after a dry run, too
}
