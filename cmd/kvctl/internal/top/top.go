// Package top shows the load of a cluster: what each node serves, who leads each group, how far
// replicas lag, and what doctor finds wrong. A [Frame] compares two looks at the cluster, and a
// [Screen] shows one frame after the other on a terminal.
package top

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/store"
)

// Limits of View.Interval. Each look at the cluster asks every node for its status and its metrics.
const (
	leastInterval = 100 * time.Millisecond
	mostInterval  = time.Hour
)

// The orders of rows.
const (
	ByName = "name"
	ByLoad = "load"
	ByLag  = "lag"
)

// Orders lists the orders of rows.
var Orders = []string{ByName, ByLoad, ByLag}

// View configures how a cluster is shown.
type View struct {
	Interval time.Duration // from one look to the next
	Order    string        // one of Orders
}

// Validate returns store.Invalid if the view cannot be shown.
func (v View) Validate() error {
	switch {
	case v.Interval < leastInterval || v.Interval > mostInterval:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--interval is %v, it must be from %v to %v", v.Interval, leastInterval, mostInterval), Try: "--interval 2s"}
	case !slices.Contains(Orders, v.Order):
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--sort %.40q is not known", v.Order), Try: "--sort " + strings.Join(Orders, ", ")}
	}
	return nil
}

// Sight is the state of a cluster at one time.
type Sight struct {
	doctor.Examination
	At time.Time
}

// Outdated reports whether there may be other nodes than those that were asked.
func (l Sight) Outdated() bool {
	asked := func(name string) bool {
		return slices.ContainsFunc(l.Nodes, func(n clusterstate.Node) bool { return n.ID == name })
	}
	for _, n := range l.Nodes {
		if n.Status == nil {
			return true
		}
		for _, m := range n.Status.GetMembers() {
			if m.GetState() == "alive" && !asked(m.GetName()) {
				return true
			}
		}
	}
	return false
}
