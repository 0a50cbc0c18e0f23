package node_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// separate drops all messages between two sets of nodes, and heals all other links.
func (w *world) separate(some, others []string) {
	w.t.Helper()
	var rules []link.Rule
	for _, a := range some {
		for _, b := range others {
			rules = append(rules, link.Rule{From: a, To: b, Action: link.Hole}, link.Rule{From: b, To: a, Action: link.Hole})
		}
	}
	must(w.t, w.SetFaults(w.t.Context(), rules))
}

// crashAndStart kills a node, starts it again, and gives it time to open its replicas.
func (w *world) crashAndStart(node string) {
	w.t.Helper()
	w.kill(node)
	ctx, cancel := context.WithTimeout(w.t.Context(), 3*time.Second)
	defer cancel()
	if err := w.Restart(ctx, node); ctx.Err() == nil { // on the minority side it does not become ready
		must(w.t, err)
	}
	<-ctx.Done()
}

func (w *world) members(group store.GroupID) []string {
	k, _ := w.topology.KeyspaceByID(group.Keyspace)
	return k.Members(group.Shard)
}

// createOnEachNode returns, for each node, a new group whose only replica is there.
func (w *world) createOnEachNode(mode string) map[string]store.GroupID {
	groups := make(map[string]store.GroupID)
	for len(groups) < len(w.Nodes()) {
		for _, group := range w.create(mode, len(w.Nodes()), 1) {
			groups[w.members(group)[0]] = group
		}
	}
	return groups
}

// nodesFor returns all nodes: first the group's leader, then its other members, then the rest.
func (w *world) nodesFor(group store.GroupID) (nodes []string) {
	members := w.members(group)
	for _, node := range slices.Concat([]string{w.topologyAt(members[0]).Leaders[group]}, members, w.Nodes()) {
		if node != "" && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// inheritance is a case of TestInheritedDependencyBlocksOnlyItsGroup.
type inheritance struct {
	cause    store.GroupID
	sideSize int  // of five nodes
	moves    bool // the session writes at another node than the one at which it has read
	restarts bool // the node at which it has read
}

// A session reads an effect whose cause is beyond a partition, and then writes to other groups.
func TestInheritedDependencyBlocksOnlyItsGroup(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		w := newWorldOf(t, 5)
		effects, ap, cp := w.createOnEachNode("ap"), w.createOnEachNode("ap"), w.createOnEachNode("cp")
		for _, cause := range slices.Concat(w.create("ap", 1, 1), w.create("ap", 1, 3), w.create("cp", 1, 1), w.create("cp", 1, 3)) {
			// Without a move or a restart the node would still have the author's proof in its cache. After a restart,
			// a group with a single replica serves only with the catalog's majority.
			inheritance{cause: cause, sideSize: 2, moves: true}.inherit(w, effects, cp, ap)
			inheritance{cause: cause, sideSize: 3, moves: true, restarts: true}.inherit(w, effects, ap, cp)
			inheritance{cause: cause, sideSize: 3, restarts: true}.inherit(w, effects, ap, cp)
		}
	})
}

func (c inheritance) inherit(w *world, effects map[string]store.GroupID, targets ...map[string]store.GroupID) {
	t, value, nodes := w.t, fmt.Sprintf("%+v", c), w.nodesFor(c.cause)
	t.Log(value)
	second, first := nodes[2], nodes[3] // second is a member of a cause with three replicas
	side, beyond := nodes[2:2+c.sideSize], slices.Concat(nodes[:2], nodes[2+c.sideSize:])
	w.separate([]string{second}, beyond)
	author := w.sessionAt(nodes[0])
	author.put(value, c.cause)
	author.at(first).put(value, effects[first])
	w.separate(side, beyond)
	written, err := token.DecodeEntry(author.seen.For(c.cause, store.Causal))
	must(t, err)
	want := token.EncodeEntry(slices.DeleteFunc(written, token.Component.OfClosures)) // closures may have settled

	s := w.sessionAt(first)
	s.mustGet(effects[first], store.Causal, value)
	if c.restarts {
		w.crashAndStart(first)
	}
	if s.wait = 50 * time.Millisecond; c.moves { // too short to wait for a silent node
		s.node = second
	}
	for _, groups := range targets {
		target, began := groups[s.node], time.Now()
		if s.put(value, target); time.Since(began) >= s.wait {
			t.Errorf("the put took %v of virtual time", time.Since(began))
		}
		refused(t, s.forge(c.cause).tryPut(target, "forged"), store.SessionUnreachable, "")
		reader := w.sessionAt(s.node)
		if got := reader.mustGet(target, store.Causal, value).Of(c.cause); !token.Covers(got, want) {
			t.Errorf("the write depends on %x, want %x", got, want)
		}
	}
	if slices.Contains(w.members(c.cause), second) {
		s.at(second).mustWait(c.cause, store.Causal)
	}
	w.heal()
	time.Sleep(2 * time.Second)
}

// forge returns a copy of the session that claims to have seen one more write of the group.
func (s *session) forge(group store.GroupID) *session {
	components, err := token.DecodeEntry(s.seen.For(group, store.Causal))
	must(s.t, err)
	for i := range components {
		components[i].N++
	}
	forger := s.at(s.node)
	must(s.t, forger.seen.Read(group, token.EncodeEntry(components)))
	return forger
}

// Concurrent writes share their questions to other nodes, and the join of their entries has only the forged one.
func TestForgedEntryDoesNotHideAnInheritedOne(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		groups := w.createOnEachNode("ap")
		cause, effect, target := groups[w.far], groups[w.leader], groups[w.near]
		author := w.sessionAt(w.far)
		author.put("v", cause)
		author.at(w.leader).put("v", effect)
		must(t, w.SetFaults(t.Context(), []link.Rule{{From: w.leader, To: w.near, Delay: 50 * time.Millisecond}}))
		w.kill(w.far)
		s := w.sessionAt(w.leader)
		s.mustGet(effect, store.Causal, "v")
		s.node = w.near

		var forgers sync.WaitGroup
		defer forgers.Wait()
		for i := range 30 {
			forger := s.forge(cause)
			forgers.Go(func() {
				time.Sleep(time.Duration(i) * 15 * time.Millisecond)
				if err := forger.tryPut(target, "forged"); !errors.Is(err, store.SessionUnreachable) {
					t.Errorf("a put with a forged entry: %v", err)
				}
			})
		}
		time.Sleep(20 * time.Millisecond)
		s.put("v", target)
	})
}

// Sessions pass on a dependency while its write is unreachable. Once it is lost, new sessions no longer inherit it.
func TestLostDependencyStopsSpreading(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		groups := w.create("ap", 3, 3)
		cause, others := groups[0], groups[1:]
		w.cut(w.far, link.RPC)
		author := w.sessionAt(w.far)
		author.put("lost", cause)
		author.at(w.near).put("v", others[0])
		w.kill(w.far)
		w.heal()
		heir := w.sessionAt(w.leader)
		heir.mustGet(others[0], store.Quorum, "v")
		heir.put("v", others...)
		heir.mustWait(cause, store.Causal)

		must(t, second(w.Remove(t.Context(), w.far, true, func(string) {})))
		for range 30 {
			time.Sleep(time.Second)
			heir.put("v", others...)
		}
		for _, node := range []string{w.leader, w.near} {
			w.sessionAt(node).put("w", others[0], others[1], cause)
		}
	})
}

// A write with a mark travels faster than the catalog, and a new session inherits the mark.
func TestInheritedMarkIsServedWithoutTheCatalogsLeader(t *testing.T) {
	for name, isolated := range map[string]bool{"isolated after the write": true, "only a peer has the floor": false} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				causes, shared, cp := w.create("ap", 160, 1), w.create("ap", 2, 3), w.createOnEachNode("cp")[w.near]
				time.Sleep(500 * time.Millisecond) // past a round of settling, which would end the mark
				author := w.sessionAt(w.near)
				for _, group := range causes {
					one := w.sessionAt(w.members(group)[0])
					one.put("cause", group)
					must(t, author.seen.Merge(one.seen))
				}
				rule := link.Rule{From: w.leader, To: w.far, Kind: link.Raft, Action: link.Hole}
				if isolated {
					rule = link.Rule{From: w.leader, To: w.far, Kind: link.Raft, Delay: 50 * time.Millisecond}
				}
				must(t, w.SetFaults(t.Context(), []link.Rule{rule}))
				author.put("effect", cp, shared[0]) // they do not fit into the cp group, so its response has the mark
				if time.Sleep(20 * time.Millisecond); isolated {
					w.cut(w.far)
					w.crashAndStart(w.far)
				}

				s := w.sessionAt(w.far)
				if s.mustGet(shared[0], store.Causal, "effect"); !s.marked() {
					t.Fatal("the session has inherited no mark")
				}
				s.put("v", shared[1])
				s.mustGet(shared[1], store.Causal, "v")
				author.seen.Drop(token.Deps{Entries: author.seen.All().Entries.Select(func(g store.GroupID) bool { return slices.Contains(causes[40:], g) })})
				author.at(w.far).put("w", shared[1]) // only the floor has its entries
			})
		})
	}
}

// A node that only receives gets no new catalog entries, because Raft needs its responses, and cannot fetch the floor.
func TestMarkDoesNotCrossAOneWayPartition(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		causes, shared := w.create("ap", 32, 3), w.create("ap", 2, 3)
		must(t, w.SetFaults(t.Context(), []link.Rule{{From: w.far, To: w.leader, Action: link.Hole}, {From: w.far, To: w.near, Action: link.Hole}}))
		author := w.sessionAt(w.near)
		if author.putAll("cause", causes); !author.marked() {
			t.Fatal("the author has no mark")
		}
		author.put("effect", shared[0])
		time.Sleep(5 * time.Second)

		s := w.sessionAt(w.far)
		_, _, err := s.tryGet(shared[0], store.Causal)
		must(t, err)
		s.put("v", shared[1])
		s.mustGet(shared[1], store.Causal, "v")
	})
}

// Beyond 25 nodes, only the node that spills polls the others. They issue the mark later.
func TestLargeClusterIssuesAMarkOnlyWhenItIsStable(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	linktest.Bubble(t, func(t *testing.T) {
		w := newWorldOf(t, 26)
		made, err := w.admin().CreateKeyspace(w.context(), &kvpb.CreateKeyspaceRequest{Name: "k", Mode: "ap", Replicas: 1, Durability: "os"})
		must(t, err) // without fsync, its writes stay in the floor
		w.topology = w.topologyAt(w.leader)
		group := store.GroupID{Keyspace: made.GetKeyspace().GetId()}
		author := w.sessionAt(w.members(group)[0])
		author.put("v", group)
		time.Sleep(10 * time.Second) // until gossip lists all nodes
		issuing := func() (nodes []string) {
			for _, name := range w.Nodes() {
				n, err := w.Node(name)
				must(t, err)
				if !n.(*node.Node).Sessions().Shorten(author.seen.All(), true).Mark.Empty() {
					nodes = append(nodes, name)
				}
			}
			return nodes
		}

		const lag = 100 * time.Millisecond
		must(t, w.SetFaults(t.Context(), []link.Rule{{From: w.leader, To: w.far, Kind: link.Raft, Delay: lag}}))
		near, err := w.Node(w.near)
		must(t, err)
		began := time.Now()
		must(t, second(near.(*node.Node).Sessions().Fit(w.context(), group, author.seen.All(), 1)))
		if took := time.Since(began); took < lag || took > 5*lag {
			t.Errorf("the spill took %v, with a node that lags by %v", took, lag)
		}
		if got := issuing(); !slices.Equal(got, []string{w.near}) {
			t.Errorf("%v issue the mark at once, want only %s", got, w.near)
		}
		if time.Sleep(2 * time.Second); len(issuing()) != len(w.Nodes()) {
			t.Errorf("only %v issue the mark after 2 s", issuing())
		}
	})
}

// The queues of a saturated link delay every message.
func TestDependenciesAreProvedOverASlowLink(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		groups := w.createOnEachNode("ap")
		must(t, w.SetFaults(t.Context(), []link.Rule{{From: link.Any, To: link.Any, Kind: link.Calls, Delay: 300 * time.Millisecond}}))
		s := w.sessionAt("n1")
		s.put("cause", groups["n1"])
		s = s.at("n2")
		s.wait = 3 * time.Second
		s.put("effect", groups["n2"])
	})
}

// A write that waited any longer would miss the commit of the write that has asked, and need a sync of its own.
func TestOneProofReleasesAllWritesThatItCovers(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		groups := w.createOnEachNode("ap")
		must(t, w.SetFaults(t.Context(), []link.Rule{{From: link.Any, To: link.Any, Kind: link.Calls, Delay: 2 * time.Millisecond}}))
		author := w.sessionAt("n1")
		author.put("cause", groups["n1"])
		author.at("n2").put("effect", groups["n2"]) // opens the connections
		time.Sleep(time.Millisecond)
		author.put("cause", groups["n1"])

		var writes sync.WaitGroup
		var ended [2]time.Time
		for i := range ended {
			s := author.at("n2")
			writes.Go(func() {
				if err := s.tryPut(groups["n2"], "effect"); err != nil {
					t.Error(err)
				}
				ended[i] = time.Now()
			})
			time.Sleep(time.Millisecond)
		}
		writes.Wait()

		if later := ended[1].Sub(ended[0]); later > 300*time.Microsecond {
			t.Errorf("the write that arrived during the question ended %v after the write that asked", later)
		}
	})
}
