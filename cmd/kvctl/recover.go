package main

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// recoveredJSON is what node recover prints with -o json.
type recoveredJSON struct {
	Node    string      `json:"node"`
	Cluster string      `json:"cluster"`
	Changed bool        `json:"changed"`
	Groups  []groupHeld `json:"groups"`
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
		err = cmp.Or(err, store.CheckName("node", voter))
	}
	return node.Held{
		Group: id, Term: g.Term, Index: g.Index, Applied: g.Applied, Revision: g.Revision, Epoch: g.Epoch, Members: g.Voters,
		CaughtUp: g.CaughtUp, Lineage: g.Lineage, Forcings: g.Recoveries, Forcing: g.Interrupted, Superseded: g.Superseded,
	}, err
}

func (a *app) recoverCommand() *cobra.Command {
	var dir string
	var yes bool
	cmd := &cobra.Command{
		Use: "recover NODE | --data DIR", Short: "recover a cluster that has permanently lost its majority, from one node", Args: takes(0, 1),
		Long: "Make a stopped node the only voter of every cp group it has, including the catalog. This is for a\n" +
			"cluster that has permanently lost its majority: acknowledged writes that this node does not have are\n" +
			"lost. Without --yes nothing is changed, and the output shows what the node has. If several nodes are\n" +
			"left, use kvctl cluster recover: after this command the others refuse to serve these groups.\n\n" +
			"Then start the node, add new ones (kvctl cluster add), and remove the lost ones\n" +
			"(kvctl cluster remove NODE --dead). Earlier tokens, watches and exactly-once sessions of cp keyspaces\n" +
			"are refused. The lost nodes must not return with their data: delete their data directories.",
		Example: `  kvctl node recover n1
  kvctl node recover n1 --yes
  kvctl node recover --data /var/lib/dialkv --yes`,
		RunE: func(_ *cobra.Command, args []string) error {
			if (dir == "") == (len(args) == 0) {
				return &store.Error{Code: store.Invalid, Msg: "either a node of a local cluster or --data must be given", Try: "kvctl node recover --help"}
			}
			at := dir
			if len(args) > 0 {
				var err error
				if at, err = a.stopped("", args[0]); err != nil {
					return err
				}
			}
			do := node.Inspect
			if yes {
				do = node.Recover
			}
			stock, err := do(at, nil)
			if err != nil {
				return err
			}
			out := recoveredJSON{Node: stock.Node, Cluster: stock.Cluster, Changed: yes, Groups: []groupHeld{}}
			for _, h := range stock.Groups {
				out.Groups = append(out.Groups, heldOf(h))
			}
			return a.show(out, func() { a.recovered(out) })
		},
	}
	cmd.Flags().StringVar(&dir, "data", "", "data directory of a node that is not in a local cluster")
	cmd.Flags().BoolVar(&yes, "yes", false, "change the node; without it, only show what the node has")
	return cmd
}

func heldOf(h node.Held) groupHeld {
	return groupHeld{h.Group.String(), h.Term, h.Index, h.Applied, h.Revision, h.Epoch, append([]string{}, h.Members...), h.CaughtUp, h.Lineage, h.Forcings, h.Forcing, h.Superseded}
}

// stopped returns the data directory of a node of the local cluster. It returns an error if any
// node of the cluster runs: recovery is only for clusters that lost a majority, and the nodes that
// are left must not run meanwhile.
func (a *app) stopped(cluster, name string) (string, error) {
	if a.shell != nil {
		return "", &store.Error{Code: store.Unsupported, Msg: "the nodes of a demo have no data directories", Try: "kvctl cluster start"}
	}
	p, err := a.procs(cluster)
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

func (a *app) recovered(out recoveredJSON) {
	rows := [][]string{{"GROUP", "TERM", "LAST ENTRY", "APPLIED", "REVISION", "EPOCH", "VOTERS"}}
	n := func(v uint64) string { return strconv.FormatUint(v, 10) }
	fit := 0
	for _, g := range out.Groups {
		name := g.Group
		if name == store.CatalogGroup.String() {
			name += " (catalog)"
		}
		if g.CaughtUp {
			fit++
		} else {
			name += " (never caught up)"
		}
		rows = append(rows, []string{name, n(g.Term), n(g.Index), n(g.Applied), n(g.Revision), n(g.Epoch), strings.Join(g.Voters, ",")})
	}
	a.table(rows)
	if out.Changed {
		fmt.Fprintf(a.out, "%s %s is the only voter of %s; start it, add nodes, and remove the lost ones\n", a.green("✓"), out.Node, format.Count(fit, "group"))
		return
	}
	a.progress("nothing was changed; with --yes the cluster continues from this state of %s, and later writes on other nodes are lost", out.Node)
}
