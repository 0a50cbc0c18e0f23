package spacetime

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func TestMessagesOfCPWrites(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *recorded) {
		l, followers := c.roles()
		f, g := followers[0], followers[1]
		c.expect(c.put(l, "cp/k", "a"), 1, l+">"+f+" a", l+">"+g+" a", f+"<"+l, g+"<"+l)
		c.expect(c.put(f, "cp/k", "b"), 2, f+">"+l+" b", l+">"+f+" b", l+">"+g+" b", f+"<"+l, g+"<"+l, l+"<"+f)
	})
}

func TestRoundTripsOfCPReads(t *testing.T) {
	withCluster(t, 5, func(t *testing.T, c *recorded) {
		leader, followers := c.roles()
		c.put(leader, "cp/k", "a")
		c.setFaults(link.Rule{From: link.Any, To: link.Any, Delay: 9 * time.Millisecond})
		for level, atLeader := range map[store.Level]int{
			store.Strong: 1, store.Quorum: 1, store.Bounded: 1,
			store.Eventual: 0, store.Monotonic: 0, store.ReadYourWrites: 0, store.Causal: 0,
		} {
			for at, want := range map[string]int{leader: atLeader, followers[0]: 2 * atLeader} {
				time.Sleep(130 * time.Millisecond)
				op := c.get(at, "cp/k", level)
				messages := c.messages(op)
				if op.RoundTrips != want || (len(messages) == 0) != (want == 0) || op.End-op.Begin < float64(20*want) {
					t.Errorf("%+v with %+v: want %d round trips of 20 ms", op, messages, want)
				}
				for _, m := range messages {
					if took := m.Arrived - m.Sent; took < 9.99 || took > 10.01 {
						t.Errorf("%+v took %v ms, want 10", m, took)
					}
				}
			}
		}
	})
}

func TestConcurrentStrongReadsShareARound(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *recorded) {
		leader, _ := c.roles()
		var reads sync.WaitGroup
		for range 5 {
			reads.Go(func() {
				if op := c.get(leader, "cp/k", store.Strong); op.RoundTrips != 1 {
					t.Errorf("%+v: want one round trip", op)
				}
			})
		}
		reads.Wait()
	})
}

func TestMessagesOfAPOperations(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *recorded) {
		c.expect(c.put("n1", "ap/k", "a"), 0, "n1>n2 a", "n1>n3 a")
		for _, w := range []store.W{store.WMajority, store.WAll} {
			c.expect(c.put("n2", "ap/other", "b", client.WithW(w)), 1, "n2>n1 b", "n2>n3 b", "n1<n2", "n3<n2")
		}
		for _, level := range []store.Level{store.Eventual, store.Monotonic, store.ReadYourWrites, store.Causal} {
			c.expect(c.get("n3", "ap/k", level), 0)
		}
		c.expect(c.get("n3", "ap/k", store.Bounded), 1, "n3>n1", "n3>n2", "n1<n3", "n2<n3")
		c.expect(c.get("n3", "ap/k", store.Quorum), 1, "n3>n1", "n3>n2", "n1<n3 a", "n2<n3 a")
	})
}

func TestQuorumReadShowsTheLateAnswer(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *recorded) {
		c.setFaults(link.Rule{From: "n1", To: link.Any, Delay: 200 * time.Millisecond})
		put := c.put("n1", "ap/k", "new")
		get := c.get("n3", "ap/k", store.Quorum)
		if get.Values != nil {
			t.Fatalf("the read has returned %q before the write could arrive", get.Values)
		}
		c.expect(get, 1, "n3>n1", "n3>n2", "n1<n3 new", "n2<n3")
		c.expect(put, 0, "n1>n2 new", "n1>n3 new")
	})
}

func TestReadInASessionAsksAnotherReplica(t *testing.T) {
	withCluster(t, 2, func(t *testing.T, c *recorded) {
		c.create(&kvpb.CreateKeyspaceRequest{Name: "apsingle", Mode: "ap", Groups: 1, Replicas: 1})
		session := client.In(new(client.Session))
		c.put("n1", "apsingle/k", "a", session)
		holder, other := "n1", "n2"
		if c.heldSince(holder, "apsingle/k", "a") < 0 {
			holder, other = other, holder
		}
		c.expect(c.get(other, "apsingle/k", store.ReadYourWrites, session), 1, other+">"+holder, holder+"<"+other+" a")
		if values := c.state().node(other).Values; len(values) > 0 {
			t.Errorf("%s has no replica, and shows %v", other, values)
		}
	})
}

func TestWriteTravelsAfterTheHeal(t *testing.T) {
	for _, cutFor := range []time.Duration{0, 10 * time.Second} { // the streams survive the cut, or do not
		withCluster(t, 3, func(t *testing.T, c *recorded) {
			c.setFaults(link.Isolate("n3", c.Nodes())...)
			left, right := c.put("n1", "ap/k", "left"), c.put("n3", "ap/k", "right")
			c.expect(left, 0, "n1>n2 left", "n1>n3 left lost")
			c.expect(right, 0, "n3>n1 right lost", "n3>n2 right lost")
			if since := c.heldSince("n3", "ap/k", "right"); since < right.Begin || since > right.End {
				t.Errorf("n3 shows its value from %v, want a time within %+v", since, right)
			}
			time.Sleep(cutFor)
			healed := c.rec.Now()
			c.setFaults()
			time.Sleep(5 * time.Second)
			for node, op := range map[string]Op{"n1": right, "n2": right, "n3": left} {
				messages := c.messages(op)
				since := c.heldSince(node, "ap/k", "left", "right")
				if !slices.ContainsFunc(messages, func(m Message) bool {
					return m.To == node && !m.Lost && m.Sent >= healed && m.Arrived-m.Sent < 1.01 && m.Arrived == since
				}) {
					t.Errorf("healed at %v, %s has both values from %v, and none of %+v has brought them", healed, node, since, messages)
				}
			}
		})
	}
}

func TestWriteIsRelayedAroundACut(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *recorded) {
		c.setFaults(link.Rule{From: "n1", To: "n3", Action: link.Hole})
		c.expect(c.put("n1", "ap/k", "a"), 0, "n1>n2 a", "n1>n3 a lost", "n2>n3 a")
	})
}

func TestHealDoesNotExtendARead(t *testing.T) {
	withCluster(t, 3, func(_ *testing.T, c *recorded) {
		c.get("n1", "ap/k", store.Quorum) // opens the connections
		time.Sleep(time.Second)
		c.setFaults(link.Isolate("n3", c.Nodes())...)
		op := c.get("n1", "ap/k", store.Quorum)
		time.Sleep(100 * time.Millisecond)
		c.setFaults()
		c.expect(op, 1, "n1>n2", "n2<n1", "n1>n3 lost")
	})
}

func TestCutOffLeaderLosesItsMessages(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *recorded) {
		l, f := c.roles()
		c.setFaults(link.Isolate(l, c.Nodes())...)
		op := c.put(l, "cp/k", "a")
		if op.Outcome == store.OK {
			t.Fatal("the minority has acknowledged a write")
		}
		c.expect(op, 0, l+">"+f[0]+" a lost", l+">"+f[1]+" a lost")
		if next, _ := c.roles(); next == l {
			t.Errorf("%s is still shown as the leader", l)
		}
	})
}

func TestDeadNodeCatchesUpAfterItsRestart(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *recorded) {
		l, followers := c.roles()
		dead, alive := followers[0], followers[1]
		c.put(l, "cp/k", "old")
		c.put(l, "ap/k", "kept", client.WithW(store.WAll))
		time.Sleep(time.Second)
		c.must(c.Kill(t.Context(), dead))
		c.expect(c.get(l, "ap/k", store.Quorum), 1, l+">"+alive, alive+"<"+l+" kept", l+">"+dead+" lost")
		op := c.put(l, "cp/k", "new")
		if !c.state().node(dead).Down || c.heldSince(dead, "cp/k", "old") < 0 {
			t.Errorf("the dead node is %+v, want it down with its last values", c.state().node(dead))
		}

		restarted := c.rec.Now()
		c.must(c.Restart(t.Context(), dead))
		time.Sleep(time.Second)
		if !slices.ContainsFunc(c.messages(op), func(m Message) bool { return m.To == dead && !m.Lost && m.Sent >= restarted }) {
			t.Errorf("none of %+v has brought the write after the restart at %v", c.messages(op), restarted)
		}
		if c.state().node(dead).Down || c.heldSince(dead, "cp/k", "new") < 0 {
			t.Errorf("the restarted node is %+v, want it up with the new value", c.state().node(dead))
		}
		if since := c.heldSince(dead, "ap/k", "kept"); since < 0 || since > op.Begin {
			t.Errorf("the restart has interrupted a value, which is shown from %v", since)
		}
	})
}

func TestConcurrentOperationsKeepTheirOwnMessages(t *testing.T) {
	linktest.Large(t)
	withCluster(t, 3, func(t *testing.T, c *recorded) {
		c.create(&kvpb.CreateKeyspaceRequest{Name: "cp3", Mode: "cp", Groups: 3, Replicas: 3})
		c.create(&kvpb.CreateKeyspaceRequest{Name: "ap3", Mode: "ap", Groups: 3, Replicas: 3})
		var all sync.WaitGroup
		for i := range 6 {
			at, value := c.Nodes()[i%3], fmt.Sprint("v", i)
			all.Go(func() { c.put(at, "cp3/"+value, value) })
			all.Go(func() { c.put(at, "ap3/"+value, value, client.WithW(store.WAll)) })
			all.Go(func() { c.get(at, "cp3/"+value, store.Eventual) })
		}
		all.Wait()
		time.Sleep(time.Second)
		for _, op := range c.rec.Run().Ops {
			messages := c.messages(op)
			want := map[string][]int{"get": {0}, "put": {1, 2}}[op.Do]
			if !slices.Contains(want, op.RoundTrips) || len(messages) != []int{0, 4, 6}[op.RoundTrips] {
				t.Errorf("%+v has the messages %+v", op, messages)
			}
			for _, m := range messages {
				if held := c.heldSince(m.To, op.Key, op.Value); !m.Reply && (held < 0 || op.Key[:2] == "ap" && (m.From != op.Node || held != m.Arrived)) {
					t.Errorf("%+v does not belong to %+v: the receiver has the value from %v", m, op, held)
				}
			}
		}
	})
}
