package client_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// stranding is a cluster in which a client has written a key that only n1 holds.
type stranding struct {
	*localcluster.Memory
	client        *client.Client
	orders, carts *client.Keyspace // cp and ap
	unordered     atomic.Int64

	mu   sync.Mutex
	lost []client.Missing
}

// strand writes the keys "old" and "read" to all nodes, and "stranded" to n1 alone, which stays isolated.
// Then it reads "read" at n1. All calls have the options.
func strand(t *testing.T, m *localcluster.Memory, change func(*client.Config), opts func(*client.Client) []client.Option) *stranding {
	t.Helper()
	s := &stranding{Memory: m}
	cfg, err := m.Outside()
	must(t, err)
	cfg.Near = "n1"
	cfg.Observe.Unordered = func(string) { s.unordered.Add(1) }
	cfg.Observe.Lost = func(lost client.Missing) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.lost = append(s.lost, lost)
	}
	if change != nil {
		change(&cfg)
	}
	s.client, err = client.Open(t.Context(), cfg)
	must(t, err)
	t.Cleanup(func() { _ = s.client.Close() })
	s.orders, s.carts = s.client.Keyspace("ks"), s.client.Keyspace("ap")
	var in []client.Option
	if opts != nil {
		in = opts(s.client)
	}
	for _, key := range []string{"old", "read"} {
		_, err = s.carts.Put(t.Context(), key, value, append(in, client.WithW(store.WAll))...)
		must(t, err)
	}
	_, err = s.orders.Put(t.Context(), "old", value, in...)
	must(t, err)
	time.Sleep(time.Second) // every node learns that the order is committed
	isolate(t, m, "n1")
	r, err := s.carts.Put(t.Context(), "stranded", value, in...)
	if must(t, err); r.Proof.Node != "n1" || r.Proof.Unordered {
		t.Fatalf("the write has the proof %+v", r.Proof)
	}
	_, err = s.carts.Get(t.Context(), "read", in...)
	must(t, err)
	return s
}

// kill kills n1, and waits until the others have a leader.
func (s *stranding) kill(t *testing.T) {
	t.Helper()
	must(t, s.Kill(t.Context(), "n1"))
	must(t, s.SetFaults(t.Context(), nil))
	time.Sleep(5 * time.Second)
}

// remove removes the killed n1, and waits until its writes are known to be lost.
func (s *stranding) remove(t *testing.T) {
	t.Helper()
	_, err := s.Remove(within(t, time.Minute), "n1", true, func(string) {})
	must(t, err)
	time.Sleep(30 * time.Second)
}

// otherKeys returns calls that do not need the stranded write, by name.
func (s *stranding) otherKeys(t *testing.T) map[string]func() (store.Proof, error) {
	put := func(k *client.Keyspace, key string) func() (store.Proof, error) {
		return func() (store.Proof, error) {
			r, err := k.Put(t.Context(), key, value)
			return r.Proof, err
		}
	}
	get := func(key string) func() (store.Proof, error) {
		return func() (store.Proof, error) {
			item, err := s.carts.Get(t.Context(), key)
			if err == nil && !item.Found {
				err = errors.New("the key is absent")
			}
			return item.Proof, err
		}
	}
	return map[string]func() (store.Proof, error){
		"ap put": put(s.carts, "new"), "cp put": put(s.orders, "new"), "get of a written key": get("old"), "get of a read key": get("read"),
		"batch": func() (store.Proof, error) {
			done, err := s.carts.Batch(t.Context(), putsOf([]string{"a", "b"}, "v"))
			if err != nil {
				return store.Proof{}, err
			}
			return done[0].Proof, errors.Join(done[0].Err, done[1].Err)
		},
		"scan": func() (store.Proof, error) {
			for item, err := range s.carts.Scan(t.Context(), store.Query{Prefix: "o"}) {
				return item.Proof, err
			}
			return store.Proof{}, errors.New("the range is empty")
		},
		"mirror": func() (store.Proof, error) {
			m, err := s.carts.Mirror(t.Context(), client.MirrorConfig{Prefix: "o"})
			if err == nil {
				m.Close()
			}
			return store.Proof{Unordered: true}, err
		},
		"watch": func() (store.Proof, error) {
			w, err := s.carts.Watch(t.Context(), store.WatchQuery{Prefix: "o"})
			if err == nil {
				w.Close()
			}
			return store.Proof{Unordered: true}, err
		},
	}
}

func TestDeadNodeStopsNoCallOnOtherKeys(t *testing.T) {
	linktest.Large(t)
	for name := range (&stranding{}).otherKeys(t) {
		t.Run(name, func(t *testing.T) {
			whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
				s := strand(t, m, nil, nil)
				s.kill(t)

				began := time.Now()
				proof, err := s.otherKeys(t)[name]()

				if must(t, err); !proof.Unordered || s.unordered.Load() == 0 {
					t.Errorf("the proof is %+v, and %d calls were reported", proof, s.unordered.Load())
				}
				if took := time.Since(began); took > time.Second {
					t.Errorf("it took %v of virtual time", took)
				}
			})
		})
	}
}

func TestOnlyTheStrandedKeyWaitsUntilItsNodeIsBack(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		s := strand(t, m, nil, nil)
		s.kill(t)

		_, err := s.carts.Get(t.Context(), "stranded")
		if wantCode(t, err, store.SessionUnreachable); !strings.Contains(err.Error(), "n1 has writes") {
			t.Errorf("the error does not name n1: %v", err)
		}
		_, err = s.carts.Put(t.Context(), "stranded", value)
		wantCode(t, err, store.SessionUnreachable)
		_, err = s.carts.Count(t.Context(), store.Query{Prefix: "str"})
		wantCode(t, err, store.SessionUnreachable)
		if item, err := s.orders.Get(t.Context(), "old"); err != nil || item.Proof.Unordered {
			t.Errorf("a strong read has the proof %+v, %v", item.Proof, err)
		}

		must(t, m.Restart(t.Context(), "n1"))
		time.Sleep(5 * time.Second)
		if item, err := s.carts.Get(t.Context(), "stranded"); err != nil || !item.Found || item.Proof.Unordered {
			t.Errorf("when n1 is back, the item is %+v, %v", item, err)
		}
	})
}

func TestStrandedKeyOutlastsManyOtherKeys(t *testing.T) {
	linktest.Large(t)
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		s := strand(t, m, nil, nil)
		s.kill(t)

		for round := range 6 { // 6 MB of keys
			many := keys(1000)
			for i := range many {
				many[i] = fmt.Sprintf("%d/%0900d", round, i)
			}
			done, err := s.carts.Batch(within(t, time.Minute), putsOf(many, "v"))
			must(t, err)
			must(t, done[len(done)-1].Err)
		}

		_, err := s.carts.Get(t.Context(), "stranded")
		wantCode(t, err, store.SessionUnreachable)
		_, err = s.carts.Get(t.Context(), "old")
		must(t, err)
	})
}

// The client reaches both sides of the partition.
func TestPartitionStopsNoWriteToACPKeyspace(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		s := strand(t, m, nil, nil)
		time.Sleep(5 * time.Second)

		for range 3 {
			if r, err := s.orders.Put(t.Context(), "new", value); err != nil || !r.Proof.Unordered {
				t.Fatalf("the proof is %+v, %v", r.Proof, err)
			}
			if item, err := s.carts.Get(t.Context(), "stranded"); err != nil || !item.Found {
				t.Fatalf("the client's own write is %+v, %v", item, err)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestUnorderedWriteFindsTheReplicaWithItsKey(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		s := strand(t, m, nil, nil)
		time.Sleep(5 * time.Second)
		_, err := s.orders.Put(t.Context(), "new", value)
		must(t, err)
		must(t, m.SetClientFaults(link.Isolate("n1", []string{"n1", link.Client})))
		_, err = s.carts.Get(t.Context(), "old")
		must(t, err)
		r, err := s.carts.Put(t.Context(), "elsewhere", value)
		if must(t, err); r.Proof.Node == "n1" {
			t.Fatal("n1 is reachable")
		}
		must(t, m.SetClientFaults(nil))
		var item client.Item
		for range 30 {
			time.Sleep(time.Second)
			item, err = s.carts.Get(t.Context(), "old")
			must(t, err)
		}
		if item.Proof.Node != "n1" {
			t.Fatalf("the client prefers %s", item.Proof.Node)
		}

		began := time.Now()
		r, err = s.carts.Put(t.Context(), "elsewhere", value)

		if must(t, err); r.Proof.Node == "n1" || !r.Proof.Unordered || time.Since(began) > time.Second {
			t.Errorf("after %v of virtual time the proof is %+v", time.Since(began), r.Proof)
		}
	})
}

func TestOrderIsKeptWhileAnyReplicaHasTheWrite(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		isolate(t, m, "n3")
		cfg, err := m.Outside()
		must(t, err)
		cfg.Near = "n3"
		c, err := client.Open(t.Context(), cfg)
		must(t, err)
		defer c.Close()
		time.Sleep(5 * time.Second)
		other := join(t, m, "n1")
		session := other.NewSession()
		_, err = other.Keyspace("ap").Put(t.Context(), "cause", value, client.In(session))
		must(t, err)
		_, err = other.Keyspace("ks").Put(t.Context(), "effect", value, client.In(session))
		must(t, err)

		_, err = c.Keyspace("ks").Get(within(t, 10*time.Second), "effect")
		must(t, err)
		item, err := c.Keyspace("ap").Get(t.Context(), "cause")

		if err != nil || !item.Found || item.Proof.Unordered {
			t.Errorf("the cause is %+v, %v", item, err)
		}
	})
}

func TestClientAtOneNodeGoesOn(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		admin, err := m.Admin("n1")
		must(t, err)
		_, err = admin.CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: "single", Mode: "ap", Replicas: 1})
		must(t, protocol.FromStatus(err))
		time.Sleep(time.Second)
		topology, err := join(t, m, "").Topology(t.Context())
		must(t, err)
		single, _ := topology.Keyspace("single")
		holder := single.Members(0)[0]
		c := join(t, m, map[bool]string{true: "n2", false: "n1"}[holder == "n1"])
		_, err = c.Keyspace("single").Put(t.Context(), "stranded", value)
		must(t, err)
		must(t, m.Kill(t.Context(), holder))

		began := time.Now()
		r, err := c.Keyspace("ap").Put(t.Context(), "other", value)

		if took := time.Since(began); err != nil || !r.Proof.Unordered || took > time.Second {
			t.Errorf("after %v of virtual time the proof is %+v, %v", took, r.Proof, err)
		}
	})
}

func TestLostWritesAreReportedOnceForTheirKey(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		s := strand(t, m, nil, nil)
		s.kill(t)
		_, err := s.orders.Put(t.Context(), "new", value)
		must(t, err)
		s.remove(t)

		for name, call := range s.otherKeys(t) {
			if proof, err := call(); err != nil || proof.Unordered && name != "watch" && name != "mirror" {
				t.Errorf("%s has the proof %+v, %v", name, proof, err)
			}
		}
		_, err = s.carts.Get(t.Context(), "stranded")
		wantCode(t, err, store.WritesLost)
		if item, err := s.carts.Get(t.Context(), "stranded"); err != nil || item.Found || item.Proof.Unordered {
			t.Errorf("the second read returns %+v, %v", item, err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.lost) != 1 || s.lost[0].Keyspace != "ap" || !s.lost[0].Lost {
			t.Errorf("the observer was told of %+v", s.lost)
		}
	})
}

// In memory no other replica has heard of the actor of n1, so none answers WritesLost.
func TestLostFirstWriteOfANodeIsReportedOnce(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		admin, err := m.Admin("n1")
		must(t, err)
		_, err = admin.CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Durability: "memory"})
		must(t, protocol.FromStatus(err))
		cfg, err := m.Outside()
		must(t, err)
		cfg.Near = "n1"
		c, err := client.Open(t.Context(), cfg)
		must(t, err)
		defer c.Close()
		time.Sleep(time.Second)
		isolate(t, m, "n1")
		carts := c.Keyspace("carts")
		_, err = carts.Put(t.Context(), "stranded", value)
		must(t, err)
		s := &stranding{Memory: m}
		s.kill(t)
		s.remove(t)

		_, err = carts.Get(t.Context(), "stranded")
		wantCode(t, err, store.WritesLost)
		_, err = carts.Put(t.Context(), "stranded", value)
		must(t, err)
	})
}

func TestIdleClientGoesOnAfterWritesWereLost(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		s := strand(t, m, nil, nil)
		s.kill(t)
		s.remove(t)

		for name, call := range s.otherKeys(t) {
			if _, err := call(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		_, err := s.carts.Put(t.Context(), "stranded", value)
		wantCode(t, err, store.WritesLost)
		_, err = s.carts.Put(t.Context(), "stranded", value)
		must(t, err)
	})
}

// overfill adds more writes that no replica has to the client's own session than fit into a token. Real
// ones would need hundreds of groups.
func overfill(t *testing.T, c *client.Client) {
	t.Helper()
	topology, err := c.Topology(t.Context())
	must(t, err)
	ks, _ := topology.Keyspace("ap")
	for shard := range ks.Groups {
		var actors []token.Component
		for i := range uint64(480 / ks.Groups) {
			actors = append(actors, token.Component{ID: 1<<60 + i, N: 1})
		}
		seen := token.Token{Cluster: topology.Cluster, Epoch: topology.Epoch}
		must(t, seen.Wrote(store.GroupID{Keyspace: ks.ID, Shard: shard}, token.EncodeEntry(actors)))
		must(t, c.OwnSession().Join(seen.String()))
	}
}

func TestSessionThatCannotBeShortenedStopsNoCall(t *testing.T) {
	linktest.Large(t)
	for _, at := range []string{"", "n2"} {
		t.Run("at "+at, func(t *testing.T) {
			whole(t, 8, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
				c := join(t, m, at)
				orders := c.Keyspace("ks")
				must(t, m.Kill(t.Context(), "n1"))
				time.Sleep(5 * time.Second)
				overfill(t, c)

				for range 3 {
					if r, err := orders.Put(t.Context(), "new", value); err != nil || !r.Proof.Unordered {
						t.Fatalf("the proof is %+v, %v", r.Proof, err)
					}
					if item, err := orders.Get(t.Context(), "new"); err != nil || !item.Found {
						t.Fatalf("the item is %+v, %v", item, err)
					}
					time.Sleep(time.Second)
				}

				(&stranding{Memory: m}).remove(t)
				if r, err := orders.Put(t.Context(), "new", value); err != nil || r.Proof.Unordered {
					t.Errorf("after the loss the proof is %+v, %v", r.Proof, err)
				}
			})
		})
	}
}

func TestLossInTheFloorKeepsOtherSpilledWrites(t *testing.T) {
	linktest.Large(t)
	whole(t, 16, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		admin, err := m.Admin("n1")
		must(t, err)
		_, err = admin.CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: "single", Mode: "ap", Groups: 3, Replicas: 1, Durability: "memory"})
		must(t, protocol.FromStatus(err))
		time.Sleep(time.Second)
		c := join(t, m, "")
		topology, err := c.Topology(t.Context())
		must(t, err)
		single, _ := topology.Keyspace("single")
		many := keys(100)
		atN1 := many[slices.IndexFunc(many, func(key string) bool { return single.Members(single.Shard(key))[0] == "n1" })]
		isolate(t, m, "n3")
		must(t, m.SetClientFaults(link.Isolate("n3", []string{"n3", link.Client})))
		time.Sleep(10 * time.Second)
		_, err = c.Keyspace("single").Put(t.Context(), atN1, value)
		must(t, err)
		for _, name := range []string{"ap", "ks"} {
			for _, key := range many {
				_, err = c.Keyspace(name).Put(t.Context(), key, value)
				must(t, err)
			}
		}
		must(t, m.Kill(t.Context(), "n1"))
		must(t, m.Restart(t.Context(), "n1"))
		for range 100 {
			if _, err = c.Keyspace("single").Get(within(t, 200*time.Millisecond), atN1); err == nil || errors.Is(err, store.WritesLost) {
				break
			}
		}
		if !errors.Is(err, store.WritesLost) {
			t.Errorf("the read of the lost write returns %v, want WritesLost", err)
		}
		time.Sleep(2 * time.Second)

		must(t, m.SetClientFaults(link.Isolate(link.Client, []string{"n1", "n2", link.Client})))
		item, err := c.Keyspace("ap").Get(within(t, 20*time.Second), many[0])

		if err == nil && !item.Found {
			t.Errorf("the client misses its own write, with the proof %+v", item.Proof)
		}
		must(t, m.SetClientFaults(nil))
		must(t, m.SetFaults(t.Context(), nil))
		time.Sleep(30 * time.Second)
		if item, err = c.Keyspace("single").Get(t.Context(), atN1); err != nil || item.Proof.Unordered {
			t.Errorf("when the floor has dropped the write, the proof is %+v, %v", item.Proof, err)
		}
	})
}

// A batch that began before the loss was known puts the lost write back into the session.
func TestLossIsNotReportedForOtherKeysAfterABatch(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		s := strand(t, m, nil, nil)
		s.kill(t)
		s.remove(t)

		for _, name := range []string{"get of a read key", "batch", "scan"} {
			if _, err := s.otherKeys(t)[name](); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestStrictOrderWaitsForEveryKey(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		s := strand(t, m, func(cfg *client.Config) { cfg.Resilience.StrictOrder = true }, nil)
		s.kill(t)

		for name, call := range s.otherKeys(t) {
			if _, err := call(); !errors.Is(err, store.SessionUnreachable) {
				t.Errorf("%s: %v, want SessionUnreachable", name, err)
			}
		}
	})
}

func TestNamedSessionIsStrictUntilItGivesUp(t *testing.T) {
	for _, lost := range []bool{false, true} {
		whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
			var session *client.Session
			s := strand(t, m, nil, func(c *client.Client) []client.Option {
				session = c.NewSession()
				return []client.Option{client.In(session)}
			})
			want := store.SessionUnreachable
			if s.kill(t); lost {
				s.remove(t)
				want = store.WritesLost
			}
			_, err := s.orders.Put(t.Context(), "new", value, client.In(session))
			if wantCode(t, err, want); !lost && !strings.Contains(err.Error(), "n1") {
				t.Errorf("the error does not name n1: %v", err)
			}
			wantCode(t, session.Err(), want)

			missing, err := s.client.GiveUp(t.Context(), session)

			if must(t, err); len(missing) != 1 || missing[0].Keyspace != "ap" || missing[0].Lost != lost || !lost && fmt.Sprint(missing[0].Nodes) != "[n1]" {
				t.Errorf("it gave up %+v", missing)
			}
			must(t, session.Err())
			_, err = s.orders.Put(t.Context(), "new", value, client.In(session))
			must(t, err)
			_, err = s.carts.Get(t.Context(), "stranded", client.In(session))
			must(t, err)
		})
	}
}

func TestGiveUpKeepsWhatCanBeReached(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		isolate(t, m, "n3")
		c := join(t, m, "n1")
		session := c.NewSession()
		_, err := c.Keyspace("ap").Put(t.Context(), "kept", value, client.In(session), client.WithW(store.WMajority))
		must(t, err)
		must(t, m.SetFaults(t.Context(), append(link.Isolate("n1", m.Nodes()), link.Isolate("n3", m.Nodes())...)))
		_, err = c.Keyspace("ap").Put(t.Context(), "stranded", value, client.In(session))
		must(t, err)

		missing, err := join(t, m, "n2").GiveUp(t.Context(), session)

		if must(t, err); len(missing) != 1 {
			t.Errorf("it gave up %+v", missing)
		}
		_, err = join(t, m, "n2").Keyspace("ap").Get(t.Context(), "kept", client.In(session))
		must(t, err)
		_, err = join(t, m, "n3").Keyspace("ap").Get(t.Context(), "kept", client.In(session))
		wantCode(t, err, store.SessionUnreachable)
	})
}

func TestEveryPageOfAnUnorderedScanSaysSo(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		s := strand(t, m, nil, nil)
		s.kill(t)
		many := keys(300)
		for i := range many {
			many[i] = fmt.Sprint("many/", i)
		}
		_, err := s.carts.Batch(t.Context(), putsOf(many, "v"))
		must(t, err)

		for item, err := range s.carts.Scan(t.Context(), store.Query{Prefix: "many/"}) {
			if err != nil || !item.Proof.Unordered {
				t.Fatalf("%s has the proof %+v, %v", item.Key, item.Proof, err)
			}
		}
	})
}

func TestNeedsDoNotGrowWithRestarts(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{Nodes: 1})
		ks := c.Create(plainAP)
		for i := range 60 {
			c.RestartAll()
			putText(t, ks, "k", fmt.Sprint(i))
		}
		time.Sleep(time.Minute) // the actors are closed
		group := putText(t, ks, "k", "last").Proof.Group
		time.Sleep(time.Second)

		if need := c.Client().NeedOf(group, "k"); len(need) > 100 {
			t.Errorf("the key needs %d bytes: %s", len(need), token.Dots(need))
		}
		wantText(t, ks, "k", "last")
	})
}
