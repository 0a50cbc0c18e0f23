package target

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// StatusTimeout is the timeout of a status request to one node.
const StatusTimeout = time.Second

// ReportedState returns the state of the cluster as its nodes report it.
func ReportedState(ctx context.Context, c localcluster.Cluster) clusterstate.State {
	nodes := c.Nodes()
	statuses := make([]*kvpb.StatusResponse, len(nodes))
	errs := make([]error, len(nodes))
	clusterstate.Each(nodes, func(i int, name string) {
		if statuses[i], errs[i] = clusterstate.Status(ctx, c, name, StatusTimeout); errs[i] != nil {
			statuses[i] = overHTTP(ctx, c, name)
		}
	})
	s := clusterstate.New(nodes, statuses)
	for i, err := range errs {
		if stranger, ok := errors.AsType[protocol.StrangerError](err); ok {
			s.Nodes[i].Stranger = stranger.Err.Msg
		}
	}
	return s
}

// overHTTP returns the status of a node that serves HTTP but not yet gRPC, such as a node that
// waits for disk space. It returns nil if the node does not answer.
func overHTTP(ctx context.Context, c localcluster.Cluster, name string) *kvpb.StatusResponse {
	at, cluster := "", ""
	switch c := c.(type) {
	case *localcluster.Procs:
		if e, err := c.Entry(); err == nil {
			if i := slices.IndexFunc(e.Nodes, func(p localcluster.Process) bool { return p.ID == name }); i >= 0 && e.Nodes[i].State() != clusterstate.Down {
				at, cluster = e.Nodes[i].Admin, e.Cluster().Cluster
			}
		}
	case *remote:
		n, _ := c.Topology.ByName(name)
		at, cluster = n.Admin, c.Cluster
	}
	if at == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), StatusTimeout)
	defer cancel()
	h, err := gateway.AskHealth(ctx, clusterstate.TLS(c), at)
	if err != nil || !h.IsOf(name, cluster) || h.Ready { // a ready node serves gRPC, so kvctl cannot reach that port
		return nil
	}
	return &kvpb.StatusResponse{Node: name, Cluster: h.Cluster, Reasons: h.Reasons, Problems: protocol.ToProblems(h.Problems), Self: &kvpb.Node{Name: name, Admin: at}}
}

// Survey returns the state of the cluster as its nodes and, if they run on this machine, their
// processes show it.
func Survey(ctx context.Context, c localcluster.Cluster) (clusterstate.State, error) {
	s := ReportedState(ctx, c)
	if err := s.CheckVersion(); err != nil {
		return s, err
	}
	s.AddPlacement(ctx, c, StatusTimeout)
	switch c := c.(type) {
	case *localcluster.Procs:
		e, err := c.Entry()
		if err != nil {
			return s, err
		}
		s.Name = e.Name
		for _, process := range e.Nodes {
			if i := slices.IndexFunc(s.Nodes, func(n clusterstate.Node) bool { return n.ID == process.ID }); i >= 0 {
				addProcess(&s.Nodes[i], process)
				if s.Nodes[i].State == clusterstate.Down && e.DiskFull(process.ID) {
					s.Nodes[i].Reasons = []problem.Problem{clusterstate.DiskFull}
				}
			}
		}
	case *remote:
		s.Name = c.Cluster
		for i := range s.Nodes {
			if n := &s.Nodes[i]; n.State == clusterstate.Unreachable {
				at, _ := c.Topology.ByName(n.ID)
				refused, _ := c.refused.Load(n.ID)
				// If kvctl connects through a seed, a refusal is that of the seed.
				n.GRPC, n.PortClosed = at.Addr, refused == true && !c.dialer.Forwards()
			}
		}
	default:
		s.Name = "demo"
		for i := range s.Nodes {
			if n := &s.Nodes[i]; n.State == clusterstate.Unreachable {
				n.State = clusterstate.Down // no network can separate kvctl from a node in its own process
			}
		}
	}
	addRefusals(&s, c)
	return s, nil
}

// addRefusals adds the errors of the nodes that have ended because of their directory, or because the cluster does
// not admit them.
func addRefusals(s *clusterstate.State, c localcluster.Cluster) {
	processes, ok := c.(interface{ Ended(name string) error })
	for i, n := range s.Nodes {
		if !ok || n.State != clusterstate.Down {
			continue
		}
		if e := store.AsError(processes.Ended(n.ID)); e != nil && (e.Code == store.Corrupt || e.Code == store.Denied) {
			s.Nodes[i].Refusal = cmp.Or(e.Msg, e.Error())
		}
	}
}

// addProcess adds what the process of a node shows: its addresses, and why it does not answer.
func addProcess(n *clusterstate.Node, p localcluster.Process) {
	n.GRPC, n.HTTP, n.Gossip = p.Listen, p.Admin, p.Gossip
	n.Page, n.API, n.Redis = urlOf(p.Web), urlOf(p.HTTP), p.Redis
	switch state := p.State(); {
	case state == clusterstate.Paused:
		n.State, n.PID = clusterstate.Paused, p.PID
	case state != "up":
		n.State, n.PID = state, 0
	case n.State == clusterstate.Unreachable:
		n.PID = p.PID
	}
}

// urlOf returns the URL of a local node's HTTP server, or "" if it has no address.
func urlOf(addr string) string {
	switch {
	case addr == "":
		return ""
	case localcluster.IsLoopback(addr):
		return "http://" + addr
	}
	return "https://" + addr
}

// Topology returns the nodes and keyspaces of the cluster. It prefers the node with the newest catalog, because one in
// the minority of a partition lacks recent changes.
func Topology(ctx context.Context, c localcluster.Cluster) (shard.Topology, error) {
	if r := newestTopology(ctx, c); r != nil {
		return protocol.FromTopology(r)
	}
	cl, err := c.Client(ctx, "")
	if err != nil {
		return shard.Topology{}, err
	}
	defer cl.Close()
	return cl.Topology(ctx)
}

// newestTopology asks the node that reports the highest revision of the catalog. It returns nil if none
// responds.
func newestTopology(ctx context.Context, c localcluster.Cluster) *kvpb.TopologyResponse {
	var node clusterstate.Node
	for _, n := range ReportedState(ctx, c).Nodes {
		if n.Status.GetCatalog() > node.Status.GetCatalog() {
			node = n
		}
	}
	kv, err := c.KV(node.ID) // fails for the empty name
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	r, _ := kv.Topology(ctx, new(kvpb.TopologyRequest)) // nil after an error
	return r
}

// OnAnyNode calls ask with one node after another until one succeeds, or fails with an error other
// than Unavailable and NotLeader. It returns the last result.
func OnAnyNode(ctx context.Context, c localcluster.Cluster, ask func(kvpb.AdminClient) error) error {
	state := ReportedState(ctx, c)
	if err := state.CheckVersion(); err != nil {
		return err
	}
	// A request can fail because of the deadline just before the context ends.
	if end, ok := ctx.Deadline(); ok && !time.Now().Before(end) {
		<-ctx.Done()
	}
	if ctx.Err() != nil { // the nodes had no time to respond
		return contract.Expired(ctx, "the cluster")
	}
	last := NoneAnswers(c)
	for _, node := range majorityFirst(state) {
		admin, err := c.Admin(node)
		if err != nil {
			return err
		}
		last = ask(admin)
		if _, typed := errors.AsType[*store.Error](last); last != nil && !typed {
			last = protocol.FromStatus(last)
		}
		if last == nil || !errors.Is(last, store.Unavailable) && !errors.Is(last, store.NotLeader) {
			return last
		}
	}
	return last
}

// majorityFirst returns the nodes that respond, beginning with those that know a leader of the catalog. A node in
// the minority of a partition would retry a change of the catalog until the deadline.
func majorityFirst(s clusterstate.State) []string {
	var majority, others []string
	for _, n := range s.Nodes {
		switch {
		case knowsCatalogLeader(n):
			majority = append(majority, n.ID)
		case n.Status != nil:
			others = append(others, n.ID)
		}
	}
	return append(majority, others...)
}

// NoneAnswers returns the error of a cluster whose nodes are all silent.
func NoneAnswers(c localcluster.Cluster) error {
	if _, ok := c.(*remote); ok {
		return &store.Error{Code: store.Unavailable, Msg: "no node responds at its advertised address, and no seed forwards connections", Try: "kvctl cluster status"}
	}
	return &store.Error{Code: store.Unavailable, Msg: "no node responds", Try: "kvctl cluster status, kvctl cluster start"}
}

// AdminMethod is a method of kvpb.AdminClient, such as kvpb.AdminClient.SetUser.
type AdminMethod[Q, R any] func(kvpb.AdminClient, context.Context, Q, ...grpc.CallOption) (R, error)

// CallAny sends a request to one node after another, as OnAnyNode does, and returns the last response.
func CallAny[Q, R any](ctx context.Context, c localcluster.Cluster, method AdminMethod[Q, R], request Q) (response R, err error) {
	err = OnAnyNode(ctx, c, func(admin kvpb.AdminClient) (err error) {
		response, err = method(admin, ctx, request)
		return err
	})
	return response, err
}

// CreateKeyspace creates a keyspace and waits as AwaitServing does.
func CreateKeyspace(ctx context.Context, c localcluster.Cluster, r *kvpb.CreateKeyspaceRequest) (shard.Keyspace, error) {
	made, err := CallAny(ctx, c, kvpb.AdminClient.CreateKeyspace, r)
	if err != nil {
		return shard.Keyspace{}, err
	}
	k, err := protocol.FromKeyspace(made.GetKeyspace())
	if err != nil {
		return shard.Keyspace{}, err
	}
	return k, AwaitServing(ctx, c, k)
}

// AwaitServing waits until every member of every group serves the keyspace. Once all groups serve, it waits only
// briefly for nodes that are down or partitioned. If ctx ends first, it returns NotReplicated with the nodes
// that are not ready. Progress renews a soft deadline.
func AwaitServing(ctx context.Context, c localcluster.Cluster, k shard.Keyspace) error {
	var waiting []string
	most, advanced, usable := -1, time.Now(), false
	for range sleep.Ticks(ctx, 50*time.Millisecond) {
		// A poll has its own timeout. If ctx interrupted it, healthy nodes would count as not ready.
		var steps int
		s := ReportedState(context.WithoutCancel(ctx), c)
		if waiting, steps = NotReady(s, k); steps > most {
			most, advanced = steps, time.Now()
			deadline.Renew(ctx)
		}
		if usable = servesWithout(s, k, waiting); len(waiting) == 0 || usable && time.Since(advanced) > 2*StatusTimeout {
			break
		}
	}
	if usable {
		return nil
	}
	return &store.Error{
		Code: store.NotReplicated, Keyspace: k.Name, Cause: context.Cause(ctx),
		Msg: "the keyspace exists, but is not ready yet on " + strings.Join(waiting, ", "), Try: "kvctl cluster status",
	}
}

// servesWithout reports whether all waiting nodes lack the catalog's majority, and each group serves on another node.
func servesWithout(s clusterstate.State, k shard.Keyspace, waiting []string) bool {
	return !slices.ContainsFunc(s.Nodes, func(n clusterstate.Node) bool {
		return slices.Contains(waiting, n.ID) && knowsCatalogLeader(n)
	}) && !slices.ContainsFunc(k.Placement, func(members []string) bool {
		return !slices.ContainsFunc(members, func(node string) bool { return !slices.Contains(waiting, node) })
	})
}

func knowsCatalogLeader(n clusterstate.Node) bool {
	return slices.ContainsFunc(n.Status.GetReplicas(), func(r *kvpb.ReplicaStatus) bool {
		return r.GetKeyspace() == contract.CatalogName && clusterstate.Serves(r)
	})
}

// NotReady returns the nodes that do not yet serve all of their groups of the keyspace.
// steps grows with each replica that opens or begins to serve.
func NotReady(s clusterstate.State, k shard.Keyspace) (waiting []string, steps int) {
	for _, n := range s.Nodes {
		holds, serves := 0, 0
		for _, members := range k.Placement {
			if slices.Contains(members, n.ID) {
				holds++
			}
		}
		for _, r := range n.Status.GetReplicas() {
			if r.GetKeyspace() != k.Name {
				continue
			}
			if steps++; clusterstate.Serves(r) {
				steps, serves = steps+1, serves+1
			}
		}
		if serves < holds {
			waiting = append(waiting, n.ID)
		}
	}
	return waiting, steps
}
