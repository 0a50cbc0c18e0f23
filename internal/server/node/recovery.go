package node

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// Held describes the data that a node has of a cp group.
type Held = cp.Held

// Stock lists the cp groups in the directory of a stopped node, the catalog first.
type Stock struct {
	Node, Cluster string
	Groups        []Held
	Placed        []PlacedGroup // all groups of the cluster, as the node's copy of the catalog has them

	oldCopy bool // the directory was refused as an old copy
}

// PlacedGroup is a group of either mode, with the members that serve it.
type PlacedGroup struct {
	Group    store.GroupID
	Keyspace string
	Mode     store.Mode
	Members  []string
}

// Inspect reads a node's directory. fsys is nil for the real disk.
func Inspect(dir string, fsys vfs.FS) (Stock, error) { return takeStock(dir, fsys, cp.Inspect) }

// Recover makes the node of a directory the only voter of every cp group that it has, including the
// catalog, for a cluster that has lost its majority for good. See cp.Force for what is lost. All
// groups are read before the first is changed. After an error it can be called again.
//
// The node must be stopped. When it starts, it leads its groups, and the lost nodes can be removed.
// Groups without a replica there stay without a leader. Replicas that have never caught up are not
// changed. clock is the wall clock of the machine.
func Recover(dir string, fsys vfs.FS, clock func() time.Time) (Stock, error) {
	if _, err := Inspect(dir, fsys); err != nil {
		return Stock{}, err
	}
	s, err := takeStock(dir, fsys, func(cfg cp.Config) (cp.Held, error) {
		if h, err := cp.Inspect(cfg); err != nil || !h.CaughtUp {
			return h, err
		}
		if err := datadir.RenewIdentity(cfg.Engine, clock()); err != nil {
			return cp.Held{}, err
		}
		cfg.Clock = clock
		return cp.Force(cfg)
	})
	if err == nil && s.oldCopy {
		err = acceptOldCopy(dir, fsys, clock())
	}
	return s, err
}

// acceptOldCopy lets a node start on an old copy again. All of its cp groups must have been forced or discarded.
func acceptOldCopy(dir string, fsys vfs.FS, now time.Time) error {
	e, _, err := datadir.OpenAny(engine.Config{Dir: dir, FS: fsys})
	if err != nil {
		return err
	}
	return errors.Join(datadir.AcceptOldCopy(e, now), e.Close())
}

func takeStock(dir string, fsys vfs.FS, of func(cp.Config) (cp.Held, error)) (s Stock, err error) {
	fsys = cmp.Or(fsys, vfs.Default)
	if file, _ := datadir.ReadIdentity(fsys, dir); file.Cluster == "" && !cp.HasFiles(fsys, dir) { // OpenAny reports errors
		return Stock{}, &store.Error{Code: store.Invalid, Msg: dir + " is not the directory of a node that belongs to a cluster", Try: "the --data directory of a node"}
	}
	e, id, err := datadir.OpenAny(engine.Config{Dir: dir, FS: fsys})
	if err != nil {
		return Stock{}, err
	}
	defer func() { err = errors.Join(err, e.Close()) }()
	s = Stock{Node: id.Node, Cluster: id.Cluster, oldCopy: id.Lacks != 0}
	id.RaiseOutdated() // datadir.RenewIdentity saves this before the first change
	version := clusterversion.NewLocal(id.Step().Version())
	groups, err := datadir.OpenGroups(e).List()
	if err != nil {
		return Stock{}, err
	}
	for _, group := range append([]store.GroupID{contract.CatalogGroup}, groups...) {
		consensus, err := cp.Holds(e, group)
		if err != nil {
			return Stock{}, err
		}
		if !consensus {
			continue
		}
		h, err := of(cp.Config{Node: id.Node, Group: group, Engine: e, Version: version})
		if err != nil {
			return Stock{}, err
		}
		h.Superseded = h.Superseded || s.oldCopy // an old copy does not run, so it is no part of a majority
		s.Groups = append(s.Groups, h)
	}
	s.Placed, err = readPlaced(cp.Config{Node: id.Node, Group: contract.CatalogGroup, Engine: e, Version: version})
	return s, err
}

// readPlaced returns the groups in a stopped replica of the catalog. It returns none if there is no such replica.
func readPlaced(cfg cp.Config) (placed []PlacedGroup, err error) {
	if held, err := cp.Holds(cfg.Engine, cfg.Group); err != nil || !held {
		return nil, err
	}
	keyspaces, err := catalog.ReadKeyspaces(func(prefix string) ([]store.Item, error) { return cp.ScanStopped(cfg, prefix) })
	for _, k := range keyspaces {
		for s := range k.Groups {
			placed = append(placed, PlacedGroup{store.GroupID{Keyspace: k.ID, Shard: s}, k.Name, k.Mode, k.Serving(s)})
		}
	}
	return placed, err
}

// GroupPlan says what the recovery of a cluster does with a cp group, or that a group of either mode is lost.
type GroupPlan struct {
	Group     store.GroupID
	Keyspace  string   // "" for the catalog, and if no remaining node knows the name
	Voters    []string // as the most recent replica knows them
	Survivors []string // the voters that are left
	// Force is the node that becomes the only voter. It is "" if the group has a majority, or is Lost.
	Force string
	// Discard lists the nodes that delete their replicas, and get the group's data again from its leader.
	Discard []string
	// Lost reports that no remaining node has ever caught up with the group.
	Lost bool
}

// survivor is a replica on a remaining node.
type survivor struct {
	Held
	node string
}

// PlanRecovery decides, from what all remaining nodes hold, how each cp group goes on. A group that
// still has a majority is left alone. Any other continues from the replica with the most recent log,
// which has every acknowledged write that reached a remaining node. The plan does not depend on the
// order of the stocks.
func PlanRecovery(stocks []Stock) ([]GroupPlan, error) {
	byGroup, seen := make(map[store.GroupID][]survivor), make(map[string]bool)
	for _, s := range stocks {
		if s.Cluster != stocks[0].Cluster {
			return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%s and %s belong to different clusters", stocks[0].Node, s.Node), Try: "the nodes of one cluster"}
		}
		if seen[s.Node] {
			return nil, &store.Error{Code: store.Invalid, Msg: "the node " + s.Node + " is given twice", Try: "each remaining node once"}
		}
		seen[s.Node] = true
		for _, h := range s.Groups {
			if h.Index > 0 {
				byGroup[h.Group] = append(byGroup[h.Group], survivor{h, s.Node})
			}
		}
	}
	plans := make(map[store.GroupID]GroupPlan)
	for id, survivors := range byGroup {
		plans[id] = planGroup(id, survivors)
	}
	for _, g := range newestPlacement(stocks) {
		plan, held := plans[g.Group]
		if g.Mode == store.AP && slices.ContainsFunc(g.Members, func(node string) bool { return seen[node] }) {
			continue
		}
		if !held || plan.Lost {
			plan = GroupPlan{Group: g.Group, Voters: slices.Sorted(slices.Values(g.Members)), Lost: true}
		}
		plan.Keyspace = g.Keyspace
		plans[g.Group] = plan
	}
	return slices.SortedFunc(maps.Values(plans), func(a, b GroupPlan) int { return replicas.CompareIDs(a.Group, b.Group) }), nil
}

// newestPlacement returns the groups in the most recent copy of the catalog.
func newestPlacement(stocks []Stock) []PlacedGroup {
	if len(stocks) == 0 {
		return nil
	}
	return slices.MaxFunc(stocks, func(a, b Stock) int {
		return cmp.Or(cmp.Compare(a.held(contract.CatalogGroup).Revision, b.held(contract.CatalogGroup).Revision), cmp.Compare(b.Node, a.Node))
	}).Placed
}

func planGroup(id store.GroupID, all []survivor) GroupPlan {
	plan := GroupPlan{Group: id}
	usable := slices.DeleteFunc(slices.Clone(all), func(s survivor) bool { return !s.CaughtUp })
	if len(usable) == 0 {
		plan.Lost = true
		return plan
	}
	// A replica that was forced before is preferred to those that it has left behind.
	best := slices.MaxFunc(usable, func(a, b survivor) int {
		return cmp.Or(cmp.Compare(a.Forcings, b.Forcings), cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index), cmp.Compare(b.node, a.node))
	})
	plan.Voters = slices.Sorted(slices.Values(best.Members))
	stopped := false // a replica refuses to run in this lineage, so the group needs a new one
	for _, s := range all {
		if s.Lineage != best.Lineage {
			continue
		}
		stopped = stopped || s.Superseded || s.Forcing
		if slices.Contains(best.Members, s.node) {
			plan.Survivors = append(plan.Survivors, s.node)
		}
	}
	if stopped || len(plan.Survivors) <= len(plan.Voters)/2 {
		plan.Force = best.node
	}
	for _, s := range all {
		if s.node != plan.Force && (plan.Force != "" || s.Lineage != best.Lineage) {
			plan.Discard = append(plan.Discard, s.node)
		}
	}
	slices.Sort(plan.Survivors)
	slices.Sort(plan.Discard)
	return plan
}

// ApplyRecovery does the part of a plan that concerns the stopped node of a directory. planned is the
// stock of that node from which the plan was made. ApplyRecovery returns Conflict, and changes nothing,
// if the node has run since. After another error it can be called again. fsys is nil for the real disk,
// and clock is the wall clock of the machine.
func ApplyRecovery(dir string, fsys vfs.FS, clock func() time.Time, planned Stock, plans []GroupPlan) error {
	now, err := Inspect(dir, fsys)
	if err != nil {
		return err
	}
	steps := make(map[store.GroupID]func(cp.Config) (Held, error))
	for _, plan := range plans {
		was, is := planned.held(plan.Group), now.held(plan.Group)
		force := plan.Force == now.Node
		switch {
		case !force && !slices.Contains(plan.Discard, now.Node):
		case force && is.Forcing:
			steps[plan.Group] = cp.Force
		case force && is.Forcings > was.Forcings, !force && (is.Index == 0 || is.Lineage != was.Lineage): // done before
		case is.Index != was.Index || is.Term != was.Term:
			return &store.Error{
				Code: store.Conflict, Node: now.Node, Group: plan.Group, Msg: now.Node + " has run since the plan was made; nothing was changed",
				Try: "stop all remaining nodes, and collect what they hold again",
			}
		case force:
			steps[plan.Group] = cp.Force
		default:
			steps[plan.Group] = func(cfg cp.Config) (Held, error) { return Held{}, cp.Discard(cfg.Engine, cfg.Group, was.Lineage) }
		}
	}
	_, err = takeStock(dir, fsys, func(cfg cp.Config) (Held, error) {
		step := steps[cfg.Group]
		if step == nil {
			return Held{}, nil
		}
		if err := datadir.RenewIdentity(cfg.Engine, clock()); err != nil {
			return Held{}, err
		}
		cfg.Clock = clock
		return step(cfg)
	})
	if err == nil && now.oldCopy && planned.held(contract.CatalogGroup).Superseded { // otherwise the plan has relied on it
		err = acceptOldCopy(dir, fsys, clock())
	}
	return err
}

// held returns what the node has of a group, or the zero value.
func (s Stock) held(id store.GroupID) Held {
	if i := slices.IndexFunc(s.Groups, func(h Held) bool { return h.Group == id }); i >= 0 {
		return s.Groups[i]
	}
	return Held{}
}
