// Package admin serves the admin API of a node: keyspaces and leaders (server.go), the removal of nodes
// (remove.go, removalcheck.go), balancing (balancing.go), users and gossip keys (security.go), the data of single
// replicas (data.go), the cluster version (upgrade.go), backups (backup.go), lost groups (reset.go), and injected
// faults (faults.go). A handler checks its request, calls the part that owns the state, and waits for the result.
package admin

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/gossipkeys"
	"github.com/dialkv/dialkv/internal/server/node/internal/join"
	"github.com/dialkv/dialkv/internal/server/node/internal/migration"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/server/node/internal/placement"
	"github.com/dialkv/dialkv/internal/server/node/internal/quota"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/server/node/internal/topology"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	serveWait  = 10 * time.Second       // for a new keyspace's groups to serve
	servePause = 20 * time.Millisecond  // between looks at a member that is not there yet
	retryPause = 200 * time.Millisecond // between two rounds of questions to all nodes
	answerTime = 500 * time.Millisecond // for an answer to reach its caller
	drainWait  = 30 * time.Second       // for a drain that nobody gave a deadline
)

// Config configures a Server.
type Config struct {
	Node, Cluster string
	Encrypted     bool // the node has certificates
	AllowFaults   bool

	Catalog    *catalog.Catalog
	Replicas   *replicas.Host
	Topology   *topology.View
	Placement  *placement.Controller
	Migrations *migration.Service
	Member     *join.Member
	GossipKeys *gossipkeys.Ring
	Book       *peers.Book
	Peers      peers.Client
	Links      *peers.Links
	Endpoint   *link.Endpoint
	Faults     *Faults
	Clock      func() time.Time // the wall clock, with the skew of Faults
	OpenPage   func(context.Context, *kvpb.OpenPageRequest) (*kvpb.OpenPageResponse, error)
	Counters   *Counters
	Logger     *slog.Logger
}

// Counters count administrative work, for the node's metrics.
type Counters struct{ Scrubs, UnreadableRows atomic.Uint64 }

// Server serves the admin API. Package rpc has checked the rights of the caller.
type Server struct {
	kvpb.UnsafeAdminServer // so that a call without a handler does not compile
	cfg                    Config
}

var _ rpc.Admin = (*Server)(nil)

// New returns a server.
func New(cfg Config) *Server { return &Server{cfg: cfg} }

// Status returns the state of the node and its replicas. It asks nobody.
func (a *Server) Status(ctx context.Context, r *kvpb.StatusRequest) (*kvpb.StatusResponse, error) {
	status := a.cfg.Peers.Local()
	for r.GetKnownSizes() != 0 && r.KnownSizes == quota.Digest(status) && sleep.For(ctx, time.Second) == nil {
		status = a.cfg.Peers.Local()
	}
	if r.GetGroupSizes() {
		status.GroupSizes = a.cfg.Replicas.Sizes()
	}
	return status, nil
}

// CheckLinks probes the links to all other nodes, and returns the broken ones.
func (a *Server) CheckLinks(ctx context.Context, _ *kvpb.CheckLinksRequest) (*kvpb.CheckLinksResponse, error) {
	broken, err := a.cfg.Links.Check(ctx)
	if err != nil {
		return nil, contract.Expired(ctx, "the probes of the links")
	}
	resp := new(kvpb.CheckLinksResponse)
	for _, b := range broken {
		resp.Broken = append(resp.Broken, &kvpb.BrokenLink{
			Node: b.Node, Addr: b.Addr, Gossip: b.Gossip, Cause: string(b.Cause), Detail: strings.ToValidUTF8(b.Detail, "?"),
		})
	}
	return resp, nil
}

// Join admits a node to the cluster. Only a caller with the certificate of a node gets the gossip keys.
func (a *Server) Join(ctx context.Context, r *kvpb.JoinRequest) (*kvpb.JoinResponse, error) {
	resp, err := a.cfg.Member.Admit(ctx, a.cfg.Catalog, r)
	if err != nil {
		return nil, err
	}
	if rpc.CallingNode(ctx) != "" {
		resp.Gossip = toGossipKeys(a.cfg.GossipKeys.Used())
	}
	return resp, nil
}

// OpenPage returns a link to the page of this node.
func (a *Server) OpenPage(ctx context.Context, r *kvpb.OpenPageRequest) (*kvpb.OpenPageResponse, error) {
	return a.cfg.OpenPage(ctx, r)
}

// Drain transfers all leaderships of this node: see [placement.Controller.Drain].
func (a *Server) Drain(ctx context.Context, _ *kvpb.DrainRequest) (*kvpb.DrainResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, drainWait)
	defer cancel()
	ctx, stop := leaveAnswerTime(ctx)
	defer stop()
	return a.cfg.Placement.Drain(ctx)
}

// TransferLeader transfers the leadership of a cp group to a voter. Only the leader can do that;
// other nodes return NotLeader.
func (a *Server) TransferLeader(ctx context.Context, r *kvpb.TransferLeaderRequest) (*kvpb.TransferLeaderResponse, error) {
	k, err := a.groupOwner(ctx, r.KeyspaceId, r.Keyspace, r.Shard)
	if err != nil {
		return nil, err
	}
	id := store.GroupID{Keyspace: k.ID, Shard: r.Shard}
	own, ok := a.cfg.Replicas.Leader(id)
	if !ok {
		return nil, &store.Error{Code: store.NotLeader, Op: "transfer", Keyspace: k.Name, Group: id, Node: a.cfg.Node, Leader: a.cfg.Topology.Get().Leaders[id]}
	}
	if s := a.cfg.Peers.Status(ctx, r.To); r.To != "" && s.GetDraining() {
		return nil, advice.Format("another node, or %v", advice.Restart(r.To)).On(&store.Error{
			Code: store.Unavailable, Op: "transfer", Node: r.To, Keyspace: k.Name, Group: id, Msg: r.To + " is drained and leads nothing",
		})
	}
	to := r.To
	if to == "" {
		best, _ := a.cfg.Placement.Successor(ctx, own) // without one, Transfer chooses or says why it cannot
		to = best.Name
	}
	if err := own.Transfer(ctx, to); err != nil {
		return nil, err
	}
	a.cfg.Topology.Refresh()
	leader := own.Status().Leader
	a.holdLeader(ctx, id, leader)
	return &kvpb.TransferLeaderResponse{Leader: leader}, nil
}

// holdLeader keeps balancing from undoing a transfer. It tells another node by a transfer to that node
// itself, which changes nothing else.
func (a *Server) holdLeader(ctx context.Context, id store.GroupID, leader string) {
	if leader == a.cfg.Node {
		a.cfg.Placement.HoldLeader(id)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peers.Timeout)
	defer cancel()
	admin, err := a.cfg.Peers.Admin(leader)
	if err == nil {
		_, err = admin.TransferLeader(ctx, &kvpb.TransferLeaderRequest{KeyspaceId: id.Keyspace, Shard: id.Shard, To: leader})
	}
	if err != nil {
		a.cfg.Logger.Info("balancing may undo a transfer of leadership", "node", a.cfg.Node, "group", id.String(), "leader", leader, "error", err)
	}
}

func (a *Server) groupOwner(ctx context.Context, id uint64, name string, number uint32) (shard.Keyspace, error) {
	if id == contract.CatalogKeyspace || id == 0 && name == contract.CatalogName {
		return a.cfg.Topology.System(), nil
	}
	k, err := a.cfg.Catalog.Keyspace(ctx, id, name)
	switch {
	case err != nil:
		return k, err
	case k.Mode != store.CP:
		return k, &store.Error{Code: store.Unsupported, Op: "transfer", Keyspace: k.Name, Msg: "an ap keyspace has no leader", Try: "a cp keyspace"}
	case number >= k.Groups:
		return k, &store.Error{
			Code: store.Invalid, Op: "transfer", Keyspace: k.Name, Msg: fmt.Sprintf("the last group of %s has the number %d; there is no group %d", k.Name, k.Groups-1, number),
			Try: fmt.Sprintf("--group 0 to %d", k.Groups-1),
		}
	}
	return k, nil
}

// CreateKeyspace creates a keyspace and returns when its groups serve on every
// member that can be reached. It waits up to knownWait for the other nodes to list it.
func (a *Server) CreateKeyspace(ctx context.Context, r *kvpb.CreateKeyspaceRequest) (*kvpb.CreateKeyspaceResponse, error) {
	spec, err := specOf(r)
	if err != nil {
		return nil, err
	}
	unfit := a.unfitNodes(ctx)
	k, err := a.cfg.Catalog.CreateKeyspace(ctx, spec, func(node string) bool { return !slices.Contains(unfit, node) })
	if err != nil {
		return nil, err
	}
	a.awaitServing(ctx, k)
	return &kvpb.CreateKeyspaceResponse{Keyspace: protocol.ToKeyspace(k)}, nil
}

// unfitNodes returns the nodes that do not respond or have no free space. A silent node that gossip lists may be
// slow or may have just failed, so it is asked again with a longer timeout.
func (a *Server) unfitNodes(ctx context.Context) (unfit []string) {
	alive := a.cfg.Peers.Local().GetMembers()
	nodes := a.livingNodes()
	answers, patient := a.cfg.Peers.Statuses(ctx, nodes), a.cfg.Peers
	patient.Slack += 3 * peers.Timeout
	late := patient.Statuses(ctx, slices.DeleteFunc(slices.Clone(nodes), func(node string) bool {
		return answers[node] != nil || !slices.ContainsFunc(alive, func(m *kvpb.Member) bool { return m.GetName() == node })
	}))
	for _, node := range nodes {
		if s := cmp.Or(answers[node], late[node]); s == nil || s.GetDisk() != nil && s.GetDisk().GetRoom() == 0 {
			unfit = append(unfit, node)
		}
	}
	return unfit
}

func specOf(r *kvpb.CreateKeyspaceRequest) (catalog.Spec, error) {
	s := catalog.Spec{Name: r.Name, Replicas: int(r.Replicas), Groups: int(r.Groups), LeaderZone: r.LeaderZone, Quota: r.QuotaBytes}
	var err error
	if s.Mode, err = store.ParseMode(r.Mode); err != nil {
		return s, err
	}
	if r.Conflict != "" {
		if s.Policy, err = store.ParsePolicy(r.Conflict); err != nil {
			return s, err
		}
	}
	if s.W, err = store.ParseW(r.W); err != nil {
		return s, err
	}
	if r.Durability != "" {
		s.Durability, err = store.ParseDurability(r.Durability)
	}
	return s, err
}

// awaitServing waits until every member that answers serves all its groups of the keyspace. A node
// opens them one after the other. It also waits for the nodes without replicas to learn of the keyspace.
func (a *Server) awaitServing(ctx context.Context, k shard.Keyspace) {
	ctx, cancel := context.WithTimeout(ctx, serveWait)
	defer cancel()
	groupsOf := make(map[string][]store.GroupID)
	for i, members := range k.Placement {
		for _, m := range members {
			groupsOf[m] = append(groupsOf[m], store.GroupID{Keyspace: k.ID, Shard: uint32(i)})
		}
	}
	if len(groupsOf) < len(a.livingNodes()) {
		a.awaitKnown(ctx)
	}
	for member, groups := range groupsOf {
		for ctx.Err() == nil && !a.serves(ctx, member, groups) {
			_ = sleep.For(ctx, servePause) // the loop checks ctx
		}
	}
}

// serves reports whether a member serves the groups, or cannot be reached.
func (a *Server) serves(ctx context.Context, member string, groups []store.GroupID) bool {
	s := a.cfg.Peers.Call(ctx, member)
	return s == nil || !slices.ContainsFunc(groups, func(id store.GroupID) bool {
		r := peers.ReplicaOf(s, id)
		return !r.GetReady() || r.GetMode() == store.CP.String() && r.GetLeader() == ""
	})
}

// AlterKeyspace changes the settings of a keyspace. It returns when the replicas follow w and read-only, and the groups
// have their number of replicas. The change is completed even if the caller does not wait.
func (a *Server) AlterKeyspace(ctx context.Context, r *kvpb.AlterKeyspaceRequest) (*kvpb.AlterKeyspaceResponse, error) {
	w, err := store.ParseW(r.GetW())
	if err != nil {
		return nil, err
	}
	k, err := a.cfg.Catalog.AlterKeyspace(ctx, r.Name, catalog.Settings{
		Replicas: int(r.Replicas), LeaderZone: r.LeaderZone, Quota: r.QuotaBytes, W: w, ReadOnly: r.ReadOnly,
	})
	if err != nil {
		return nil, err
	}
	a.cfg.Catalog.Sync(ctx) // if it fails, this node reports the change later
	ctx, cancel := leaveAnswerTime(ctx)
	defer cancel()
	if r.Replicas != 0 {
		if k, err = a.awaitReplicas(ctx, k); err != nil {
			return nil, err
		}
	}
	response := &kvpb.AlterKeyspaceResponse{Keyspace: protocol.ToKeyspace(k)}
	if w == store.WDefault && r.ReadOnly == nil {
		return response, nil
	}
	if response.Lagging, err = a.cfg.Migrations.Confirm(ctx, k); err != nil {
		return nil, &store.Error{
			Code: store.NotReplicated, Op: "alter", Keyspace: k.Name, Cause: err,
			Msg: "the setting is recorded, but may not be in effect at all replicas", Try: "the same command when kvctl cluster status shows all nodes ready",
		}
	}
	return response, nil
}

// Migrate changes the groups or the mode of a keyspace.
func (a *Server) Migrate(r *kvpb.MigrateRequest, stream kvpb.Admin_MigrateServer) error {
	return a.cfg.Migrations.Migrate(stream.Context(), r, stream.Send)
}

// awaitReplicas returns the keyspace once its groups have k.Replicas members.
func (a *Server) awaitReplicas(ctx context.Context, k shard.Keyspace) (shard.Keyspace, error) {
	var now shard.Keyspace
	done := a.cfg.Catalog.Await(ctx, func() (exists bool) {
		now, exists = a.cfg.Catalog.Topology().KeyspaceByID(k.ID)
		return exists && complete(now, k.Replicas)
	})
	if !done {
		return k, &store.Error{
			Code: store.Unknown, Op: "alter", Keyspace: k.Name, Cause: context.Cause(ctx),
			Msg: fmt.Sprintf("the replication factor of %s is set to %d, and its groups are still moving", k.Name, k.Replicas), Try: "kvctl keyspace show " + k.Name,
		}
	}
	return now, nil
}

// leaveAnswerTime returns a context that ends shortly before the caller's deadline. The caller then still gets the
// error that says how the work goes on.
func leaveAnswerTime(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return context.WithCancel(ctx)
	}
	return context.WithDeadline(ctx, deadline.Add(-min(time.Until(deadline)/10, answerTime)))
}

// complete reports whether each group has its intended number of members.
func complete(k shard.Keyspace, replicas int) bool {
	for s := range k.Placement {
		if !k.Move(uint32(s)).Settled() || len(k.Members(uint32(s))) != replicas {
			return false
		}
	}
	return k.Replicas == replicas
}

// DeleteKeyspace deletes a keyspace. The nodes drop their replicas when they learn of it.
func (a *Server) DeleteKeyspace(ctx context.Context, r *kvpb.DeleteKeyspaceRequest) (*kvpb.DeleteKeyspaceResponse, error) {
	if err := a.cfg.Catalog.DeleteKeyspace(ctx, r.Name); err != nil {
		return nil, err
	}
	return &kvpb.DeleteKeyspaceResponse{}, nil
}
