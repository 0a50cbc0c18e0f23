package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// recoveryJSON is what cluster recover prints with -o json.
type recoveryJSON struct {
	Cluster string          `json:"cluster"`
	Changed []string        `json:"changed"` // the nodes to which the plan was applied
	Groups  []groupPlanJSON `json:"groups"`
}

type groupPlanJSON struct {
	Group     string   `json:"group"`
	Voters    []string `json:"voters"`
	Survivors []string `json:"survivors"`
	Force     string   `json:"force,omitempty"`
	Discard   []string `json:"discard"`
	Lost      bool     `json:"lost,omitempty"`
}

func (a *app) clusterRecoverCommand() *cobra.Command {
	var dirs, files []string
	var yes bool
	cmd := &cobra.Command{
		Use: "recover NODE... | --data DIR [--from FILE]...", Short: "recover the groups that have permanently lost their majority",
		Long: "Name all nodes that are left, and stop them first. Each cp group that has lost its majority continues\n" +
			"from the most recent of its remaining replicas, and the others get their data from that one. Writes\n" +
			"that only lost nodes had are lost. Groups that still have a majority are not changed.\n" +
			"Without --yes nothing is changed, and the output shows the plan.\n\n" +
			"If the nodes are on several machines, write what each one holds to a file, with\n" +
			"kvctl node recover --data DIR -o json. Then run this command on each machine, with all files.\n\n" +
			"Afterwards start the nodes, add new ones, and remove the lost ones (kvctl cluster remove NODE --dead).",
		Example: `  kvctl cluster recover n1 n2
  kvctl cluster recover n1 n2 --yes
  kvctl cluster recover --data /var/lib/dialkv --from n1.json --from n2.json --yes`,
		RunE: func(cmd *cobra.Command, names []string) error {
			if len(names)+len(dirs) == 0 && (yes || len(files) == 0) {
				return &store.Error{Code: store.Invalid, Msg: "the remaining nodes of a local cluster, or --data, must be given", Try: "kvctl cluster recover --help"}
			}
			for _, name := range names {
				dir, err := a.stopped(named(cmd), name)
				if err != nil {
					return err
				}
				dirs = append(dirs, dir)
			}
			return a.recoverCluster(dirs, files, yes)
		},
	}
	cmd.Flags().StringArrayVar(&dirs, "data", nil, "data directory of a remaining node on this machine; may be repeated")
	cmd.Flags().StringArrayVar(&files, "from", nil, "output of kvctl node recover -o json for a remaining node; may be repeated")
	cmd.Flags().BoolVar(&yes, "yes", false, "apply the plan to the nodes on this machine; without it, only show the plan")
	return cmd
}

// recoverCluster makes the plan and, if apply is set, applies it to the directories. A node that has a
// file is planned by its file, so that all machines make the same plan.
func (a *app) recoverCluster(dirs, files []string, apply bool) error {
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
		out.Groups = append(out.Groups, groupPlanJSON{p.Group.String(), append([]string{}, p.Voters...), append([]string{}, p.Survivors...), p.Force, append([]string{}, p.Discard...), p.Lost})
	}
	for i := 0; apply && i < len(dirs); i++ {
		if err := node.ApplyRecovery(dirs[i], nil, planned[i], plans); err != nil {
			return err
		}
		out.Changed = append(out.Changed, planned[i].Node)
	}
	return a.show(out, func() { a.showRecovery(out) })
}

// maxStockBytes limits a file of --from. A group takes about 200 bytes.
const maxStockBytes = 16 << 20

// readStock reads the output of node recover -o json, also in UTF-16, as PowerShell saves it.
func readStock(path string) (node.Stock, error) {
	invalid := func(err error) (node.Stock, error) {
		return node.Stock{}, &store.Error{Code: store.Invalid, Msg: path + " does not describe a node", Cause: err, Try: "kvctl node recover --data DIR -o json >FILE"}
	}
	f, err := os.Open(path)
	if err != nil {
		return invalid(err)
	}
	defer f.Close()
	var in recoveredJSON
	text := transform.NewReader(io.LimitReader(f, maxStockBytes), unicode.BOMOverride(transform.Nop))
	if err := json.NewDecoder(text).Decode(&in); err != nil || store.CheckName("node", in.Node) != nil || in.Cluster == "" {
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
	return stock, nil
}

func (a *app) showRecovery(out recoveryJSON) {
	rows, forced := [][]string{{"GROUP", "VOTERS", "LEFT", "PLAN"}}, 0
	for _, g := range out.Groups {
		name, plan := g.Group, "keeps its majority"
		if name == store.CatalogGroup.String() {
			name += " (catalog)"
		}
		switch {
		case g.Lost:
			plan = "no complete replica is left: restore the keyspace from a snapshot"
		case g.Force != "":
			plan = "continues from " + g.Force
			forced++
		}
		if len(g.Discard) > 0 {
			plan += "; copied again to " + strings.Join(g.Discard, ",")
		}
		rows = append(rows, []string{name, strings.Join(g.Voters, ","), strings.Join(g.Survivors, ","), plan})
	}
	a.table(rows)
	if len(out.Changed) == 0 {
		a.progress("nothing was changed; with --yes %s lose the writes that only the lost nodes had", format.Count(forced, "group"))
		return
	}
	fmt.Fprintf(a.out, "%s the plan is applied to %s; start all remaining nodes, add new ones, and remove the lost ones\n", a.green("✓"), strings.Join(out.Changed, ", "))
}
