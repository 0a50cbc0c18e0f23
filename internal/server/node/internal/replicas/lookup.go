package replicas

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// System returns the replica of the catalog's group.
func (h *Host) System() *cp.Replica { return h.system }

// Find returns the replica of a group if it is open.
func (h *Host) Find(id store.GroupID) (Replica, bool) {
	if id == contract.CatalogGroup {
		return CP{h.system}, true
	}
	if run := h.get(id); run != nil {
		return run.replica()
	}
	return nil, false
}

// Serving is like Find, but leaves out a group whose recovery is not finished.
func (h *Host) Serving(id store.GroupID) (Replica, bool) {
	run := h.get(id)
	if run == nil {
		return CP{h.system}, id == contract.CatalogGroup
	}
	r, open := run.replica()
	return r, open && !run.recovering.Load()
}

// Generation returns the generation of the node's data of a group, or 0 if it has none.
func (h *Host) Generation(id store.GroupID) uint64 {
	if run := h.get(id); run != nil {
		return run.generation
	}
	return 0
}

// Leader returns the node's replica of a cp group if it is the leader.
func (h *Host) Leader(id store.GroupID) (*cp.Replica, bool) {
	found, _ := h.Find(id)
	r, ok := found.(CP)
	if !ok || r.Status().Role != "leader" {
		return nil, false
	}
	return r.Replica, true
}

// IDs returns the groups that are placed here, open or not, except that of the catalog.
func (h *Host) IDs() []store.GroupID { return slices.Collect(maps.Keys(h.list())) }

// All yields the open replicas, except that of the catalog.
func (h *Host) All() iter.Seq2[store.GroupID, Replica] {
	return func(yield func(store.GroupID, Replica) bool) {
		for id, run := range h.list() {
			if r, ok := run.replica(); ok && !yield(id, r) {
				return
			}
		}
	}
}

// get returns nil if the group is not placed here.
func (h *Host) get(id store.GroupID) *group {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.open[id]
}

func (h *Host) list() map[store.GroupID]*group {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.open)
}

// State describes a group of which the node has, or should have, a replica.
type State struct {
	Keyspace string
	Status   contract.Status
	replica  Replica // nil for the catalog, and if none is open
	closed   string  // why no replica is open; "" if one is
	try      string  // the hint of the error that has closed it
	stuck    string  // why the replica cannot commit; "" if it can
	opening  bool    // the replica is about to be opened
	Handover bool    // it lacks only a leader, and has just heard from the old or the new one
	Unneeded bool    // nobody relies on this replica: it is joining or leaving, or a migration is filling it
}

// problem returns a problem of the group. text follows its name.
func (g State) problem(text string) *problem.Problem {
	return &problem.Problem{Keyspace: strings.TrimPrefix(g.Keyspace, "_"), Group: g.Status.Group.String(), Text: text}
}

// Problem returns why a replica does not serve, or nil if it does.
func (g State) Problem() (p *problem.Problem) {
	leaderless := g.Status.Mode == store.CP && g.Status.Leader == ""
	switch {
	case g.closed != "":
		p = g.problem(" " + g.closed)
		p.Try = g.try
		return p
	case !g.Status.Ready:
		p = g.problem(": " + g.Status.Detail)
	case g.stuck != "": // it is also the reason why a leader has stepped down
		return g.problem(" " + g.stuck)
	case leaderless:
		p = g.problem(" has no leader")
	default:
		return nil
	}
	if leaderless {
		p.Kind = problem.NoLeader
	}
	return p
}

// handoverTime is how long a transfer of the leadership may take before the group counts as having no leader.
const handoverTime = 500 * time.Millisecond

// inHandover returns the value of Handover. r is the replica that g describes.
func (g State) inHandover(r Replica) bool {
	replica, ok := r.(CP)
	if !ok || !g.Status.Ready || g.stuck != "" || g.Status.Leader != "" {
		return false
	}
	f := replica.Figures() // newer than the status, so the replica may have been elected meanwhile
	return f.Leads || (f.Followed && f.Heard < handoverTime)
}

// Behind returns why a starting node must wait for the replica to catch up, or nil. For since, see ap.Replica.Behind.
func (g State) Behind(since time.Time) *problem.Problem {
	behind := g.opening
	switch r := g.replica.(type) {
	case CP:
		behind = r.Behind()
	case AP:
		behind = r.Behind(since)
	}
	if !behind || g.Unneeded {
		return nil
	}
	return g.problem(" is catching up with the other members")
}

// Detail is Problem without the name of the group. For a replica that serves it returns its remarks.
func (g State) Detail() string {
	return cmp.Or(g.closed, g.stuck, g.Status.Detail)
}

// States returns the catalog's group and the groups that t places on this node, in order.
func (h *Host) States(t shard.Topology) []State {
	all := []State{{Keyspace: contract.CatalogName, Status: h.system.Status(), stuck: stallsOf(CP{h.system}).problem()}}
	all[0].Handover = all[0].inHandover(CP{h.system})
	for id, k := range PlacedOn(t, h.cfg.Node) {
		m := k.Move(id.Shard)
		g := State{
			Keyspace: k.Name, Status: contract.Status{Group: id, Mode: k.Mode},
			Unneeded: slices.Contains(m.Joining, h.cfg.Node) || slices.Contains(m.Leaving, h.cfg.Node) || k.Migration != nil,
		}
		if run := h.get(id); run == nil {
			g.closed, g.opening = "is not open yet", !h.awaitsCatalog(t, k, id.Shard)
			if !g.opening {
				g.closed = "waits for the catalog's majority, which may have recovered it without this node"
			}
		} else if r, ok := run.replica(); ok {
			g.Status, g.replica, g.stuck = r.Status(), r, stallsOf(r).problem()
			g.Handover = g.inHandover(r)
		} else {
			err := *run.failed.Load()
			g.closed, g.try, g.opening = fmt.Sprintf("is not open: %v", err), store.AsError(err).Try, errors.Is(err, errNotYet)
		}
		all = append(all, g)
	}
	slices.SortFunc(all, func(a, b State) int { return CompareIDs(a.Status.Group, b.Status.Group) })
	return all
}

// Statuses returns the status of the open replicas, except that of the catalog. The names of
// their keyspaces are those in t, because a restore renames a keyspace.
func (h *Host) Statuses(t shard.Topology) (list []*kvpb.ReplicaStatus) {
	for _, run := range h.list() {
		if r, ok := run.replica(); ok {
			k, _ := t.KeyspaceByID(run.id.Keyspace)
			status := ToStatus(cmp.Or(k.Name, run.keyspace.Name), r)
			status.SizeBytes, status.QuotaBytes = new(r.Size()), k.Quota
			list = append(list, status)
		}
	}
	return list
}

// Failures returns the errors of the replicas that have failed, if they advise a step. It returns each advice once.
func (h *Host) Failures() (list []*kvpb.Error) {
	for _, run := range h.list() {
		if _, open := run.replica(); open {
			continue
		}
		e := store.AsError(*run.failed.Load())
		if len(advice.Of(e)) > 0 && !slices.ContainsFunc(list, func(other *kvpb.Error) bool { return other.GetAdvice() == e.Advice }) {
			list = append(list, protocol.ToError(e))
		}
	}
	return list
}

// ToStatus returns the status of a replica for the admin API.
func ToStatus(keyspace string, r Replica) *kvpb.ReplicaStatus {
	s := r.Status()
	status := &kvpb.ReplicaStatus{
		Group: s.Group.String(), Keyspace: keyspace, Mode: s.Mode.String(), Role: s.Role, Leader: s.Leader,
		Term: s.Term, Applied: s.Applied, Revision: s.Revision, Vector: s.Vector, Members: s.Members,
		Ready: s.Ready, Detail: s.Detail, NonVoters: s.NonVoters, Epoch: s.Epoch, Backlog: s.Backlog,
		Emptied: s.Emptied, Lost: s.Lost, Actor: s.Actor,
		Stalls: stallsOf(r).message(), Active: r.Progress().Idle(time.Time{}) < activeTime,
	}
	if r, ok := r.(AP); ok {
		origins := r.Origins()
		status.EarlierActors, status.Closure, status.ClosureVector = origins.Earlier, origins.Closure, origins.ClosureVector
	}
	return status
}

// CompareIDs orders groups by keyspace and shard.
func CompareIDs(a, b store.GroupID) int {
	return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Shard, b.Shard))
}

// CompareNames is CompareIDs for groups in their text form.
func CompareNames(a, b string) int {
	ga, _ := store.ParseGroupID(a)
	gb, _ := store.ParseGroupID(b)
	return CompareIDs(ga, gb)
}
