package client_test

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

var value = []byte("v")

func TestWriteFollowsTheHintAtOnce(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.led("n3")
		ks, began := w.keyspace(), time.Now()
		result, err := ks.Put(t.Context(), "k", value)
		must(t, err)
		if result.Proof.Node != "n3" || time.Since(began) > 0 {
			t.Errorf("written at %s after %v", result.Proof.Node, time.Since(began))
		}
		_, err = ks.Put(t.Context(), "k", value)
		must(t, err)
		if got := w.puts(); got != "n3:1 n3:2" {
			t.Errorf("puts went to %s; the leader is known once the session is open", got)
		}
	})
}

func TestFirstWriteGoesToTheLeaderThatTheTopologyNames(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.change(func(t *shard.Topology) { t.Leaders = map[store.GroupID]string{group: "n3"} })
		for range 5 { // whatever node the clients begin with
			_, err := w.keyspace().Put(t.Context(), "k", value)
			must(t, err)
		}
		for _, c := range w.writes() {
			if c.node != "n3" {
				t.Errorf("%s was asked", c.node)
			}
		}
	})
}

func TestLeaderIsSoughtUntilThereIsOne(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		elected := time.Now().Add(1200 * time.Millisecond)
		w.each(func(n *node) {
			n.write = func(_ context.Context, c store.Command) (store.Result, error) {
				if n.name != "n2" || time.Now().Before(elected) {
					return store.Result{}, store.NotLeader
				}
				return store.Result{Revision: 9}, nil
			}
		})
		ks := w.keyspace()
		_, err := ks.Put(t.Context(), "k", value, client.WithTimeout(time.Second))
		wantCode(t, err, store.Unavailable) // and not NotLeader, with which a caller can do nothing
		_, err = ks.Put(t.Context(), "k", value)
		must(t, err)
	})
}

// Who has opened a session for the write leads, and the write need not look again.
func TestLeaderThatWasFoundIsRemembered(t *testing.T) {
	for range 20 { // the client begins anywhere
		world(t, store.CP, func(t *testing.T, w *cluster) {
			w.each(func(n *node) {
				n.write = func(context.Context, store.Command) (store.Result, error) {
					if n.name != "n2" {
						return store.Result{}, store.NotLeader
					}
					return store.Result{Revision: 9}, nil
				}
			})
			_, err := w.keyspace().Put(t.Context(), "k", value)
			must(t, err)
			if got := w.puts(); got != "n2:1" {
				t.Errorf("the put went to %s", got)
			}
		})
	}
}

func TestUnknownThenUnavailableIsUnknown(t *testing.T) {
	for _, mode := range []store.Mode{store.CP, store.AP} {
		world(t, mode, func(t *testing.T, w *cluster) {
			attempts := 0
			w.each(func(n *node) {
				n.write = func(_ context.Context, c store.Command) (store.Result, error) {
					if c.Op == store.OpenSession {
						return store.Result{Revision: 100}, nil
					}
					if attempts++; attempts == 1 {
						n.cut() // it arrived, and nobody heard how it went
					}
					return store.Result{}, store.Unavailable
				}
			})
			_, err := w.keyspace().Put(t.Context(), "k", value)
			wantCode(t, err, store.Unknown)
			if errors.Is(err, store.Unavailable) || store.OutcomeOf(err) != store.Unclear {
				t.Errorf("it can be mistaken for a failure: %v", err)
			}
			if !strings.Contains(store.AsError(err).Detail(), "Unavailable put at n") {
				t.Errorf("it does not say what came last: %v", err)
			}
		})
	}
}

// A node may say itself that it does not know the outcome. Later refusals do not make it certain.
func TestUnknownAnswerThenUnavailableIsUnknown(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		attempts := 0
		w.each(func(n *node) {
			n.write = func(_ context.Context, c store.Command) (store.Result, error) {
				if c.Op == store.OpenSession {
					return store.Result{Revision: 100}, nil
				}
				if attempts++; attempts == 1 {
					return store.Result{}, store.Unknown
				}
				return store.Result{}, store.Unavailable
			}
		})
		_, err := w.keyspace().Put(t.Context(), "k", value)
		if attempts < 2 || store.OutcomeOf(err) != store.Unclear {
			t.Errorf("after %d attempts: %v", attempts, err)
		}
	})
}

func TestNextNodeIsAskedAtOnceIfOneIsUnreachable(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		ks := w.keyspace()
		_, err := ks.Get(t.Context(), "k")
		must(t, err)
		w.nodes["n1"].unreachable(refused)
		w.nodes["n2"].unreachable(refused)
		began := time.Now()
		item, err := ks.Get(t.Context(), "k")
		must(t, err)
		if took := time.Since(began); took > 0 || item.Proof.Node != "n3" {
			t.Errorf("%s answered after %v", item.Proof.Node, took)
		}
	})
}

// A client with Config.At makes one attempt, so nothing would hide the error of an earlier dial.
func TestNodeCanBeCalledAsSoonAsItIsBack(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		ks := w.open(func(cfg *client.Config) { cfg.At = "n2" }).Keyspace("ks")
		_, err := ks.Get(t.Context(), "k")
		must(t, err)
		w.nodes["n2"].unreachable(refused)
		_, err = ks.Get(t.Context(), "k")
		wantCode(t, err, store.Unavailable)
		w.nodes["n2"].unreachable(nil)
		_, err = ks.Put(t.Context(), "k", value)
		must(t, err)
	})
}

func TestUnreachableNodesAreTriedAgainAfterAWait(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		const backoff = 200 * time.Millisecond
		var attempts []time.Time
		ks := w.open(func(cfg *client.Config) {
			cfg.Resilience.Backoff.Least = backoff
			cfg.Observe.Attempt = func(client.AttemptEvent) { attempts = append(attempts, time.Now()) }
		}).Keyspace("ks")
		_, err := ks.Get(t.Context(), "k")
		must(t, err)
		w.each(func(n *node) { n.unreachable(refused) })
		attempts = nil
		_, err = ks.Get(t.Context(), "k")
		wantCode(t, err, store.Unavailable)
		if len(attempts) < 4 || attempts[2].Sub(attempts[0]) >= backoff || attempts[3].Sub(attempts[2]) < backoff {
			t.Errorf("the attempts were made at %v", attempts)
		}
	})
}

// An overloaded node names the same time to all clients, and they must not come back together.
func TestClientsOfAnOverloadedNodeComeBackApart(t *testing.T) {
	linktest.Large(t)
	world(t, store.CP, func(t *testing.T, w *cluster) {
		const after = 100 * time.Millisecond
		waits := map[time.Duration]bool{}
		for range 20 {
			var first time.Time
			w.each(func(n *node) {
				n.read = func(context.Context, store.Query) (store.Page, error) {
					if first.IsZero() {
						first = time.Now()
						return store.Page{}, &store.Error{Code: store.Overloaded, RetryAfter: after}
					}
					wait := time.Since(first)
					if waits[wait] = true; wait < after || wait > 2*after {
						t.Errorf("it came back after %v", wait)
					}
					return store.Page{}, nil
				}
			})
			_, err := w.keyspace().Get(t.Context(), "k")
			must(t, err)
		}
		if len(waits) < 10 {
			t.Errorf("20 clients waited %v", waits)
		}
	})
}

func TestLeaderThatAFollowerNamesIsAskedNext(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.led("n3")
		for range 10 { // whatever node the clients begin with
			before := len(w.writes())
			_, err := w.keyspace().Put(t.Context(), "k", value)
			must(t, err)
			asked := map[string]bool{}
			for _, c := range w.writes()[before:] {
				asked[c.node] = true
			}
			if len(asked) > 2 || !asked["n3"] {
				t.Errorf("it asked %v", asked)
			}
		}
	})
}

// The client still has the members of before, and all of them name a leader that it does not know.
func TestWriteFindsALeaderThatHasJoinedTheGroup(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.place("n1", "n2")
		ks := w.keyspace()
		for range 2 { // the second one is late enough for the first survey, which also fetches the topology
			_, err := ks.Put(t.Context(), "k", value)
			must(t, err)
			time.Sleep(5 * time.Second)
		}
		w.place("n2", "n3")
		w.led("n3")
		result, err := ks.Put(t.Context(), "k", value)
		if must(t, err); result.Proof.Node != "n3" {
			t.Errorf("written at %s", result.Proof.Node)
		}
	})
}

func TestWriteFollowsARedirectToANewMemberAtOnce(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.place("n1", "n2")
		ks := w.keyspace()
		_, err := ks.Put(t.Context(), "k", value)
		must(t, err)
		w.place("n2", "n3")
		w.led("n3")
		began := time.Now()
		result, err := ks.Put(t.Context(), "k", value)
		if must(t, err); result.Proof.Node != "n3" || time.Since(began) >= 10*time.Millisecond {
			t.Errorf("written at %s after %v", result.Proof.Node, time.Since(began))
		}
	})
}

func TestAPWriteLeavesAnUnavailableReplicaAtOnce(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		w.nodes["n1"].write = func(context.Context, store.Command) (store.Result, error) { return store.Result{}, store.Unavailable }
		ks, began := w.open(func(cfg *client.Config) { cfg.Near = "n1" }).Keyspace("ks"), time.Now()
		_, err := ks.Put(t.Context(), "k", value)
		if must(t, err); len(w.writes()) != 2 || time.Since(began) >= 10*time.Millisecond {
			t.Errorf("the write went to %s, and took %v", w.puts(), time.Since(began))
		}
	})
}

func TestWriteLeavesALeaderThatKnowsNoOther(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.led("n1")
		ks := w.keyspace()
		_, err := ks.Put(t.Context(), "k", value)
		must(t, err)
		w.led("")
		w.nodes["n2"].write = nil
		result, err := ks.Put(t.Context(), "k", value)
		if must(t, err); result.Proof.Node != "n2" {
			t.Errorf("written at %s", result.Proof.Node)
		}
	})
}

// A long search looks less often. The next one begins anew.
func TestSearchAfterALongOneFindsTheLeaderSoon(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		ks := w.keyspace()
		for _, election := range []time.Duration{5 * time.Second, 300 * time.Millisecond} {
			elected := time.Now().Add(election)
			w.each(func(n *node) {
				n.write = func(context.Context, store.Command) (store.Result, error) {
					if n.name != "n2" || time.Now().Before(elected) {
						return store.Result{}, store.NotLeader
					}
					return store.Result{Revision: 9}, nil
				}
			})
			_, err := ks.Put(t.Context(), "k", value, client.WithTimeout(time.Minute))
			must(t, err)
			if late := time.Since(elected); election < time.Second && late > 500*time.Millisecond {
				t.Errorf("the leader was found %v after its election", late)
			}
		}
	})
}

// During an election each node may still name another one.
func TestNodesThatNameEachOtherAsLeaderAreAskedInTurns(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		elected := time.Now().Add(time.Second)
		for name, leader := range map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"} {
			w.nodes[name].write = func(context.Context, store.Command) (store.Result, error) {
				if time.Now().Before(elected) && len(w.writes()) < 1000 {
					return store.Result{}, &store.Error{Code: store.NotLeader, Leader: leader}
				}
				return store.Result{Revision: 9}, nil
			}
		}
		_, err := w.keyspace().Put(t.Context(), "k", value)
		must(t, err)
		if n := len(w.writes()); n > 100 {
			t.Errorf("they were asked %d times within a second", n)
		}
	})
}

func TestCallFindsItsGroupAfterAllMembersHaveLeft(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		w.place("n1")
		ks := w.keyspace()
		_, err := ks.Put(t.Context(), "k", value)
		must(t, err)
		time.Sleep(5 * time.Second)
		w.place("n2")
		w.nodes["n1"].unreachable(refused)
		result, err := ks.Put(t.Context(), "k", value)
		if must(t, err); result.Proof.Node != "n2" {
			t.Errorf("written at %s", result.Proof.Node)
		}
	})
}

func TestLostAnswerIsFetchedByTheSameNumber(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.write = func(_ context.Context, c store.Command) (store.Result, error) {
				if c.Op == store.OpenSession {
					return store.Result{Revision: 100}, nil
				}
				if !c.Request.Retry {
					n.cut()
				}
				return store.Result{Revision: 5}, nil
			}
		})
		result, err := w.keyspace().Put(t.Context(), "k", value)
		must(t, err)
		last := w.writes()[len(w.writes())-1]
		if result.Revision != 5 || !strings.HasSuffix(w.puts(), ":1r") || last.Request.Session != 100 {
			t.Errorf("result %+v after %s in session %d", result, w.puts(), last.Request.Session)
		}
	})
}

func TestConflictIsTheAnswerToItsNumber(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.write = func(_ context.Context, c store.Command) (store.Result, error) {
				if c.Op == store.OpenSession {
					return store.Result{Revision: 100}, nil
				}
				if !c.Request.Retry {
					n.cut()
				}
				return store.Result{Revision: 8, Found: true, Value: []byte("seen")}, store.Conflict
			}
		})
		result, err := w.keyspace().CompareAndSwap(t.Context(), "k", []byte("a"), []byte("b"))
		wantCode(t, err, store.Conflict)
		if string(result.Value) != "seen" || result.Revision != 8 || !result.Found {
			t.Errorf("result is %+v", result)
		}
	})
}

func TestAPWriteIsRepeatedOnlyWhereItMayBe(t *testing.T) {
	for name, first := range map[string]func(n *node) error{
		"lost answer":     func(n *node) error { n.cut(); return nil },
		"unknown outcome": func(*node) error { return store.Unknown },
	} {
		world(t, store.AP, func(t *testing.T, w *cluster) {
			w.each(func(n *node) {
				n.write = func(_ context.Context, c store.Command) (store.Result, error) {
					if !c.Request.Retry {
						return store.Result{}, first(n)
					}
					return store.Result{Acked: 1, Wanted: 1}, nil
				}
			})
			began := time.Now()
			_, err := w.keyspace().Put(t.Context(), "k", value)
			must(t, err)
			node := w.writes()[0].node
			if got := w.puts(); got != node+":1 "+node+":1r" {
				t.Errorf("%s: puts went to %s", name, got)
			}
			if time.Since(began) == 0 {
				t.Errorf("%s: the node was asked again without a wait", name)
			}
		})
	}
}

func TestAPWriteThatItsNodeDoesNotFindIsUnknown(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.write = func(_ context.Context, c store.Command) (store.Result, error) {
				if c.Request.Retry {
					return store.Result{}, store.Unknown
				}
				n.cut()
				return store.Result{}, nil
			}
		})
		_, err := w.keyspace().Put(t.Context(), "k", value)
		wantCode(t, err, store.Unknown)
		if len(w.writes()) != 2 {
			t.Errorf("puts went to %s", w.puts())
		}
	})
}

func TestAPWriteGoesElsewhereWhileNothingWasDone(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		w.nodes["n1"].unreachable(refused)
		w.nodes["n2"].write = func(context.Context, store.Command) (store.Result, error) {
			return store.Result{}, store.SessionUnreachable
		}
		for range 5 { // whatever node the clients begin with
			result, err := w.keyspace().Put(t.Context(), "k", value)
			must(t, err)
			if result.Proof.Node != "n3" {
				t.Errorf("written at %s", result.Proof.Node)
			}
		}
	})
}

// A node that gives its groups away and ends is left alone before it ends: a write that
// is under way to it then would be Unknown.
func TestNodeThatHasGivenItsGroupsAwayIsLeftAlone(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		k := w.keyspace()
		result, err := k.Put(t.Context(), "k", value)
		must(t, err)
		left := result.Proof.Node
		w.nodes[left].write = func(context.Context, store.Command) (store.Result, error) {
			return store.Result{}, store.Unavailable
		}
		w.change(func(t *shard.Topology) {
			k := t.Keyspaces[0]
			k.Placement = [][]string{slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(n string) bool { return n == left })}
			t.Keyspaces = []shard.Keyspace{k}
		})
		time.Sleep(2 * time.Second)
		for range 5 {
			_, err := k.Put(t.Context(), "k", value)
			must(t, err)
			time.Sleep(100 * time.Millisecond)
		}
		came := 0
		for _, c := range w.writes() {
			if c.node == left {
				came++
			}
		}
		if came != 2 { // one before, and the one that was refused
			t.Errorf("%d writes came to %s, want 2: %s", came, left, w.puts())
		}
	})
}

func TestNotReplicatedIsNotRepeated(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.write = func(context.Context, store.Command) (store.Result, error) {
				return store.Result{Acked: 1, Wanted: 2}, store.NotReplicated
			}
		})
		ks := w.keyspace()
		result, err := ks.Put(t.Context(), "k", value, client.WithW(store.WMajority))
		wantCode(t, err, store.NotReplicated)
		if len(w.writes()) != 1 || result.Acked != 1 || result.Wanted != 2 || w.writes()[0].W != store.WMajority {
			t.Errorf("%+v after %s", result, w.puts())
		}
		_, result, err = ks.Increment(t.Context(), "k", 1)
		if wantCode(t, err, store.NotReplicated); result.Acked != 1 {
			t.Errorf("an increment returned %+v", result)
		}
	})
}

func TestNothingSentIsAFailureAtTheDeadline(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		ks := w.keyspace()
		_, err := ks.Put(t.Context(), "k", value)
		must(t, err)
		w.each(func(n *node) { n.unreachable(hole) })
		began := time.Now()
		_, err = ks.Put(t.Context(), "k", value)
		wantCode(t, err, store.Unavailable)
		if took := time.Since(began); took > 2*time.Second || took < 1500*time.Millisecond {
			t.Errorf("it took %v, the deadline is 2 s", took)
		}
	})
}

func TestWriteToASilentNodeIsUnknownAtTheDeadline(t *testing.T) {
	for _, mode := range []store.Mode{store.CP, store.AP} {
		world(t, mode, func(t *testing.T, w *cluster) {
			w.each(func(n *node) {
				n.write = func(ctx context.Context, c store.Command) (store.Result, error) {
					if c.Op == store.OpenSession {
						return store.Result{Revision: 100}, nil
					}
					time.Sleep(10 * time.Second)
					return store.Result{}, nil
				}
			})
			began := time.Now()
			_, err := w.keyspace().Put(t.Context(), "k", value, client.WithTimeout(time.Second))
			wantCode(t, err, store.Unknown)
			if took := time.Since(began); took > time.Second {
				t.Errorf("%s: it took %v, the deadline is 1 s", mode, took)
			}
		})
	}
}

func TestReadGoesRoundASilentNode(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		ks := w.keyspace()
		item, err := ks.Get(t.Context(), "k")
		must(t, err)
		silent := item.Proof.Node
		w.nodes[silent].read = func(ctx context.Context, _ store.Query) (store.Page, error) {
			time.Sleep(time.Minute)
			return store.Page{}, nil
		}
		item, err = ks.Get(t.Context(), "k")
		must(t, err)
		began := time.Now()
		_, err = ks.Get(t.Context(), "k")
		must(t, err)
		if item.Proof.Node == silent || time.Since(began) > 0 {
			t.Errorf("served by %s, the next read after %v", item.Proof.Node, time.Since(began))
		}
	})
}

func TestReadWithoutAnAnswerFails(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.read = func(context.Context, store.Query) (store.Page, error) { panic("a bug") }
		})
		_, err := w.keyspace().Get(t.Context(), "k")
		wantCode(t, err, store.Unavailable)
		if e := store.AsError(err); e.Op != "get" || e.Keyspace != "ks" || e.Group != group || e.Node == "" {
			t.Errorf("the error does not say where: %+v", e)
		}
	})
}

func TestExpiredSessionEndsItsCallAndTheNextOpensAnother(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		var session uint64 = 100
		w.each(func(n *node) {
			n.write = func(_ context.Context, c store.Command) (store.Result, error) {
				switch {
				case c.Op == store.OpenSession:
					session++
					return store.Result{Revision: session}, nil
				case c.Request.Session == 101:
					return store.Result{}, store.SessionExpired
				}
				return store.Result{Revision: 300}, nil
			}
		})
		ks := w.keyspace()
		_, err := ks.Put(t.Context(), "k", value)
		wantCode(t, err, store.SessionExpired)
		_, err = ks.Put(t.Context(), "k", value)
		must(t, err)
		if last := w.writes()[len(w.writes())-1].Request; last.Session != 102 || last.Number != 1 {
			t.Errorf("the second put was %+v", last)
		}
	})
}

func TestWriteAfterAnIdleHourOpensAnotherSession(t *testing.T) {
	linktest.Large(t)
	world(t, store.CP, func(t *testing.T, w *cluster) {
		var session uint64 = 100
		w.each(func(n *node) {
			n.write = func(_ context.Context, c store.Command) (store.Result, error) {
				if c.Op == store.OpenSession {
					session++
				}
				return store.Result{Revision: session}, nil
			}
		})
		ks := w.keyspace()
		for _, step := range []struct {
			pause time.Duration
			want  uint64
		}{{0, 101}, {20 * time.Minute, 101}, {20 * time.Minute, 101}, {time.Hour, 102}} {
			<-time.After(step.pause)
			_, err := ks.Put(t.Context(), "k", value)
			must(t, err)
			if got := w.writes()[len(w.writes())-1].Request.Session; got != step.want {
				t.Errorf("after %v the put is in session %d, want %d", step.pause, got, step.want)
			}
		}
	})
}

func TestWriteWhoseSessionCannotBeOpenedHasFailed(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.write = func(context.Context, store.Command) (store.Result, error) { return store.Result{}, store.Unknown }
		})
		_, err := w.keyspace().Put(t.Context(), "k", value)
		if store.OutcomeOf(err) != store.Failed || w.puts() != "" {
			t.Errorf("%v after puts at %q", err, w.puts())
		}
	})
}

func TestWritesInProgressHoldTheLowestNumber(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		release := make(chan struct{})
		w.each(func(n *node) {
			n.write = func(_ context.Context, c store.Command) (store.Result, error) {
				if c.Key == "slow" {
					<-release
				}
				return store.Result{Revision: 100}, nil
			}
		})
		ks, done := w.keyspace(), make(chan error)
		go func() {
			_, err := ks.Put(t.Context(), "slow", value)
			done <- err
		}()
		time.Sleep(time.Millisecond)
		_, err := ks.Put(t.Context(), "fast", value)
		must(t, err)
		close(release)
		must(t, <-done)
		_, err = ks.Put(t.Context(), "last", value)
		must(t, err)
		calls := w.writes()
		fast, last := calls[len(calls)-2].Request, calls[len(calls)-1].Request
		if fast.Number != 2 || fast.Lowest != 1 || last.Number != 3 || last.Lowest != 3 {
			t.Errorf("requests are %+v and %+v", fast, last)
		}
	})
}

func TestOverloadedNodeIsLeftAlone(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		busy, began := time.Now().Add(700*time.Millisecond), time.Now()
		w.each(func(n *node) {
			n.write = func(context.Context, store.Command) (store.Result, error) {
				if time.Now().Before(busy) {
					return store.Result{}, &store.Error{Code: store.Overloaded, RetryAfter: time.Until(busy)}
				}
				return store.Result{}, nil
			}
		})
		ks := w.keyspace()
		_, err := ks.Put(t.Context(), "k", value)
		must(t, err)
		if len(w.writes()) != 2 || time.Since(began) < 700*time.Millisecond {
			t.Errorf("%s in %v", w.puts(), time.Since(began))
		}
		busy, began = time.Now().Add(time.Hour), time.Now()
		_, err = ks.Put(t.Context(), "k", value)
		wantCode(t, err, store.Overloaded)
		if time.Since(began) > 0 {
			t.Errorf("it waited %v for what could not come in time", time.Since(began))
		}
	})
}

// Who is not the leader would say so, however much it has to do.
func TestOverloadedLeaderIsAskedAgainAndNobodyElse(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.led("n2")
		ks := w.keyspace()
		_, err := ks.Put(t.Context(), "k", value)
		must(t, err)
		before, busy := len(w.writes()), 2
		w.nodes["n2"].write = func(context.Context, store.Command) (store.Result, error) {
			if busy--; busy >= 0 {
				return store.Result{}, &store.Error{Code: store.Overloaded, RetryAfter: 50 * time.Millisecond}
			}
			return store.Result{Revision: 4}, nil
		}
		_, err = ks.Put(t.Context(), "k", value)
		must(t, err)
		for _, c := range w.writes()[before:] {
			if c.node != "n2" {
				t.Errorf("%s was asked, too: %s", c.node, w.puts())
			}
		}
	})
}

// A leader that answers others, and not in time, has too much to do: it still leads, and its
// circuit stays closed.
func TestSlowLeaderIsAskedAgainAndNobodyElse(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.led("n2")
		var over atomic.Bool // the nodes may end
		ks := w.open(func(c *client.Config) {
			c.Observe.Breaker = func(e client.BreakerEvent) {
				if !over.Load() {
					t.Errorf("the circuit of %s is %s", e.Node, e.To)
				}
			}
		}).Keyspace("ks")
		_, err := ks.Put(t.Context(), "k", value)
		must(t, err)
		before := len(w.writes())
		late := make(map[string]bool) // by key, of those whose first attempt was not answered in time
		var mu sync.Mutex
		w.nodes["n2"].write = func(ctx context.Context, c store.Command) (store.Result, error) {
			mu.Lock()
			first := c.Key != "k" && !late[c.Key]
			late[c.Key] = true
			mu.Unlock()
			if first {
				time.Sleep(time.Second) // longer than the attempt
			}
			return store.Result{Revision: 4}, nil
		}
		var slow sync.WaitGroup
		for i := range 8 { // each needs a retry, of which a new client has ten
			slow.Go(func() {
				if _, err := ks.Put(t.Context(), strconv.Itoa(i), value); err != nil {
					t.Error(err)
				}
			})
		}
		for range 20 {
			time.Sleep(100 * time.Millisecond)
			_, err := ks.Put(t.Context(), "k", value)
			must(t, err)
		}
		slow.Wait()
		over.Store(true)
		for _, c := range w.writes()[before:] {
			if c.node != "n2" {
				t.Errorf("%s was asked, too", c.node)
			}
		}
	})
}

func TestAttemptsAreLimited(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.write = func(context.Context, store.Command) (store.Result, error) { return store.Result{}, store.Unavailable }
		})
		_, err := w.open(func(c *client.Config) { c.Attempts = 3 }).Keyspace("ks").Put(t.Context(), "k", value)
		wantCode(t, err, store.Unavailable)
		if len(w.writes()) != 3 {
			t.Errorf("puts went to %s", w.puts())
		}
	})
}

func TestNodesThatComeBackAreFound(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		ks := w.keyspace()
		_, err := ks.Put(t.Context(), "k", value)
		must(t, err)
		w.each(func(n *node) { n.unreachable(refused) })
		for range 20 {
			_, err := ks.Put(t.Context(), "k", value)
			if store.OutcomeOf(err) == store.OK {
				t.Error("written where nobody is")
			}
			time.Sleep(time.Second)
		}
		w.each(func(n *node) { n.unreachable(nil) })
		began := time.Now()
		_, err = ks.Put(t.Context(), "k", value)
		must(t, err)
		if time.Since(began) > 2*time.Second {
			t.Errorf("found after %v", time.Since(began))
		}
	})
}

func TestKeyspaceThatNobodyKnows(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		c := w.open(nil)
		_, err := c.Keyspace("nope").Get(t.Context(), "k")
		wantCode(t, err, store.NoSuchKeyspace)
		w.each(func(n *node) {
			n.catalog = func(string) error { return &store.Error{Code: store.Unavailable, Msg: "no catalog majority"} }
		})
		_, err = c.Keyspace("nope").Get(t.Context(), "k")
		wantCode(t, err, store.Unavailable)
	})
}

func TestKeyspaceMadeAgainIsFound(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		ks := w.keyspace()
		_, err := ks.Put(t.Context(), "k", value)
		must(t, err)
		w.change(func(top *shard.Topology) {
			again := top.Keyspaces[0]
			again.ID = 12
			top.Revision, top.Keyspaces = 12, []shard.Keyspace{again}
		})
		_, err = ks.Put(t.Context(), "k", value)
		must(t, err)
	})
}

func TestClosedClientSaysSo(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		c := w.open(nil)
		must(t, c.Close())
		_, err := c.Keyspace("ks").Get(t.Context(), "k")
		wantEnded(t, "get", err, store.Canceled, client.ErrClosed)
	})
}

// A cluster whose nodes come and go under new names must not leave a client that tries all
// who ever were there.
func TestNodeThatHasLeftIsNotDialledAnyMore(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		dialled := new(atomic.Int64)
		ks, _ := w.near(func(cfg *client.Config) {
			cfg.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
				conn, err := w.connect(ctx, addr)
				if err != nil {
					dialled.Add(1)
				}
				return conn, err
			}
		})
		_, err := ks.Get(t.Context(), "k")
		must(t, err)
		w.nodes["n1"].unreachable(refused)
		_, err = ks.Get(t.Context(), "k")
		must(t, err)
		w.change(func(top *shard.Topology) {
			k := top.Keyspaces[0]
			k.Placement = [][]string{{"n2", "n3"}}
			top.Revision, top.Nodes, top.Keyspaces = 12, top.Nodes[1:], []shard.Keyspace{k}
		})
		for range 60 {
			time.Sleep(time.Second)
			_, err = ks.Get(t.Context(), "k")
			must(t, err)
		}
		if dialled.Load() == 0 {
			t.Fatal("it was not dialled when it was there")
		}
		dialled.Store(0)
		time.Sleep(time.Minute)
		if n := dialled.Load(); n > 0 {
			t.Errorf("it was dialled %d times within a minute", n)
		}
	})
}

// Nothing that a closed client could do would help: nobody waits for a deadline.
func TestCallsOfAClosedClientEndAtOnce(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.write = func(ctx context.Context, _ store.Command) (store.Result, error) {
				<-ctx.Done()
				return store.Result{}, store.Unknown
			}
		})
		c := w.open(nil)
		ks := c.Keyspace("ks")
		_, err := ks.Get(t.Context(), "k")
		must(t, err)
		under := make(chan error)
		go func() {
			_, err := ks.Put(within(t, time.Hour), "k", value)
			under <- err
		}()
		time.Sleep(time.Millisecond)
		began := time.Now()
		must(t, c.Close())
		wantCode(t, <-under, store.Unknown)
		_, err = ks.Get(within(t, time.Hour), "k")
		wantCode(t, err, store.Canceled)
		if took := time.Since(began); took > time.Second {
			t.Errorf("they ended after %v", took)
		}
	})
}

// Who waits for a leader to be known goes to it as soon as one of them has found it.
func TestLeaderThatWasFoundIsKnownToAllWhoWait(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		began := time.Now()
		w.each(func(n *node) {
			n.write = func(_ context.Context, c store.Command) (store.Result, error) {
				if c.Op == store.OpenSession {
					return store.Result{Revision: 100}, nil
				}
				if n.name != "n2" || time.Since(began) < 300*time.Millisecond {
					return store.Result{}, store.NotLeader
				}
				return store.Result{Revision: 200, Entry: revision(200)}, nil
			}
		})
		ks := w.keyspace()
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				if _, err := ks.Put(t.Context(), "k", value); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if took := time.Since(began); took > time.Second {
			t.Errorf("the last was served after %v", took)
		}
	})
}

// A service that begins under load asks for its keyspace once, and not once a caller, one
// after the other.
func TestFirstCallsOfAClientShareWhatOneHasLearned(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		asked := new(atomic.Int64)
		w.each(func(n *node) { n.named = func() { asked.Add(1); time.Sleep(10 * time.Millisecond) } })
		ks := w.open(func(c *client.Config) { c.Seeds = c.Seeds[:1] }).Keyspace("ks")
		var wg sync.WaitGroup
		for i := range 250 {
			wg.Go(func() {
				if _, err := ks.Get(t.Context(), strconv.Itoa(i)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if asked.Load() != 1 {
			t.Errorf("it was asked for %d times", asked.Load())
		}
	})
}

func TestBadCallsAreRefusedBeforeAnythingIsSent(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		ks := w.keyspace()
		_, level := ks.Put(t.Context(), "k", value, client.At(client.Causal))
		_, conditions := ks.CompareAndSwap(t.Context(), "k", nil, value, client.Create())
		_, blind := ks.Get(t.Context(), "k", client.Blind())
		_, session := ks.Get(t.Context(), "k", client.In(nil))
		_, empty := ks.Put(t.Context(), "", value)
		_, open := ks.Write(t.Context(), store.Command{Op: store.OpenSession})
		for _, err := range []error{level, conditions, blind, session, empty, open} {
			wantCode(t, err, store.Invalid)
		}
		_, large := ks.Put(t.Context(), "k", make([]byte, store.MaxValue+1))
		wantCode(t, large, store.TooLarge)
		if len(w.writes()) > 0 {
			t.Errorf("sent were %s", w.puts())
		}
	})
	if _, err := client.Open(t.Context(), client.Config{}); !errors.Is(err, store.Invalid) {
		t.Errorf("no seeds: %v", err)
	}
}

func TestOptionThatDoesNotApplyIsInvalid(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		c := w.open(nil)
		ks := c.Keyspace("ks")
		all := map[string]client.Option{
			"a negative timeout": client.WithTimeout(-1),
			"no session":         client.In(nil),
			"session":            client.In(c.NewSession()),
			"level":              client.At(client.Eventual),
			"steps":              strongElseEventual,
			"group":              client.InGroup(0),
			"progress":           client.Progress(),
			"since":              client.Since(""),
			"anywhere":           client.FromAnywhere(),
			"w":                  client.WithW(store.WAll),
			"context":            client.WithContext([]byte{}),
			"blind":              client.Blind(),
			"condition":          client.Create(),
			"ttl":                client.WithTTL(time.Minute),
			"keep":               client.KeepTTL(),
			"lease":              client.WithLease(ks.Lease("k", 1)),
			"fence":              client.Fenced(fence),
		}
		for name, call := range map[string]struct {
			do     func(o client.Option) error
			allows []string
		}{
			"get": {func(o client.Option) error { _, err := ks.Get(t.Context(), "k", o); return err }, []string{"session", "level", "steps"}},
			"put": {func(o client.Option) error { _, err := ks.Put(t.Context(), "k", value, o); return err }, []string{"session", "group", "w", "context", "blind", "condition", "ttl", "keep", "lease", "fence"}},
			"watch": {func(o client.Option) error {
				_, err := ks.Watch(t.Context(), store.WatchQuery{Key: "k"}, o)
				return err
			}, []string{"session", "group", "progress", "since"}},
			"save": {func(o client.Option) error { return ks.Save(t.Context(), io.Discard, o) }, nil},
		} {
			for option, o := range all {
				if err := call.do(o); !slices.Contains(call.allows, option) && !errors.Is(err, store.Invalid) {
					t.Errorf("%s with %s: %v", name, option, err)
				}
			}
		}
	})
}

func TestSeedsAreTCPAddressesByDefault(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		listener, err := net.Listen("tcp", address)
		if err != nil {
			t.Logf("not on this machine: %v", err)
			continue
		}
		w := &cluster{t: t}
		w.topology = shard.Topology{
			Cluster: clusterID, Revision: 10, Version: clusterversion.Newest,
			Nodes:     []shard.Node{{Name: "n1", Addr: listener.Addr().String()}},
			Keyspaces: []shard.Keyspace{{ID: 7, Name: "ks", Mode: store.AP, Groups: 1, Placement: [][]string{{"n1"}}}},
		}
		s := rpc.NewServer(rpc.Config{Node: &node{cluster: w, name: "n1"}})
		go func() { _ = s.Serve(listener) }()
		c, err := client.Open(t.Context(), client.Config{Seeds: []string{listener.Addr().String()}})
		must(t, err)
		_, err = c.Keyspace("ks").Put(t.Context(), "k", value)
		must(t, err)
		must(t, c.Close())
		s.Stop()
	}
}

func TestWhyAReplicaRefusesIsWorthMoreThanThatOthersAreSilent(t *testing.T) {
	for _, silent := range []func(n *node){
		func(n *node) { n.unreachable(refused) },
		func(n *node) { n.unreachable(hole) },
		func(n *node) { n.read = func(context.Context, store.Query) (store.Page, error) { panic("a bug") } },
	} {
		world(t, store.CP, func(t *testing.T, w *cluster) {
			ks := w.keyspace()
			_, err := ks.Get(t.Context(), "k")
			must(t, err)
			w.nodes["n1"].read = func(context.Context, store.Query) (store.Page, error) {
				return store.Page{}, &store.Error{Code: store.TooStale, Node: "n1", Msg: "the last proof is old"}
			}
			silent(w.nodes["n2"])
			silent(w.nodes["n3"])
			_, err = ks.Get(t.Context(), "k", client.Bounded(time.Second))
			wantCode(t, err, store.TooStale)
			if e := store.AsError(err); e.Node != "n1" || e.Op != "get" {
				t.Errorf("error is %+v", e)
			}
		})
	}
}

// A seed may be another way to a node, a name or a forwarded port: what answers there is the
// node, and a connection that breaks is made again to where the cluster says it is.
func TestConnectionToSeedIsTheOneToItsNode(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		var dialled []string
		ks := w.open(func(cfg *client.Config) {
			cfg.Seeds, cfg.Dial = []string{"door"}, func(ctx context.Context, name, addr string) (net.Conn, error) {
				dialled = append(dialled, name+"@"+addr)
				return w.connect(ctx, strings.Replace(addr, "door", "n2", 1))
			}
		}).Keyspace("ks")
		for _, want := range []string{"@door", "@door n2@n2"} {
			_, err := ks.Get(t.Context(), "k")
			must(t, err)
			if got := strings.Join(dialled, " "); got != want {
				t.Errorf("dialled %s, want %s", got, want)
			}
			w.nodes["n2"].cut()
			synctest.Wait()
		}
	})
}
