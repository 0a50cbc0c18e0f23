package spacetime

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// otherProcesses hides that a cluster runs in this process, so that the recorder must ask its nodes.
type otherProcesses struct{ Cluster }

func TestValuesAreThoseOfTheReplicas(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *recorded) {
		for _, policy := range []string{"counter", "set", "map"} {
			c.create(&kvpb.CreateKeyspaceRequest{Name: policy, Mode: "ap", Conflict: policy, Groups: 1, Replicas: 3})
		}
		asking := Record(t.Context(), otherProcesses{c.Memory}, nil)
		defer asking.Close()
		for _, keyspace := range []string{"cp", "ap", "counter", "set", "map"} {
			asking.Operation(t.Context(), 0, "Ada", history.Call{Keyspace: keyspace, Key: "k"})
		}
		c.put("n1", "cp/k", "old")
		time.Sleep(time.Second)
		c.setFaults(append(link.Isolate("n3", c.Nodes()), link.Rule{From: "n1", To: "n2", Delay: 5 * time.Millisecond})...)
		time.Sleep(2 * time.Second)
		c.put("n1", "cp/k", "new")
		c.put("n1", "ap/k", "b")
		c.put("n2", "ap/k", "a")
		c.write("n1", "counter/k", store.Command{Op: store.Increment, Delta: 2})
		c.write("n2", "counter/k", store.Command{Op: store.Increment, Delta: 3})
		c.write("n3", "set/k", store.Command{Op: store.Put, Field: "milk"})
		c.write("n3", "map/k", store.Command{Op: store.Put, Field: "size", Value: []byte("L")})
		time.Sleep(time.Second)

		majority := map[string][]string{"cp/k": {"new"}, "ap/k": {"a", "b"}, "counter/k": {"5"}}
		minority := map[string][]string{"cp/k": {"old"}, "set/k": {"milk"}, "map/k": {"size=L"}}
		want := []Node{{ID: "n1", Values: majority}, {ID: "n2", Values: majority}, {ID: "n3", Values: minority}}
		got := c.state()
		if !reflect.DeepEqual(got.Nodes, want) {
			t.Errorf("got %+v, want %+v", got.Nodes, want)
		}
		if slow := got.link("n1", "n2"); len(got.Links) != 5 || !got.link("n3", "n1").Cut || !slow.Slow || slow.DelayMS != 5 {
			t.Errorf("the links are %+v, want four cut and one slow", got.Links)
		}
		states := asking.Run().States
		asked := states[len(states)-1]
		if asked.T = got.T; !reflect.DeepEqual(asked, got) {
			t.Errorf("the nodes answer %+v, and the recording has %+v", asked, got)
		}

		c.must(c.Kill(t.Context(), "n3"))
		asking.Sync(t.Context())
		states = asking.Run().States
		if n := states[len(states)-1].node("n3"); !n.Down || !reflect.DeepEqual(n.Values, minority) {
			t.Errorf("a node that does not answer is %+v, want it down with its last values", n)
		}
	})
}

func TestIdleClusterAddsNothing(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *recorded) {
		if empty, _ := json.Marshal(c.rec.Run()); strings.Contains(string(empty), "null") {
			t.Errorf("an empty recording has a null: %s", empty)
		}
		c.put("n1", "cp/k", "a")
		c.put("n1", "ap/k", "a", client.WithW(store.WAll))
		c.get("n2", "ap/k", store.Bounded)
		time.Sleep(time.Second)
		before, changes := c.rec.Run(), c.changes.Load()
		time.Sleep(10 * time.Second)
		after := c.rec.Run()
		if after.Now = before.Now; !reflect.DeepEqual(after, before) || changes == 0 || c.changes.Load() != changes {
			t.Errorf("after %d changes it was %+v\nafter %d it is %+v", changes, before, c.changes.Load(), after)
		}
	})
}

func TestRecordingIsBounded(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *recorded) {
		for i := range maxKeys + 5 {
			c.put("n1", fmt.Sprint("cp/k", i), strings.Repeat("é", 1000))
		}
		values := c.state().node("n1").Values
		if last := values[fmt.Sprint("cp/k", maxKeys+4)]; len(values) != maxKeys || last[0] != strings.Repeat("é", maxValue/2)+"…" {
			t.Errorf("the node shows %d keys, the last with %q", len(values), last)
		}
		for i := range maxOps {
			c.rec.Operation(t.Context(), int64(1000+i), "Ada", history.Call{})
		}
		if ops := c.rec.Run().Ops; len(ops) != maxOps || ops[0].ID != 1000 {
			t.Errorf("there are %d operations from %d on, want the last %d", len(ops), ops[0].ID, maxOps)
		}
		time.Sleep(time.Millisecond)
		for i := range maxStates + 1 {
			c.rec.update(func() bool { return c.rec.add(State{Links: []Link{{DelayMS: float64(i)}}}) })
		}
		if run := c.rec.Run(); len(run.States) != maxStates || len(run.Ops) != 0 {
			t.Errorf("there are %d states, and %d operations from before them", len(run.States), len(run.Ops))
		}
	})
}

func TestClosedRecordingDoesNotChange(t *testing.T) {
	withCluster(t, 2, func(t *testing.T, c *recorded) {
		other := Record(t.Context(), c.Memory, nil)
		defer other.Close()
		c.expect(c.put("n1", "ap/k", "a"), 0, "n1>n2 a")
		c.setFaults(link.Isolate("n2", c.Nodes())...)
		c.put("n1", "ap/k", "b")
		c.rec.Close()
		before := c.rec.Run()
		c.setFaults()
		time.Sleep(time.Second)
		if after := c.rec.Run(); !reflect.DeepEqual(after, before) {
			t.Errorf("it was %+v\nit is %+v", before, after)
		}
		if run := other.Run(); len(run.States) != 3 || len(run.Messages) != 0 {
			t.Errorf("another recording has %+v, want only the cut and the heal", run)
		}
	})
}
