package membership

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/memberlist"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

// view is our copy of the list of members. memberlist calls hooks with its mutex locked, and
// changes its own nodes while others read them.
type view struct {
	mu      sync.Mutex
	members map[string]Member
	changed wake.Broadcast
}

func (v *view) put(m Member) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.members == nil {
		v.members = map[string]Member{}
	}
	v.members[m.Name] = m
	v.changed.All()
}

func (v *view) remove(name string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.members, name)
	v.changed.All()
}

func (v *view) has(name string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, ok := v.members[name]
	return ok
}

func (v *view) list() []Member {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.SortedFunc(maps.Values(v.members), func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
}

// hooks implements the callbacks of memberlist, which hold its mutex: they must not wait or call
// back.
type hooks struct{ *Members }

var (
	_ memberlist.Delegate      = (*hooks)(nil)
	_ memberlist.EventDelegate = (*hooks)(nil)
	_ memberlist.AliveDelegate = (*hooks)(nil)
	_ memberlist.MergeDelegate = (*hooks)(nil)
)

// NotifyJoin adds a node that memberlist has found alive.
func (h *hooks) NotifyJoin(n *memberlist.Node) {
	if member, err := h.member(n); err == nil { // NotifyAlive has rejected all others
		h.view.put(member)
	}
}

func (h *hooks) NotifyUpdate(n *memberlist.Node) { h.NotifyJoin(n) }

// NotifyLeave removes a node that has left, or that memberlist has declared dead.
func (h *hooks) NotifyLeave(n *memberlist.Node) { h.view.remove(n.Name) }

// NotifyAlive refuses nodes of other clusters. memberlist's label excludes most of them already,
// but a wrong label would merge two clusters.
func (h *hooks) NotifyAlive(n *memberlist.Node) error {
	_, err := h.member(n)
	return err
}

// NotifyMerge refuses an exchange with another cluster.
func (h *hooks) NotifyMerge(peers []*memberlist.Node) error {
	for _, n := range peers {
		if _, err := h.member(n); err != nil {
			return err
		}
	}
	return nil
}

func (h *hooks) member(n *memberlist.Node) (Member, error) {
	cluster, member, err := decodeMeta(n.Meta)
	if err != nil {
		return Member{}, fmt.Errorf("node %s: %w", n.Name, err)
	}
	if cluster != h.cfg.Cluster {
		return Member{}, fmt.Errorf("node %s belongs to cluster %q, but this is %q", n.Name, cluster, h.cfg.Cluster)
	}
	member.Name = n.Name
	return member, nil
}

func (h *hooks) NodeMeta(int) []byte { return *h.self.Load() }

// NotifyMsg and the functions below do nothing, because no data is sent.
func (h *hooks) NotifyMsg([]byte)                {}
func (h *hooks) GetBroadcasts(int, int) [][]byte { return nil }
func (h *hooks) LocalState(bool) []byte          { return nil }
func (h *hooks) MergeRemoteState([]byte, bool)   {}
