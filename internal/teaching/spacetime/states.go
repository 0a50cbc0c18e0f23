package spacetime

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

const (
	// localInterval is the time between two samples of a cluster in this process. Its nodes report most
	// changes at once. The samples find the others, such as a new keyspace.
	localInterval = 500 * time.Millisecond
	// remoteInterval is the time between two samples of other processes.
	remoteInterval = 200 * time.Millisecond
	// answerLimit is how long a node in another process may take to answer. Then it counts as down.
	answerLimit = time.Second
)

// localCluster is a cluster in this process. Its methods do not wait. See localcluster.Memory.
type localCluster interface {
	Tap() *tap.Tap
	Replicas(node string) (list []*kvpb.ReplicaStatus, up bool)
	Peek(node, keyspace, key string) ([]store.Item, error)
	GroupOf(keyspace, key string) (_ store.GroupID, known bool)
	Inspect(node, keyspace, key string) (*kvpb.InspectResponse, error)
	Links() (rules []link.Rule, latency time.Duration)
}

// sampleLocal records the state of a cluster in this process.
func (r *Recorder) sampleLocal() {
	r.update(func() bool {
		names := r.cluster.Nodes()
		statuses, nodes := make([]*kvpb.StatusResponse, len(names)), make([]Node, len(names))
		for i, name := range names {
			replicas, up := r.local.Replicas(name)
			if up {
				statuses[i] = &kvpb.StatusResponse{Replicas: replicas}
			}
			nodes[i] = Node{ID: name, Down: !up, Values: r.peek(name)}
		}
		rules, _ := r.local.Links()
		status := clusterstate.New(names, statuses)
		changed := r.add(State{Nodes: nodes, Links: linksOf(names, rules), Keyspaces: keyspacesOf(status)})
		status.LearnActors(&r.actors)
		for _, name := range names {
			changed = r.inspectLocal(name) || changed
		}
		return changed
	})
}

// sampleValues records the values and the replicas of one node in this process.
func (r *Recorder) sampleValues(node string) {
	r.update(func() bool { return r.inspectLocal(node) })
	r.update(func() bool {
		s, values := r.last(), r.peek(node)
		i := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.ID == node })
		if i < 0 || maps.EqualFunc(values, s.Nodes[i].Values, slices.Equal) {
			return false
		}
		s.Nodes = slices.Clone(s.Nodes)
		s.Nodes[i].Values = values
		return r.add(s)
	})
}

// peek returns the values of a node in this process. The caller holds r.mu.
func (r *Recorder) peek(node string) map[string][]string {
	return valuesOf(r.keys, r.last().node(node), func(k key) ([]store.Item, error) {
		return r.local.Peek(node, k.keyspace, k.name)
	})
}

// sampleRemote asks the nodes for their state, and records it.
func (r *Recorder) sampleRemote(ctx context.Context) {
	select {
	case r.asking <- struct{}{}:
		defer func() { <-r.asking }()
	case <-ctx.Done():
		return
	}
	r.mu.Lock()
	keys, before := slices.Clone(r.keys), r.last()
	r.mu.Unlock()

	names := r.cluster.Nodes()
	status := clusterstate.Ask(ctx, r.cluster, names, answerLimit)
	s := State{Nodes: make([]Node, len(names)), Links: append([]Link{}, before.Links...), Keyspaces: keyspacesOf(status)}
	clusterstate.Each(status.Nodes, func(i int, n clusterstate.Node) {
		ctx, cancel := context.WithTimeout(ctx, answerLimit)
		defer cancel()
		s.Nodes[i] = Node{ID: n.ID, Down: n.Status == nil, Values: valuesOf(keys, before.node(n.ID), r.reader(ctx, n))}
	})
	if i := slices.IndexFunc(s.Nodes, func(n Node) bool { return !n.Down }); i >= 0 { // all nodes have the same rules
		if faults, err := clusterstate.Faults(ctx, r.cluster, names[i], answerLimit); err == nil {
			rules, _ := clusterstate.Rules(faults) // a rule of a later release cannot be drawn
			s.Links = linksOf(names, rules)
		}
	}
	r.update(func() bool { return ctx.Err() == nil && r.add(s) })
	r.inspectRemote(ctx, status, keys)
}

// reader returns a function that reads keys from the replicas of a node in another process.
func (r *Recorder) reader(ctx context.Context, n clusterstate.Node) func(key) ([]store.Item, error) {
	api, err := r.cluster.KV(n.ID)
	if n.Status == nil {
		err = store.Unavailable
	}
	topology := sync.OnceValues(func() (shard.Topology, error) {
		if err != nil {
			return shard.Topology{}, err
		}
		response, err := api.Topology(ctx, &kvpb.TopologyRequest{})
		if err != nil {
			return shard.Topology{}, err
		}
		return protocol.FromTopology(response)
	})
	return func(key key) ([]store.Item, error) {
		t, err := topology()
		k, known := t.Keyspace(key.keyspace)
		if !known || !slices.Contains(k.Members(k.Shard(key.name)), n.ID) {
			return nil, err
		}
		q := protocol.ToQuery(store.Query{Key: key.name, Level: store.Eventual})
		q.Keyspace, q.KeyspaceId, q.Shard = k.Name, k.ID, k.Shard(key.name)
		response, err := api.Read(ctx, q)
		if err != nil {
			return nil, err
		}
		page, err := protocol.FromPage(response)
		return page.Items, err
	}
}

// last returns the latest state, or the zero State. The caller holds r.mu.
func (r *Recorder) last() State {
	if len(r.states) == 0 {
		return State{}
	}
	return r.states[len(r.states)-1]
}

// add appends a state if it differs from the latest, and reports whether it does. The caller holds r.mu.
func (r *Recorder) add(s State) bool {
	if s.T = r.last().T; reflect.DeepEqual(s, r.last()) {
		return false
	}
	if len(r.states) > 0 {
		s.T = r.now()
	}
	if r.states = append(r.states, s); len(r.states) > maxStates {
		r.states = slices.Delete(r.states, 0, 1)
		for len(r.ops) > 0 && r.ops[0].Begin < r.states[0].T { // the faults of their time are no longer known
			r.dropOldestOp()
		}
	}
	return true
}

// keyspacesOf returns the keyspaces of a cluster.
func keyspacesOf(s clusterstate.State) []Keyspace {
	list := []Keyspace{}
	for _, k := range s.Keyspaces {
		out := Keyspace{Name: k.Name, Mode: k.Mode}
		for _, g := range k.Groups {
			for _, r := range g.Replicas {
				out.Replicas = append(out.Replicas, r.Node)
				if r.Role == "leader" {
					out.Leaders = append(out.Leaders, r.Node)
				}
			}
		}
		slices.Sort(out.Replicas)
		slices.Sort(out.Leaders)
		out.Replicas, out.Leaders = slices.Compact(out.Replicas), slices.Compact(out.Leaders)
		list = append(list, out)
	}
	return list
}

// linksOf returns the links between nodes on which the rules have an effect.
func linksOf(nodes []string, list []link.Rule) []Link {
	var rules link.Rules
	_ = rules.Set(list) // a node has accepted them
	links := []Link{}
	for _, from := range nodes {
		for _, to := range nodes {
			v, _ := rules.Check(from, to, link.RPC)
			l := Link{From: from, To: to, Cut: v.Action != link.Pass, DelayMS: milliseconds(v.Delay)}
			l.Slow = !l.Cut && (v.Delay > 0 || v.Jitter > 0 || v.Loss > 0 || v.Bandwidth > 0)
			if l.Cut || l.Slow {
				links = append(links, l)
			}
		}
	}
	return links
}
