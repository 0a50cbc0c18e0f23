package raftgroup

import (
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// ReloadConfig cannot change the lease, so it is set in a field of the library's.
func TestLeaseIsSetWhereRaftReadsIt(t *testing.T) {
	ra := new(raft.Raft)
	conf := (*atomic.Value)(unsafe.Pointer(reflect.ValueOf(ra).Elem().FieldByName("conf").UnsafeAddr()))
	conf.Store(*raft.DefaultConfig())
	setLease(ra, time.Hour)
	if got := conf.Load().(raft.Config); got.LeaderLeaseTimeout != time.Hour || got.HeartbeatTimeout != raft.DefaultConfig().HeartbeatTimeout {
		t.Errorf("%+v", got)
	}
}

// leaderOfTwo runs two members on the library's own transport and stores. It returns their leader, and
// a function that cuts them off from each other.
func leaderOfTwo(t *testing.T) (leader *raft.Raft, cut func()) {
	t.Helper()
	_, a := raft.NewInmemTransport("a")
	_, b := raft.NewInmemTransport("b")
	a.Connect("b", b)
	b.Connect("a", a)
	members := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}}}
	var all []*raft.Raft
	for _, trans := range []*raft.InmemTransport{a, b} {
		conf, log := raft.DefaultConfig(), raft.NewInmemStore()
		conf.LocalID, conf.Logger = raft.ServerID(trans.LocalAddr()), hclog.NewNullLogger()
		ra, err := raft.NewRaft(conf, &raft.MockFSM{}, log, log, raft.NewInmemSnapshotStore(), trans)
		if err == nil {
			err = ra.BootstrapCluster(members).Error()
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = ra.Shutdown().Error() })
		all = append(all, ra)
	}
	<-time.After(time.Minute)
	i := slices.IndexFunc(all, func(ra *raft.Raft) bool { return ra.State() == raft.Leader })
	if i < 0 {
		t.Fatal("no leader")
	}
	return all[i], func() { a.DisconnectAll(); b.DisconnectAll() }
}

func TestRaftKeepsALeaderForTheLeaseThatWasSet(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		leader, cut := leaderOfTwo(t)
		setLease(leader, time.Minute)
		cut()
		if <-time.After(50 * time.Second); leader.State() != raft.Leader {
			t.Error("it has stepped down within its lease")
		}
		if <-time.After(20 * time.Second); leader.State() == raft.Leader {
			t.Error("it leads after its lease")
		}
	})
}

func TestLeaseCannotBeReloaded(t *testing.T) {
	for field := range reflect.TypeFor[raft.ReloadableConfig]().Fields() {
		if strings.Contains(field.Name, "Lease") {
			t.Errorf("ReloadConfig can set %s: use that in place of setLease", field.Name)
		}
	}
}
