package operator

import (
	"context"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// layout is the number of nodes and the definitions of the keyspaces with which a run has begun.
type layout struct {
	nodes     int
	keyspaces []shard.Keyspace
}

func readLayout(ctx context.Context, cluster Cluster, names []string) (layout, error) {
	l := layout{nodes: len(cluster.Nodes())}
	c, err := cluster.Client(ctx, cluster.Nodes()[0]) // it has created the keyspaces; others may not know them yet
	if err != nil {
		return l, err
	}
	defer func() { _ = c.Close() }()
	t, err := c.Topology(ctx)
	if err != nil {
		return l, fmt.Errorf("read the keyspaces: %w", err)
	}
	for _, name := range names {
		k, ok := t.Keyspace(name)
		if !ok {
			return l, &store.Error{Code: store.NoSuchKeyspace, Keyspace: name, Msg: "a keyspace of the run is missing"}
		}
		k.Replicas = len(k.Members(0))
		l.keyspaces = append(l.keyspaces, k)
	}
	return l, nil
}

// nextChange returns a command that brings a healthy cluster closer to the layout, or "" if it has the layout.
func (l layout) nextChange(state clusterstate.State, catalog shard.Topology) string {
	if _, exists := state.Keyspace(bulkKeyspace); exists {
		return "keyspace delete " + bulkKeyspace + " --yes"
	}
	switch {
	case state.Balancing.Paused:
		return "cluster balance resume"
	case len(state.Nodes) < l.nodes:
		return "cluster add --timeout " + adviceTimeout
	}
	for _, want := range l.keyspaces {
		settings, _ := catalog.Keyspace(want.Name)
		switch k, ok := state.Keyspace(want.Name); {
		case settings.ReadOnly:
			return fmt.Sprintf("keyspace alter %s --read-only=false --timeout %s", want.Name, adviceTimeout)
		case settings.Mode == store.AP && settings.W != want.W:
			return fmt.Sprintf("keyspace alter %s --w %s --timeout %s", want.Name, want.W, adviceTimeout)
		case ok && k.Quota != want.Quota:
			return fmt.Sprintf("keyspace alter %s --quota %d --timeout %s", k.Name, want.Quota, adviceTimeout)
		case ok && k.Replicas != want.Replicas:
			return fmt.Sprintf("keyspace alter %s --replicas %d --timeout %s", k.Name, want.Replicas, adviceTimeout)
		}
	}
	if len(state.Nodes) > l.nodes {
		return "cluster remove " + state.Nodes[0].ID + " --timeout " + adviceTimeout
	}
	return ""
}

// inProgress describes a change of nodes or members that is not finished, or returns "".
func inProgress(state clusterstate.State) string {
	for _, n := range state.Nodes {
		if n.Removal != "" {
			return n.ID + " is being removed"
		}
	}
	for _, k := range state.Keyspaces {
		for _, g := range k.Groups {
			if len(g.NonVoters) > 0 || len(g.Members) != len(g.Placed) {
				return fmt.Sprintf("group %s has the members %v, and should have %v", g.ID, g.Members, g.Placed)
			}
		}
	}
	if b := state.Balancing; b.Running > 0 || b.Planned > 0 {
		return "replicas are being moved"
	}
	return ""
}

// unserved describes a replica that does not serve, or returns "".
func unserved(state clusterstate.State) string {
	for _, k := range state.Keyspaces {
		for _, g := range k.Groups {
			if i := slices.IndexFunc(g.Replicas, func(r clusterstate.Replica) bool { return !r.Ready }); i >= 0 {
				return fmt.Sprintf("%s does not serve group %s", g.Replicas[i].Node, g.ID)
			}
		}
	}
	return ""
}
