package node

import (
	"context"
	"log/slog"
	"net"
	"slices"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// servePage serves the page until ctx ends. The node goes on if that fails.
func (n *Node) servePage(ctx context.Context) error {
	if n.web == nil {
		return nil
	}
	p := webui.New(webui.Config{Cluster: view{n}, From: n.cfg.Node, Judge: n.cfg.PageJudge, Cannot: n.missingFeatures(), Logins: n.logins})
	running := start(ctx, new(firstError), p.Run)
	defer running.stop()
	if err := n.web.Serve(ctx, p.Handler(), slog.NewLogLogger(n.cfg.Logger.Handler(), slog.LevelError)); err != nil {
		n.cfg.Logger.Error("the page is not served any more", "node", n.cfg.Node, "error", err)
	}
	return nil
}

// WebAddr returns the address of the page, or "".
func (n *Node) WebAddr() string {
	if n.web == nil {
		return ""
	}
	return n.web.Addr()
}

// missingFeatures returns what the page of a node does not offer, and why.
func (n *Node) missingFeatures() map[string]string {
	const others = "a node cannot stop or start processes"
	why := map[string]string{"kill": others, "restart": others, "pause": others, "resume": others}
	if !n.cfg.AllowFaults {
		const refused = "this node was started without --allow-faults"
		why["links"], why["skew"] = refused, refused
	}
	if n.cfg.PageJudge == nil {
		const absent = "this program does not contain the checkers; kvctl demo does"
		why["verdict"], why["measure"] = absent, absent
	}
	return why
}

// view is the cluster as this node sees it, for the page.
type view struct{ n *Node }

var _ webui.Cluster = view{}

func (v view) there() error {
	if v.n.joined.Load() {
		return nil
	}
	return &store.Error{Code: store.Unavailable, Node: v.n.cfg.Node, Msg: "this node belongs to no cluster yet"}
}

// Nodes returns the nodes that this one knows; at first only itself.
func (v view) Nodes() []string {
	names := []string{v.n.cfg.Node}
	if v.there() != nil {
		return names
	}
	for _, other := range v.n.catalog.Topology().Nodes {
		if other.Name != v.n.cfg.Node {
			names = append(names, other.Name)
		}
	}
	slices.Sort(names)
	return names
}

// Admin connects to a node over the links between nodes, so fault rules apply.
func (v view) Admin(name string) (kvpb.AdminClient, error) {
	if err := v.there(); err != nil {
		return nil, err
	}
	return v.n.pool.Admin(name)
}

// KV connects to a node as Admin does.
func (v view) KV(name string) (kvpb.KVClient, error) {
	if err := v.there(); err != nil {
		return nil, err
	}
	return v.n.pool.KV(name)
}

// Client returns a client that enters at a node.
func (v view) Client(ctx context.Context, at string) (*client.Client, error) {
	if err := v.there(); err != nil {
		return nil, err
	}
	self := v.n.cfg.Node
	return client.Open(ctx, client.Config{
		Seeds: []string{self}, Near: self, At: at,
		Dial: func(ctx context.Context, name, _ string) (net.Conn, error) {
			if name == "" {
				name = self
			}
			return v.n.endpoint.Dial(ctx, name, link.RPC)
		},
	})
}

// SetFaults changes the rules of this node's own links only. Rules on other nodes could not be
// removed after a cut. It calls the admin API, which checks the rights of the user.
func (v view) SetFaults(ctx context.Context, rules []link.Rule) error {
	self, now := v.n.cfg.Node, v.n.endpoint.Rules().List()
	for _, r := range rules {
		if r.From != self && r.To != self && !slices.Contains(now, r) {
			return &store.Error{
				Code: store.Unsupported, Op: "faults", Node: self,
				Msg: "the page of " + self + " cuts the links of " + self + ", and not " + r.From + "->" + r.To, Try: "kvctl net, which tells every node",
			}
		}
	}
	admin, err := v.Admin(self)
	if err != nil {
		return err
	}
	_, err = admin.SetFaults(ctx, &kvpb.SetFaultsRequest{Rules: linkRules(rules)})
	return protocol.FromStatus(err)
}
