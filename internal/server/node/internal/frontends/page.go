package frontends

import (
	"cmp"
	"context"
	"net"
	"slices"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/linkrules"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/stage"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/store"
)

// ServePage serves the page until ctx ends. The node goes on if that fails.
func (s *Servers) ServePage(ctx context.Context) error {
	if s.web == nil {
		return nil
	}
	p := webui.New(webui.Config{Cluster: view{s}, From: s.cfg.Node, Judge: s.cfg.PageJudge, Cannot: s.missingFeatures(), Logins: s.logins, Hosts: s.hosts()})
	s.web.Memory = s.cfg.Buffers
	running := stage.Start(ctx, nil, p.Run)
	defer running.Stop()
	return s.serveHTTP(ctx, s.web, p.Handler(), "the web UI")
}

// WebAddr returns the address of the page, or "".
func (s *Servers) WebAddr() string {
	if s.web == nil {
		return ""
	}
	return s.web.Addr()
}

// missingFeatures returns what the page of a node does not offer, and why.
func (s *Servers) missingFeatures() map[string]string {
	const others = "a node cannot stop or start processes"
	why := map[string]string{"kill": others, "restart": others, "pause": others, "resume": others}
	if !s.cfg.AllowFaults {
		const refused = "this node was started without --allow-faults"
		why["links"], why["skew"] = refused, refused
	}
	if s.cfg.PageJudge == nil {
		const absent = "this program does not contain the checkers; kvctl demo does"
		why["verdict"], why["measure"] = absent, absent
	}
	return why
}

// view is the cluster as this node sees it, for the page.
type view struct{ *Servers }

var _ webui.Cluster = view{}

func (v view) there() error {
	if v.backend.Load() != nil {
		return nil
	}
	return &store.Error{Code: store.Unavailable, Node: v.cfg.Node, Msg: "this node belongs to no cluster yet"}
}

// Nodes returns the nodes that this one knows; at first only itself.
func (v view) Nodes() []string {
	names := []string{v.cfg.Node}
	if v.there() != nil {
		return names
	}
	names = append(names, catalog.NodeNames(v.backend.Load().Catalog.Topology())...)
	slices.Sort(names)
	return slices.Compact(names)
}

// Admin connects to a node over the links between nodes, so fault rules apply.
func (v view) Admin(name string) (kvpb.AdminClient, error) {
	if err := v.there(); err != nil {
		return nil, err
	}
	return v.backend.Load().Pool.Admin(name)
}

// KV connects to a node as Admin does.
func (v view) KV(name string) (kvpb.KVClient, error) {
	if err := v.there(); err != nil {
		return nil, err
	}
	return v.backend.Load().Pool.KV(name)
}

// Client returns a client that enters at a node.
func (v view) Client(ctx context.Context, at string) (*client.Client, error) {
	if err := v.there(); err != nil {
		return nil, err
	}
	self := v.cfg.Node
	return client.Open(ctx, client.Config{
		Seeds: []string{self}, Near: self, At: at,
		Dial: func(ctx context.Context, name, _ string) (net.Conn, error) {
			return v.cfg.Endpoint.Dial(ctx, cmp.Or(name, self), link.RPC)
		},
	})
}

// SetFaults changes the rules of this node's own links only. Rules on other nodes could not be
// removed after a cut. It calls the admin API, which checks the rights of the user.
func (v view) SetFaults(ctx context.Context, rules []link.Rule) error {
	self, now := v.cfg.Node, v.cfg.Endpoint.Rules().List()
	for _, r := range rules {
		if r.From != self && r.To != self && !slices.Contains(now, r) {
			return &store.Error{
				Code: store.Unsupported, Op: "faults", Node: self,
				Msg: "the web UI of " + self + " can only change the links of " + self + ", and not " + r.From + "->" + r.To, Try: "kvctl net, which tells every node",
			}
		}
	}
	own, err := v.Admin(self)
	if err != nil {
		return err
	}
	_, err = own.SetFaults(ctx, &kvpb.SetFaultsRequest{Rules: linkrules.Encode(rules)})
	return protocol.FromStatus(err)
}

// OpenPage returns a link to the page of this node, which shows and does everything for the caller.
// Without certificates the page is open to everybody who reaches it.
func (s *Servers) OpenPage(ctx context.Context, _ *kvpb.OpenPageRequest) (*kvpb.OpenPageResponse, error) {
	if s.web == nil {
		return nil, &store.Error{Code: store.Unsupported, Node: s.cfg.Node, Msg: "this node does not serve the web UI", Try: "a node that was started with --web HOST:PORT"}
	}
	url, err := s.pageURL(ctx)
	if err != nil || s.logins == nil {
		return &kvpb.OpenPageResponse{Url: url + "/"}, err
	}
	user := rpc.CallerOf(ctx)
	if user == "" { // the page would act for the node, which may do everything
		return nil, &store.Error{Code: store.Unauthenticated, Node: s.cfg.Node, Msg: "a login to the web UI needs a user, but the caller is not authenticated as one", Try: "--certs with a directory of kvctl cert client"}
	}
	rights := s.pageRights(user, s.cfg.RPC.Recheck(ctx, kvpb.Admin_OpenPage_FullMethodName))
	if _, err := rights(ctx); err != nil {
		return nil, err
	}
	path := s.logins.Link(user, rights)
	return &kvpb.OpenPageResponse{Url: url + path, ValidNs: int64(webui.LinkLife)}, nil
}

// pageRights returns a function that returns the current rights of a user on the page, or the error of allowed.
func (s *Servers) pageRights(user string, allowed func(context.Context) error) func(context.Context) (webui.Rights, error) {
	return func(ctx context.Context) (webui.Rights, error) {
		if err := allowed(ctx); err != nil {
			return webui.Rights{}, err
		}
		t := s.cfg.RPC.Access()
		switch {
		case t == nil:
			return webui.Rights{}, &store.Error{Code: store.Unavailable, Node: s.cfg.Node, Msg: "this node does not know the users yet"}
		case !t.Enabled():
			return webui.AllRights(), nil
		}
		return webui.Rights{
			Console:  t.Missing(user, auth.Read|auth.Admin, auth.Target{}) == 0,
			Readable: func(keyspace uint64) []string { return t.Prefixes(user, auth.Read, keyspace) },
		}, nil
	}
}

// pageURL returns the URL of the page without a path. Its host is an IP address if the page has no logins,
// because then it answers only to some names.
func (s *Servers) pageURL(ctx context.Context) (string, error) {
	host, port, err := net.SplitHostPort(s.reachable(s.web))
	if err == nil && s.logins == nil && net.ParseIP(host) == nil {
		var found []string
		if found, err = net.DefaultResolver.LookupHost(ctx, host); err == nil {
			host = found[0]
		}
	}
	if err != nil {
		return "", &store.Error{Code: store.Unavailable, Node: s.cfg.Node, Msg: "the address of the web UI is not known", Cause: err, Try: "--web with an IP address of the node"}
	}
	return scheme(s.web) + net.JoinHostPort(host, port), nil
}
