package spacetime

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/clusterstate"
	"github.com/dialkv/dialkv/internal/kvpb"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/store"
)

const (
	answerLimit = 2 * time.Second
	maxValues   = 16
	maxValue    = 80
)

type key struct{ keyspace, name string }

func (k key) String() string { return k.keyspace + "/" + k.name }

func sample(ctx context.Context, c Cluster, keys []key) State {
	names := c.Nodes()
	status := clusterstate.Ask(ctx, c, names, answerLimit)
	s := State{Nodes: make([]Node, len(names)), Links: []Link{}, Keyspaces: keyspacesOf(status)}
	clusterstate.Each(status.Nodes, func(i int, n clusterstate.Node) {
		s.Nodes[i] = Node{ID: n.ID, Down: n.Status == nil, Values: map[string][]string{}}
		if n.Status != nil {
			readValues(ctx, c, &s.Nodes[i], keys)
		}
	})
	if i := slices.IndexFunc(s.Nodes, func(n Node) bool { return !n.Down }); i >= 0 {
		faults, _ := clusterstate.Faults(ctx, c, names[i], answerLimit)
		rules, _ := clusterstate.Rules(faults)
		s.Links = linksOf(names, rules)
	}
	return s
}

func readValues(ctx context.Context, c Cluster, n *Node, keys []key) {
	api, err := c.KV(n.ID)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	response, err := api.Topology(ctx, &kvpb.TopologyRequest{})
	if err != nil {
		return
	}
	topology, _ := kvpb.FromTopology(response)
	for _, key := range keys {
		k, ok := topology.Keyspace(key.keyspace)
		if !ok || !slices.Contains(k.Members(k.Shard(key.name)), n.ID) {
			continue
		}
		q := kvpb.ToQuery(store.Query{Key: key.name, Level: store.Eventual})
		q.Keyspace, q.KeyspaceId, q.Shard = k.Name, k.ID, k.Shard(key.name)
		answer, err := api.Read(ctx, q)
		if err != nil {
			continue
		}
		if page, err := kvpb.FromPage(answer); err == nil && len(page.Items) > 0 {
			n.Values[key.String()] = display(page.Items[0].Fields, page.Items[0].Values)
		}
	}
}

// display returns values as they are drawn: sorted, shortened, and those of a map as FIELD=VALUE.
func display[Text string | []byte](fields []string, values []Text) (shown []string) {
	for i, v := range values[:min(len(values), maxValues)] {
		text := string(v[:min(len(v), maxValue+1)])
		if i < len(fields) {
			text = fields[i] + "=" + text
		}
		shown = append(shown, shorten(text))
	}
	slices.Sort(shown)
	return shown
}

// shorten returns valid UTF-8 of about maxValue bytes at most.
func shorten(text string) string {
	if len(text) > maxValue {
		return strings.ToValidUTF8(text[:maxValue], "") + "…"
	}
	return strings.ToValidUTF8(text, "?")
}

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
