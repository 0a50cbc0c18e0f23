package localcluster_test

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// removeTogether asks each of the nodes at once to remove itself, and returns the codes of the answers, sorted.
func (s *site) removeTogether(limit time.Duration, nodes ...string) []store.Code {
	codes := make([]store.Code, len(nodes))
	clusterstate.Each(nodes, func(i int, node string) {
		_, err := clusterstate.Call(s.t.Context(), s, node, limit, kvpb.AdminClient.RemoveNode, &kvpb.RemoveNodeRequest{Node: node})
		codes[i] = codeOf(err)
	})
	slices.Sort(codes)
	return codes
}

func (s *site) wantJob() {
	s.t.Helper()
	if item, err := s.jobs().Get(s.ctx(), "k"); err != nil || !item.Found {
		s.t.Errorf("the key is found: %v, %v", item.Found, err)
	}
}

// forget takes the nodes off the list that have ended because they were removed.
func (s *site) forget() {
	for _, node := range s.Nodes() {
		if errors.Is(s.Ended(node), store.Denied) {
			mustRemove(s.t, s, node, true)
		}
	}
}

func TestOneOfTheRemovalsOfAllNodesIsRefused(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		s.must(s.jobs().Put(s.ctx(), "k", nil))

		codes := s.removeTogether(10*time.Second, "n1", "n2", "n3")

		time.Sleep(10 * time.Second)
		s.forget()
		if refused := slices.DeleteFunc(slices.Clone(codes), func(c store.Code) bool { return c != store.Invalid }); len(refused) != 1 || len(s.Nodes()) != 1 {
			t.Errorf("the removals have ended with %q, and %v are left", codes, s.Nodes())
		}
		s.wantJob()
	})
}

// strand begins the removal of three nodes in favor of n4, which dies before it has a replica.
func (s *site) strand() {
	s.must(s.jobs().Put(s.ctx(), "k", nil))
	s.SetDiskSize("n4", 1<<20) // it has no room for a copy
	add(s.t, s, "n4")
	if codes := s.removeTogether(2*time.Second, "n1", "n2", "n3"); !slices.Equal(slices.Compact(codes), []store.Code{store.Unknown}) {
		s.t.Fatalf("the removals have ended with %v", codes)
	}
	s.must(nil, s.Kill(s.ctx(), "n4"))
}

func TestMigrationGoesOnAfterItsTargetHasDied(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		s.strand()

		mustRemove(t, s, "n4", true)
		add(t, s, "n5")

		eventually(t, "only n5 is left", func() bool {
			s.forget()
			return slices.Equal(s.Nodes(), []string{"n5"})
		})
		s.wantJob()
	})
}

func TestCanceledRemovalEndsItsCommandAndLetsTheNodeLead(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		s.strand()
		mustRemove(t, s, "n4", true)
		var waiting sync.WaitGroup
		waiting.Go(func() {
			if _, err := remove(t, s, "n1", false); !errors.Is(err, store.Conflict) {
				t.Errorf("the canceled removal ends with %v", err)
			}
		})
		time.Sleep(time.Second)

		cancel := func(node string) error {
			_, err := clusterstate.Call(s.ctx(), s, "n2", time.Minute, kvpb.AdminClient.CancelRemoval, &kvpb.CancelRemovalRequest{Node: node})
			return err
		}
		s.must(nil, errors.Join(cancel(""), cancel("n1")))
		waiting.Wait()
		time.Sleep(time.Second) // until the catalog's followers have applied it

		if err := cancel("n4"); !errors.Is(err, store.Invalid) {
			t.Errorf("a node that is out: %v", err)
		}
		everyGroup(t, s, "jobs", 3, "n4")
		for _, n := range clusterstate.Ask(s.ctx(), s, s.Nodes(), time.Second).Nodes {
			if n.Drained || n.State != clusterstate.Ready {
				t.Errorf("%s is %s; drained: %v", n.ID, n.State, n.Drained)
			}
		}
		s.must(s.jobs().Put(s.ctx(), "k", nil, client.WithTimeout(time.Second)))
	})
}

func TestKeyspaceIsNotPlacedOnANodeThatIsRemovedMeanwhile(t *testing.T) {
	for delay := range 8 {
		linktest.Bubble(t, func(t *testing.T) {
			c := memory(t, 3)
			// n2 takes long for each step of the creation, and the removal of n3 needs only n1.
			slow := []link.Rule{{From: "n2", To: link.Any, Delay: 20 * time.Millisecond}}
			if err := c.SetFaults(t.Context(), slow); err != nil {
				t.Fatal(err)
			}
			admin, err := c.Admin("n2")
			if err != nil {
				t.Fatal(err)
			}
			removed := make(chan error)
			time.AfterFunc(time.Duration(delay)*10*time.Millisecond, func() {
				_, err := c.Remove(within(t, time.Minute), "n3", false, nil)
				removed <- err
			})

			_, created := admin.CreateKeyspace(within(t, time.Minute), &kvpb.CreateKeyspaceRequest{Name: "stock", Mode: "cp", Groups: 3, Replicas: 1})

			if err := errors.Join(created, <-removed); err != nil {
				t.Fatal(err)
			}
			app, err := c.Client(t.Context(), "")
			if err != nil {
				t.Fatal(err)
			}
			defer app.Close()
			putKeys(t, app.Keyspace("stock"), "k", 20)
		})
	}
}
