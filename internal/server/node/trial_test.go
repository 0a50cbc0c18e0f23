package node_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// copy returns a site with copies of the disks. The nodes must be stopped.
func (s *site) copy(trial bool) *site {
	c := newSite(s.nodes, s.network)
	for name, disk := range s.disks {
		c.disks[name] = disk.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
	}
	c.trial = trial
	return c
}

// Tries every number of running originals. The seeds also name the originals, and a copy takes over a free address.
func TestTrialOfAColdCopyHarmsNeitherCluster(t *testing.T) {
	for originals := range 4 {
		for copies := 2; copies <= 3; copies++ {
			t.Run(fmt.Sprintf("%d originals, %d copies", originals, copies), func(t *testing.T) {
				linktest.Bubble(t, func(t *testing.T) { tryColdCopy(t, originals, copies) })
			})
		}
	}
}

func tryColdCopy(t *testing.T, originals, copies int) {
	names, modes := []string{"n1", "n2", "n3"}, []string{"cp", "ap"}
	live := newSite(3, link.NewNetwork(link.NetworkConfig{Latency: time.Millisecond}))
	first := live.run(t, "n1", "live-n1")
	live.run(t, "n2", "live-n2", "live-n1")
	live.run(t, "n3", "live-n3", "live-n1")
	<-first.Ready()
	for _, mode := range modes {
		if _, err := first.Admin().CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: mode, Mode: mode, Replicas: 3}); err != nil {
			t.Fatal(err)
		}
	}
	put := func(addr, value string) {
		t.Helper()
		for _, mode := range modes {
			if _, err := live.keyspace(t, mode, addr).Put(t.Context(), "k", []byte(value)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Second)
	}
	expect := func(addr, want string) {
		t.Helper()
		time.Sleep(5 * time.Second)
		for _, mode := range modes {
			item, err := live.keyspace(t, mode, addr).Get(t.Context(), "k", client.At(store.Quorum))
			if err != nil || string(item.Value) != want {
				t.Errorf("%s at %s has %q, want %q: %v", mode, addr, item.Value, want, err)
			}
		}
	}
	put("live-n1", "original")
	live.stop(t)
	trial := live.copy(true)
	for _, name := range names[:originals] {
		live.run(t, name, "live-"+name)
	}

	entry := "trial-n3"
	if originals == 2 {
		entry = "live-n3"
	}
	n3 := trial.run(t, "n3", entry, "live-n1")
	for _, name := range names[3-copies : 2] {
		trial.run(t, name, "trial-"+name, "live-n1", entry)
	}
	expect(entry, "original")
	put(entry, "trial")
	if n3.Topology().Cluster == first.Topology().Cluster {
		t.Error("clients and tokens cannot tell the trial from the original")
	}
	for _, n := range n3.Topology().Nodes {
		if n.Addr != entry && strings.HasPrefix(n.Addr, "live") {
			t.Errorf("the trial sends its clients to %s", n.Addr)
		}
	}
	if _, err := n3.Admin().Join(t.Context(), &kvpb.JoinRequest{Node: &kvpb.Node{Name: "n4"}}); !errors.Is(err, store.Denied) {
		t.Errorf("a new node joins the trial: %v", err)
	}
	trial.stop(t)

	for _, name := range names[originals:] {
		live.run(t, name, "live-"+name)
	}
	expect("live-n3", "original")
	live.stop(t)
	restored := trial.copy(false)
	marked, err := node.Open(restored.config(t, "n3", "forgotten"))
	must(t, err)
	refused(t, marked.Run(t.Context()), store.Denied, "has run with --trial")
	for _, name := range names {
		must(t, restored.disks[name].RemoveAll("/"+name+"/TRIAL"))
		restored.run(t, name, "new-"+name, "new-n1")
	}
	expect("new-n1", "trial")
	restored.stop(t)
}
