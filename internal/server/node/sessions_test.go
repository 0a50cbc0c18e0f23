package node_test

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

func inWorld(t *testing.T, test func(*testing.T, *world)) {
	t.Helper()
	linktest.Bubble(t, func(t *testing.T) { test(t, newWorld(t)) })
}

func TestFewGroupsNeverUseTheCatalog(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		groups := slices.Concat(w.create("ap", 36, 3), w.create("cp", 4, 3))
		w.cut(w.far, link.RPC) // nothing settles on ap
		before, s := w.topologyAt(w.leader).Revision, w.sessionAt(w.leader)
		s.put("a", groups...)
		s.put("b", groups...)
		if after := w.topologyAt(w.leader).Revision; after != before || s.marked() {
			t.Errorf("the catalog went from revision %d to %d; the session has a mark: %v", before, after, s.marked())
		}
	})
}

// The write to the last group depends on more groups than it keeps.
func TestCauseInTheFloorIsSeenWithItsEffect(t *testing.T) {
	linktest.Large(t)
	for _, mode := range []string{"ap", "cp"} {
		t.Run(mode, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				causes, effect := w.create("ap", 84, 3), w.createNear(mode)
				w.cut(w.far, link.RPC) // it lacks ap writes, and follows the catalog
				author, reader := w.sessionAt(w.leader), w.sessionAt(w.near)
				for _, group := range causes {
					one := w.sessionAt(w.leader)
					one.put("cause", group)
					must(t, author.seen.Merge(one.seen))
				}
				author.put("effect", effect)
				time.Sleep(10 * time.Second)
				if deps := reader.mustGet(effect, store.Causal, "effect"); deps.Len() != 1 || !reader.marked() {
					t.Fatalf("the effect depends on %d groups; want only a mark", deps.Len())
				}
				late := reader.at(w.far)
				for _, level := range []store.Level{store.Causal, store.Monotonic, store.ReadYourWrites} {
					late.mustWait(causes[7], level)
				}
				refused(t, late.tryPut(causes[7], "early"), store.SessionUnreachable, "")
				late.mustGet(causes[7], store.Eventual, "")
				w.sessionAt(w.far).mustGet(causes[7], store.Causal, "")
				w.heal()
				late.wait = 0
				time.Sleep(5 * time.Second)
				late.mustGet(causes[7], store.Causal, "cause")
			})
		})
	}
}

func TestWatchWaitsForTheFloor(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		groups := w.create("ap", 25, 3)
		w.cut(w.far, link.RPC)
		s := w.sessionAt(w.leader)
		s.putAll("v", groups)
		request := &kvpb.WatchRequest{KeyspaceId: groups[0].Keyspace, Key: w.key(groups[0]), Token: s.encoded(&s.seen)}
		for node, want := range map[string]store.Code{w.near: "", w.far: store.SessionUnreachable} {
			stream, err := w.kv(node).Watch(t.Context(), request)
			must(t, err)
			if first, err := stream.Recv(); err != nil || first.GetError().GetCode() != string(want) {
				t.Errorf("at %s: %v, %v; want %q", node, first, err, want)
			}
		}
	})
}

func TestNodeThatIsCutOffDoesNotServeANewerMark(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		groups := w.create("ap", 25, 3)
		w.cut(w.far)
		s := w.sessionAt(w.leader)
		s.putAll("v", groups)
		late := s.at(w.far)
		late.mustWait(groups[0], store.Causal)
		missing := late.missing()
		if len(missing) != 1 || missing[0].GetKeyspaceId() != contract.CatalogKeyspace || len(missing[0].GetNodes()) != 2 || missing[0].GetLost() {
			t.Errorf("missing at the node that is cut off: %v", missing)
		}
		if missing := s.missing(); len(missing) != 0 {
			t.Errorf("missing on the side of the majority: %v", missing)
		}
	})
}

func TestManyGroupsWhileANodeIsDown(t *testing.T) {
	linktest.Large(t)
	manyGroupsWhileANodeIsDown(t, 64, 32)
}

func TestThousandGroupsWhileANodeIsDown(t *testing.T) {
	linktest.Long(t)
	manyGroupsWhileANodeIsDown(t, 800, 200)
}

func manyGroupsWhileANodeIsDown(t *testing.T, ap, cp int) {
	t.Helper()
	inWorld(t, func(t *testing.T, w *world) {
		groups := slices.Concat(w.create("ap", ap, 3), w.create("cp", cp, 3))
		t.Logf("%d groups serve", len(groups))
		w.kill(w.far)
		time.Sleep(2 * time.Second)
		s := w.sessionAt(w.near)
		for _, value := range []string{"a", "b"} {
			n := s.putAll(value, groups)
			if t.Logf("%d compactions for %d writes", n, len(groups)); n > len(groups)/10 {
				t.Error("that is more than one for ten writes")
			}
		}
		// The node returns, and serves the session only when it has caught up.
		must(t, w.Restart(t.Context(), w.far))
		back := s.at(w.far)
		back.wait = 0
		for _, group := range groups {
			if deps := back.mustGet(group, store.Causal, "b"); deps.CheckLimits(false) != nil {
				t.Errorf("an answer of group %v names %d groups", group, deps.Len())
			}
			back.seen = s.seen.Clone()
		}
		time.Sleep(20 * time.Second)
		if s.compact(); s.groups() > 8 || s.marked() {
			t.Errorf("after all has settled the session has %d groups, and a mark: %v", s.groups(), s.marked())
		}
		for _, group := range groups {
			if deps := w.sessionAt(w.near).mustGet(group, store.Causal, "b"); !deps.Empty() {
				t.Fatalf("after all has settled group %v depends on %d groups", group, deps.Len())
			}
		}
	})
}

func TestDefaultClientWritesToManyGroupsWhileANodeIsDown(t *testing.T) {
	linktest.Large(t)
	inWorld(t, func(t *testing.T, w *world) {
		groups := slices.Concat(w.create("ap", 64, 3), w.create("cp", 32, 3))
		w.kill(w.far)
		time.Sleep(2 * time.Second)
		c, err := w.Client(t.Context(), "")
		must(t, err)
		defer c.Close()
		var running sync.WaitGroup
		for first := range 8 {
			running.Go(func() {
				for i := range groups {
					group := groups[(12*first+i)%len(groups)]
					k, _ := w.topology.KeyspaceByID(group.Keyspace)
					if r, err := c.Keyspace(k.Name).Put(t.Context(), w.key(group), nil); err != nil || r.Proof.Unordered {
						t.Errorf("put into group %v: %v; unordered: %v", group, err, r.Proof.Unordered)
						return
					}
				}
			})
		}
		running.Wait()
	})
}

// A replica gets the dependencies of its peers' writes without a limit.
func TestPeerOfABusyCoordinatorAnswersWithFewDependencies(t *testing.T) {
	linktest.Large(t)
	inWorld(t, func(t *testing.T, w *world) {
		causes, hot := w.create("ap", 96, 3), w.createNear("ap")
		w.kill(w.far)
		s := w.sessionAt(w.leader)
		for _, group := range causes {
			s.putAll("v", []store.GroupID{group, hot})
		}
		time.Sleep(time.Second)
		if deps := w.sessionAt(w.near).mustGet(hot, store.Causal, "v"); deps.Len() > 25 || deps.Mark.Empty() {
			t.Errorf("the answer names %d groups, and has a mark: %v", deps.Len(), !deps.Mark.Empty())
		}
	})
}

func TestFloorSurvivesARestartOfAllNodes(t *testing.T) {
	linktest.Large(t)
	inWorld(t, func(t *testing.T, w *world) {
		groups := w.create("ap", 50, 3)
		w.cut(w.far, link.RPC)
		s := w.sessionAt(w.leader)
		s.putAll("v", groups)
		time.Sleep(12 * time.Second) // the records are merged
		for _, node := range []string{w.near, w.leader, w.far} {
			w.kill(node)
			must(t, w.Restart(t.Context(), node))
		}
		time.Sleep(time.Second)
		s.at(w.far).mustWait(groups[0], store.Causal)
		s.at(w.far).mustWait(groups[30], store.Causal)
		s.mustGet(groups[0], store.Causal, "v")
	})
}

// Each write fits into the group, and all together do not.
func TestConcurrentWritesDoNotCrowdAGroup(t *testing.T) {
	linktest.Large(t)
	for _, mode := range []string{"ap", "cp"} {
		t.Run(mode, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				causes, effect := w.create("ap", 80, 3), w.createNear(mode)
				w.cut(w.far, link.RPC)
				var sessions []*session
				for part := range slices.Chunk(causes, 10) {
					s := w.sessionAt(w.leader)
					s.request = store.Request{Session: uint64(len(sessions) + 1), Number: 1}
					if opener := w.sessionAt(w.leader); mode == "cp" {
						opened, err := opener.tryWrite(effect, kvpb.Op_OP_OPEN_SESSION, "")
						must(t, err)
						s.request.Session = opened.GetRevision()
					}
					s.put("cause", part...)
					sessions = append(sessions, s)
				}
				var running sync.WaitGroup
				for _, s := range sessions {
					running.Go(func() {
						if err := s.tryPut(effect, "effect"); err != nil {
							t.Error(err)
						}
					})
				}
				running.Wait()
				time.Sleep(time.Second)
				reader := w.sessionAt(w.near)
				reader.mustGet(effect, store.Causal, "effect")
				for _, group := range causes {
					late := reader.at(w.far)
					late.wait = time.Millisecond
					late.mustWait(group, store.Causal)
				}
			})
		})
	}
}

func TestDependenciesOfAnAPGroupFitIntoANewSession(t *testing.T) {
	linktest.Large(t)
	inWorld(t, func(t *testing.T, w *world) {
		groups := w.create("ap", 160, 3)
		w.cut(w.far)
		time.Sleep(2 * time.Second)
		var err error
		written := 0
		for ; written < len(groups) && err == nil; written++ {
			s := w.sessionAt(w.far)
			s.put("v", groups[written])
			err = s.tryPut(groups[0], "v")
		}
		if refused(t, err, store.SessionUnreachable, "no capacity"); written < 120 {
			t.Errorf("the group was full with dependencies in %d groups", written)
		}
		s := w.sessionAt(w.far)
		s.mustGet(groups[0], store.Causal, "v")
		s.put("w", groups[0])
	})
}

func TestWithoutTheCatalogAWriteMayDependOnManyGroups(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		groups, cp := w.create("ap", 33, 3), w.createOnEachNode("cp")[w.far]
		w.cut(w.far)
		time.Sleep(2 * time.Second)
		w.sessionAt(w.far).put("v", append(groups, cp)...)
		if deps := w.sessionAt(w.far).mustGet(cp, store.Causal, "v"); deps.Len() != len(groups) {
			t.Errorf("the cp group depends on %d groups, want %d", deps.Len(), len(groups))
		}
	})
}

func TestCompactionNeedsNoMarkWhenAllIsSettled(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.sessionAt(w.near)
		s.put("v", slices.Concat(w.create("ap", 12, 3), w.create("cp", 12, 3))...)
		if s.compact(); s.groups() > 8 || s.marked() {
			t.Errorf("the session has %d groups, and a mark: %v", s.groups(), s.marked())
		}
	})
}

func TestResponseDoesNotRefillAShortenedSession(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		groups, s := w.create("ap", 12, 3), w.sessionAt(w.near)
		s.put("v", groups...)
		time.Sleep(500 * time.Millisecond)
		s.compact()
		before := s.groups()
		if s.put("w", groups[11]); before > 9 || s.groups() > before+1 {
			t.Errorf("the shortened session has %d groups, and %d after a put", before, s.groups())
		}
	})
}

// Any node may be a former member of a group whose members have changed, so nothing of it settles while one is down.
func TestUndoneWritesStopNoNewSessionWhileAnUnrelatedNodeIsDown(t *testing.T) {
	for _, mode := range []string{"cp", "ap"} {
		t.Run(mode, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				w := newWorldOf(t, 5)
				cause, effect := w.create(mode, 1, 2)[0], w.create("ap", 1, 5)[0]
				c, err := w.Client(t.Context(), "")
				must(t, err)
				defer c.Close()
				must(t, c.AlterKeyspace(t.Context(), mode+"1", 3))
				time.Sleep(10 * time.Second)
				w.topology = w.topologyAt(w.leader)
				nodes := w.nodesFor(cause)
				w.kill(nodes[4])
				time.Sleep(10 * time.Second)
				if mode == "ap" {
					w.cut(nodes[0], link.RPC)
				}
				author := w.sessionAt(nodes[0])
				author.put("v", cause)
				author.at(nodes[3]).put("v", effect)

				if mode == "ap" {
					w.kill(nodes[0])
					w.heal()
					must(t, second(w.Remove(t.Context(), nodes[0], true, func(string) {})))
					time.Sleep(20 * time.Second)
				} else {
					var saved bytes.Buffer
					must(t, c.Keyspace("cp1").Save(w.context(), &saved))
					must(t, second(c.Keyspace("cp1").Restore(w.context(), bytes.NewReader(saved.Bytes()))))
				}
				time.Sleep(10 * time.Second)

				for _, node := range nodes[1:4] {
					s := w.sessionAt(node)
					s.mustGet(effect, store.Causal, "v")
					s.at(nodes[1]).put("w", cause)
				}
			})
		})
	}
}

func TestDeletedKeyspacesAreDroppedAndNotMissing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		groups := w.create("ap", 32, 3)
		w.kill(w.far)
		s := w.sessionAt(w.near)
		s.putAll("v", groups)
		must(t, s.seen.Read(store.GroupID{Keyspace: 999}, token.EncodeEntry([]token.Component{{N: 1}})))
		for _, k := range w.topology.Keyspaces[1:] {
			must(t, second(w.admin().DeleteKeyspace(w.context(), &kvpb.DeleteKeyspaceRequest{Name: k.Name})))
		}
		time.Sleep(time.Second)
		if missing := s.missing(); len(missing) != 0 {
			t.Errorf("missing: %v", missing)
		}
		time.Sleep(10 * time.Second)
		if s.compact(); s.groups() != 0 {
			t.Errorf("the session has %d groups, and a mark: %v", s.groups(), s.marked())
		}
	})
}

func TestWritesOfADeadNodeAreNamedAndKept(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		groups := w.create("ap", 21, 3)
		s := w.sessionAt(w.near)
		s.put("v", groups...)
		time.Sleep(100 * time.Millisecond)
		w.cut(w.far)
		s.node = w.far
		s.put("only here", groups[0])
		s.node = w.near
		w.kill(w.far)

		began := time.Now()
		refused(t, s.tryPut(groups[1], "w"), store.SessionUnreachable, w.far+" may have them but does not respond")
		s.mustWait(groups[0], store.Causal)
		missing := s.missing()
		if took := time.Since(began); took > 2*s.wait+550*time.Millisecond {
			t.Errorf("two requests and a check took %v of virtual time", took)
		}
		if len(missing) != 1 || missing[0].GetShard() != 0 || missing[0].GetLost() || missing[0].GetHeld() == nil || !slices.Equal(missing[0].GetNodes(), []string{w.far}) {
			t.Errorf("missing: %v", missing)
		}
		if s.compact(); s.seen.For(groups[0], store.Causal) == nil || s.groups() != 2 {
			t.Errorf("the session has %d groups; want the unreachable one and a mark", s.groups())
		}

		w.heal()
		must(t, second(w.Remove(t.Context(), w.far, true, func(string) {})))
		time.Sleep(20 * time.Second)
		s.compact()
		if missing = s.missing(); len(missing) != 1 || !missing[0].GetLost() || len(missing[0].GetNodes()) != 0 {
			t.Errorf("missing after the node was removed: %v", missing)
		}
	})
}

func TestRestoredKeyspaceIsLostToItsSessionsOnly(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		restored, others := w.create("cp", 1, 3)[0], w.create("ap", 24, 3)
		w.kill(w.far)
		time.Sleep(2 * time.Second)
		direct, marked := w.sessionAt(w.near), w.sessionAt(w.near)
		direct.put("v", restored)
		marked.putAll("v", append(others, restored))
		c, err := w.Client(t.Context(), "")
		must(t, err)
		defer c.Close()
		var saved bytes.Buffer
		must(t, c.Keyspace("cp1").Save(w.context(), &saved))
		must(t, second(c.Keyspace("cp1").Restore(w.context(), bytes.NewReader(saved.Bytes()))))
		time.Sleep(200 * time.Millisecond)

		direct.compact()
		if missing := direct.missing(); len(missing) != 1 || !missing[0].GetLost() {
			t.Errorf("missing: %v", missing)
		}
		if _, _, err := direct.tryGet(restored, store.Causal); !errors.Is(err, store.TokenMismatch) {
			t.Errorf("a session that has seen the earlier state: %v", err)
		}
		if missing := marked.missing(); len(missing) != 0 {
			t.Errorf("missing of the floor: %v", missing)
		}
		marked.mustGet(restored, store.Causal, "v")
	})
}

func TestMadeUpEntriesStayWithTheirHolder(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		groups := w.create("ap", 30, 3)
		forger, before := w.sessionAt(w.near), w.topologyAt(w.leader).Revision
		for i, group := range groups {
			id := []uint64{1 << 60, token.ClosedSum, token.ClosedID}[i%3]
			must(t, forger.seen.Read(group, token.EncodeEntry([]token.Component{{ID: id, N: 9}})))
		}
		if forger.compact(); forger.groups() != len(groups) || w.topologyAt(w.leader).Revision != before {
			t.Errorf("%d of %d made-up entries are left, or the catalog has changed", forger.groups(), len(groups))
		}
		forger = w.sessionAt(w.near)
		must(t, forger.seen.Read(contract.CatalogGroup, token.EncodeEntry([]token.Component{{N: 1 << 40}})))
		refused(t, forger.tryPut(groups[0], "v"), store.SessionUnreachable, "of the catalog")
		if deps := w.sessionAt(w.near).mustGet(groups[0], store.Causal, ""); !deps.Empty() {
			t.Error("the group has noted a made-up mark")
		}
	})
}

func TestSessionRequestsAreChecked(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for want, r := range map[store.Code]*kvpb.SessionRequest{
			store.TokenMismatch: {Cluster: w.topology.Cluster, Epoch: w.topology.Epoch + 1},
			store.Invalid:       {Cluster: w.topology.Cluster, Epoch: w.topology.Epoch, Entries: []byte{9}},
		} {
			compacted, err := w.kv("n1").CompactSession(w.context(), r)
			must(t, err)
			checked, err := w.kv("n1").CheckSession(w.context(), r)
			must(t, err)
			if compacted.GetError().GetCode() != string(want) || checked.GetError().GetCode() != string(want) {
				t.Errorf("%v and %v, want %s", compacted, checked, want)
			}
		}
	})
}

func TestSessionRequestsNeedAUserAndNoRights(t *testing.T) {
	c := startSecured(t, "n1")
	must(t, second(c.admin("root").SetUser(t.Context(), &kvpb.SetUserRequest{Name: "alice"})))
	for user, want := range map[string]store.Code{"alice": "", "mallory": store.Unauthenticated} {
		kv := kvpb.NewKVClient(c.dial(user, "n1"))
		compacted, err := kv.CompactSession(t.Context(), &kvpb.SessionRequest{})
		must(t, err)
		checked, err := kv.CheckSession(t.Context(), &kvpb.SessionRequest{})
		must(t, err)
		if compacted.GetError().GetCode() != string(want) || checked.GetError().GetCode() != string(want) {
			t.Errorf("%s: %v and %v, want %q", user, compacted, checked, want)
		}
	}
}
