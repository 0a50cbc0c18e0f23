package setup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/internal/text/textfile"
	"github.com/dialkv/dialkv/store"
)

// recoveredJSON is what node recover prints with -o json.
type recoveredJSON struct {
	Node    string      `json:"node"`
	Cluster string      `json:"cluster"`
	Changed bool        `json:"changed"`
	Groups  []groupHeld `json:"groups"`
	// Placed lists all groups of the cluster, so that a plan can name those that no remaining node holds.
	Placed []groupPlaced `json:"placed"`
}

type groupPlaced struct {
	Group    string   `json:"group"`
	Keyspace string   `json:"keyspace"`
	Mode     string   `json:"mode"`
	Members  []string `json:"members"`
}

// placed returns the group, or an error if one of its names is not valid.
func (g groupPlaced) placed() (node.PlacedGroup, error) {
	id, err := store.ParseGroupID(g.Group)
	mode, invalid := store.ParseMode(g.Mode)
	err = cmp.Or(err, invalid, contract.CheckName("keyspace", g.Keyspace))
	for _, member := range g.Members {
		err = cmp.Or(err, contract.CheckName("node", member))
	}
	return node.PlacedGroup{Group: id, Keyspace: g.Keyspace, Mode: mode, Members: g.Members}, err
}

type groupHeld struct {
	Group    string   `json:"group"`
	Term     uint64   `json:"term"`    // of the last log entry
	Index    uint64   `json:"index"`   // of the last log entry
	Applied  uint64   `json:"applied"` // index of the last applied entry
	Revision uint64   `json:"revision"`
	Epoch    uint64   `json:"epoch"`
	Voters   []string `json:"voters"`
	// CaughtUp is false if the node joined the group but never served it. Such a group has no
	// complete state to recover, and recovery leaves it unchanged.
	CaughtUp bool `json:"caught_up"`

	Lineage     uint64 `json:"lineage,string"` // drawn by the last recovery; 0 if there was none
	Recoveries  int    `json:"recoveries"`
	Interrupted bool   `json:"interrupted"` // a recovery was begun and not completed
	Superseded  bool   `json:"superseded"`  // the group was recovered from another node
}

// held is the reverse of heldOf.
func (g groupHeld) held() (node.Held, error) {
	id, err := store.ParseGroupID(g.Group)
	for _, voter := range g.Voters {
		err = cmp.Or(err, contract.CheckName("node", voter))
	}
	return node.Held{
		Group: id, Term: g.Term, Index: g.Index, Applied: g.Applied, Revision: g.Revision, Epoch: g.Epoch, Members: g.Voters,
		CaughtUp: g.CaughtUp, Lineage: g.Lineage, Forcings: g.Recoveries, Forcing: g.Interrupted, Superseded: g.Superseded,
	}, err
}

// NodeRecover returns the command kvctl node recover.
func (cs *Commands) NodeRecover() *cobra.Command {
	var dir, report string
	var yes bool
	file := cs.ui.NewOutputFile()
	cmd := &cobra.Command{
		Use: "recover NODE | --data DIR", Short: "recover a cluster that has permanently lost its majority, from one node", Args: cli.RangeArgs(0, 1),
		Long: "Make a stopped node the only voter of every cp group it has, including the catalog. This is for a\n" +
			"cluster that has permanently lost its majority: acknowledged writes that this node does not have are\n" +
			"lost. Without --yes nothing is changed, and the output shows what the node has. If several nodes are\n" +
			"left, use kvctl cluster recover: after this command the others refuse to serve these groups.\n\n" +
			"Then start the node, add new ones (kvctl cluster add), and remove the lost ones\n" +
			"(kvctl cluster remove NODE --dead). Earlier tokens, watches and exactly-once sessions of cp keyspaces\n" +
			"are rejected. The lost nodes must not return with their data: delete their data directories.",
		Example: `  kvctl node recover n1
  kvctl node recover n1 --yes
  kvctl node recover --data /var/lib/dialkv --yes
  kvctl node recover --data /var/lib/dialkv --report n1.json`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if (dir == "") == (len(args) == 0) {
				return &store.Error{Code: store.Invalid, Msg: "either a node of a local cluster or --data must be given", Try: "kvctl node recover --help"}
			}
			wantsReport := cmd.Flags().Changed("report")
			if wantsReport && yes {
				return cli.Invalid("--report describes an unchanged node, so it cannot be used with --yes", "the command without --yes")
			}
			if wantsReport {
				if err := file.Select(report); err != nil {
					return err
				}
			}
			at := dir
			if len(args) > 0 {
				var err error
				if at, err = cs.stopped("", args[0]); err != nil {
					return err
				}
			}
			stock, err := inspectOrRecover(at, yes)
			if err != nil {
				return err
			}
			out := recoveredJSON{Node: stock.Node, Cluster: stock.Cluster, Changed: yes, Groups: []groupHeld{}, Placed: []groupPlaced{}}
			for _, h := range stock.Groups {
				out.Groups = append(out.Groups, heldOf(h))
			}
			for _, g := range stock.Placed {
				out.Placed = append(out.Placed, groupPlaced{g.Group.String(), g.Keyspace, g.Mode.String(), append([]string{}, g.Members...)})
			}
			if wantsReport {
				return cs.writeReport(cmd.Context(), file, out)
			}
			return cs.ui.Show(out, func() { cs.recovered(out) })
		},
	}
	cmd.Flags().StringVar(&dir, "data", "", "data directory of a node that is not in a local cluster")
	cmd.Flags().BoolVar(&yes, "yes", false, "change the node; without it, only show what the node has")
	cmd.Flags().StringVar(&report, "report", "", "write what the node has to this `file`, for the --from of cluster recover")
	file.AddFlags(cmd)
	return cmd
}

// writeReport writes the file that readStock reads.
func (cs *Commands) writeReport(ctx context.Context, file *cli.OutputFile, out recoveredJSON) error {
	if err := file.Write(ctx, func(w io.Writer) error { return json.NewEncoder(w).Encode(out) }); err != nil {
		return err
	}
	return cs.ui.Show(out, func() {
		fmt.Fprintf(cs.ui.Out, "%s report of %s written to %s\n", cs.ui.Green("✓"), out.Node, file)
	})
}

func heldOf(h node.Held) groupHeld {
	return groupHeld{h.Group.String(), h.Term, h.Index, h.Applied, h.Revision, h.Epoch, append([]string{}, h.Members...), h.CaughtUp, h.Lineage, h.Forcings, h.Forcing, h.Superseded}
}

// inspectOrRecover returns what the node of a directory has. If apply is set, it recovers the node first.
func inspectOrRecover(dir string, apply bool) (node.Stock, error) {
	if apply {
		return node.Recover(dir, nil, time.Now)
	}
	return node.Inspect(dir, nil)
}

// stopped returns the data directory of a node of the local cluster. It returns an error if any
// node of the cluster runs: recovery is only for clusters that lost a majority, and the nodes that
// are left must not run meanwhile.
func (cs *Commands) stopped(cluster, name string) (string, error) {
	if cs.target.Demo != nil {
		return "", &store.Error{Code: store.Unsupported, Msg: "the nodes of a demo have no data directories", Try: "kvctl cluster start"}
	}
	p, err := cs.target.Procs(cluster)
	if err != nil {
		return "", err
	}
	dir, _, err := p.Data(name)
	for _, other := range p.Nodes() {
		if _, state, failed := p.Data(other); err == nil && failed == nil && state != "down" {
			err = &store.Error{
				Code: store.Invalid, Node: other, Msg: other + " is " + state + "; the remaining nodes must be stopped during a recovery",
				Try: "kvctl node kill " + other + ", if the majority of the cluster is really gone",
			}
		}
	}
	return dir, errors.Join(err, p.Release())
}

func (cs *Commands) recovered(out recoveredJSON) {
	rows := [][]string{{"GROUP", "TERM", "LAST ENTRY", "APPLIED", "REVISION", "EPOCH", "VOTERS"}}
	n := func(v uint64) string { return strconv.FormatUint(v, 10) }
	fit := 0
	for _, g := range out.Groups {
		name := g.Group
		if name == contract.CatalogGroup.String() {
			name += " (catalog)"
		}
		if g.CaughtUp {
			fit++
		} else {
			name += " (never caught up)"
		}
		rows = append(rows, []string{name, n(g.Term), n(g.Index), n(g.Applied), n(g.Revision), n(g.Epoch), strings.Join(g.Voters, ",")})
	}
	cs.ui.Table(rows)
	if out.Changed {
		fmt.Fprintf(cs.ui.Out, "%s %s is the only voter of %s; start it, add nodes, and remove the lost ones\n", cs.ui.Green("✓"), out.Node, format.Count(fit, "group"))
		return
	}
	cs.ui.Progress("nothing was changed; with --yes the cluster continues from this state of %s, and later writes on other nodes are lost", out.Node)
}

// recoveryJSON is what cluster recover prints with -o json.
type recoveryJSON struct {
	Cluster string          `json:"cluster"`
	Changed []string        `json:"changed"` // the nodes to which the plan was applied
	Groups  []groupPlanJSON `json:"groups"`
}

type groupPlanJSON struct {
	Group     string   `json:"group"`
	Keyspace  string   `json:"keyspace,omitempty"`
	Voters    []string `json:"voters"`
	Survivors []string `json:"survivors"`
	Force     string   `json:"force,omitempty"`
	Discard   []string `json:"discard"`
	Lost      bool     `json:"lost,omitempty"`
}

func (cs *Commands) clusterRecoverCommand() *cobra.Command {
	var dirs, files []string
	var yes bool
	cmd := &cobra.Command{
		Use: "recover NODE... | --data DIR [--from FILE]...", Short: "recover the groups that have permanently lost their majority",
		Long: "Name all nodes that are left, and stop them first. Each cp group that has lost its majority continues\n" +
			"from the most recent of its remaining replicas, and the others get their data from that one. Writes\n" +
			"that only lost nodes had are lost. Groups that still have a majority are not changed.\n" +
			"Without --yes nothing is changed, and the output shows the plan. It also names the groups that\n" +
			"have no replica left: see kvctl keyspace recover.\n\n" +
			"If the nodes are on several machines, write what each one holds to a file, with\n" +
			"kvctl node recover --data DIR --report FILE. Then run this command on each machine, with all files.\n\n" +
			"Afterwards start the nodes, add new ones, and remove the lost ones (kvctl cluster remove NODE --dead).",
		Example: `  kvctl cluster recover n1 n2
  kvctl cluster recover n1 n2 --yes
  kvctl cluster recover --data /var/lib/dialkv --from n1.json --from n2.json --yes`,
		RunE: func(cmd *cobra.Command, names []string) error {
			if len(names)+len(dirs) == 0 && (yes || len(files) == 0) {
				return &store.Error{Code: store.Invalid, Msg: "the remaining nodes of a local cluster, or --data, must be given", Try: "kvctl cluster recover --help"}
			}
			for _, name := range names {
				dir, err := cs.stopped(target.NameFlag(cmd), name)
				if err != nil {
					return err
				}
				dirs = append(dirs, dir)
			}
			return cs.recoverCluster(dirs, files, yes)
		},
	}
	cmd.Flags().StringArrayVar(&dirs, "data", nil, "data directory of a remaining node on this machine; may be repeated")
	cmd.Flags().StringArrayVar(&files, "from", nil, "report of kvctl node recover for a remaining node; may be repeated")
	cmd.Flags().BoolVar(&yes, "yes", false, "apply the plan to the nodes on this machine; without it, only show the plan")
	return cmd
}

// recoverCluster makes the plan and, if apply is set, applies it to the directories. A node that has a
// file is planned by its file, so that all machines make the same plan.
func (cs *Commands) recoverCluster(dirs, files []string, apply bool) error {
	var stocks []node.Stock
	for _, file := range files {
		stock, err := readStock(file)
		if err != nil {
			return err
		}
		stocks = append(stocks, stock)
	}
	planned := make([]node.Stock, len(dirs))
	for i, dir := range dirs {
		stock, err := node.Inspect(dir, nil)
		if err != nil {
			return err
		}
		sameNode := func(s node.Stock) bool { return s.Node == stock.Node && s.Cluster == stock.Cluster }
		if at := slices.IndexFunc(stocks[:len(files)], sameNode); at >= 0 {
			stock = stocks[at]
		} else if apply && len(files) > 0 {
			return &store.Error{Code: store.Invalid, Msg: "no --from file describes " + stock.Node, Try: "the same files on every machine, one for each remaining node"}
		} else {
			stocks = append(stocks, stock)
		}
		planned[i] = stock
	}
	plans, err := node.PlanRecovery(stocks)
	if err != nil {
		return err
	}
	out := recoveryJSON{Cluster: stocks[0].Cluster, Changed: []string{}, Groups: []groupPlanJSON{}}
	for _, p := range plans {
		out.Groups = append(out.Groups, groupPlanJSON{p.Group.String(), p.Keyspace, append([]string{}, p.Voters...), append([]string{}, p.Survivors...), p.Force, append([]string{}, p.Discard...), p.Lost})
	}
	for i := 0; apply && i < len(dirs); i++ {
		if err := node.ApplyRecovery(dirs[i], nil, time.Now, planned[i], plans); err != nil {
			return err
		}
		out.Changed = append(out.Changed, planned[i].Node)
	}
	return cs.ui.Show(out, func() { cs.showRecovery(out) })
}

// maxStockBytes limits a file of --from. A group takes about 400 bytes.
const maxStockBytes = 16 << 20

// readStock reads a report of node recover.
func readStock(path string) (node.Stock, error) {
	invalid := func(err error) (node.Stock, error) {
		return node.Stock{}, &store.Error{Code: store.Invalid, Msg: path + " does not describe a node", Cause: err, Try: "kvctl node recover --data DIR --report FILE"}
	}
	data, err := cli.ReadHead(path, maxStockBytes+1)
	if err != nil {
		return invalid(err)
	}
	if len(data) > maxStockBytes {
		return invalid(fmt.Errorf("it is larger than the limit of %d MiB", maxStockBytes>>20))
	}
	var in recoveredJSON
	text := textfile.NewReader(bytes.NewReader(data))
	if err := json.NewDecoder(text).Decode(&in); err != nil || contract.CheckName("node", in.Node) != nil || in.Cluster == "" {
		return invalid(err)
	}
	stock := node.Stock{Node: in.Node, Cluster: in.Cluster}
	for _, g := range in.Groups {
		held, err := g.held()
		if err != nil {
			return invalid(err)
		}
		stock.Groups = append(stock.Groups, held)
	}
	for _, g := range in.Placed {
		placed, err := g.placed()
		if err != nil {
			return invalid(err)
		}
		stock.Placed = append(stock.Placed, placed)
	}
	return stock, nil
}

func (cs *Commands) showRecovery(out recoveryJSON) {
	rows, forced := [][]string{{"GROUP", "VOTERS", "LEFT", "PLAN"}}, 0
	for _, g := range out.Groups {
		name, plan := g.Group, "keeps its majority"
		if name == contract.CatalogGroup.String() {
			name += " (catalog)"
		} else if g.Keyspace != "" {
			name += " (" + g.Keyspace + ")"
		}
		switch {
		case g.Lost:
			plan = "no complete replica is left; once the nodes run: " + advice.Kvctl("keyspace", "recover", g.Keyspace).String()
		case g.Force != "":
			plan = "continues from " + g.Force
			forced++
		}
		if len(g.Discard) > 0 {
			plan += "; copied again to " + strings.Join(g.Discard, ",")
		}
		rows = append(rows, []string{name, strings.Join(g.Voters, ","), strings.Join(g.Survivors, ","), plan})
	}
	cs.ui.Table(rows)
	if len(out.Changed) == 0 {
		cs.ui.Progress("nothing was changed; with --yes %s lose the writes that only the lost nodes had", format.Count(forced, "group"))
		return
	}
	fmt.Fprintf(cs.ui.Out, "%s the plan is applied to %s; start all remaining nodes, add new ones, and remove the lost ones\n", cs.ui.Green("✓"), strings.Join(out.Changed, ", "))
}
