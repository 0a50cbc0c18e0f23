package spacetime

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// recorded is a cluster in virtual time that is being recorded. Each link takes one millisecond. It has
// the keyspaces cp and ap on all nodes.
type recorded struct {
	*localcluster.Memory
	t       *testing.T
	rec     *Recorder
	clients map[string]*client.Client
	lastID  atomic.Int64
	changes atomic.Int64
}

func withCluster(t *testing.T, nodes int, test func(t *testing.T, c *recorded)) {
	linktest.Bubble(t, func(t *testing.T) {
		m, err := localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Nodes: nodes, Seed: 1, Latency: time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		c := &recorded{Memory: m, t: t, clients: map[string]*client.Client{}}
		defer func() { c.must(m.Close()) }()
		for _, node := range m.Nodes() {
			c.clients[node], err = m.Client(t.Context(), node)
			c.must(err)
			defer c.clients[node].Close()
		}
		c.create(&kvpb.CreateKeyspaceRequest{Name: "cp", Mode: "cp", Groups: 1, Replicas: uint32(nodes)})
		c.create(&kvpb.CreateKeyspaceRequest{Name: "ap", Mode: "ap", Groups: 1, Replicas: uint32(nodes), Conflict: "siblings"})
		c.rec = Record(t.Context(), m, func() { c.changes.Add(1) })
		defer c.rec.Close()
		test(t, c)
	})
}

func (c *recorded) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// create creates a keyspace. On cp it opens the session that each node needs for its first write to a
// group.
func (c *recorded) create(r *kvpb.CreateKeyspaceRequest) {
	c.t.Helper()
	admin, err := c.Admin("n1")
	c.must(err)
	_, err = admin.CreateKeyspace(c.t.Context(), r)
	c.must(err)
	time.Sleep(time.Second)
	for _, at := range c.clients {
		for i := 0; r.Mode == "cp" && i < 8*int(r.Groups-1)+1; i++ {
			_, err := at.Keyspace(r.Name).Put(c.t.Context(), fmt.Sprint("warm", i), nil, client.In(new(client.Session)))
			c.must(err)
		}
	}
	time.Sleep(time.Second)
}

// do records an operation on KEYSPACE/KEY, and returns it.
func (c *recorded) do(at, name string, call history.Call, perform func(context.Context, *client.Keyspace, string) ([][]byte, error)) Op {
	id := c.lastID.Add(1)
	call.Node = at
	call.Keyspace, call.Key, _ = strings.Cut(name, "/")
	ctx, done := c.rec.Operation(c.t.Context(), id, "Ada", call)
	values, err := perform(ctx, c.clients[at].Keyspace(call.Keyspace), call.Key)
	answer := history.Answer{Outcome: store.OK}
	if err != nil {
		answer = history.Answer{Outcome: store.OutcomeOf(err), Code: store.AsError(err).Code}
	}
	for _, v := range values {
		answer.Values = append(answer.Values, string(v))
	}
	done(answer)
	ops := c.rec.Run().Ops
	return ops[slices.IndexFunc(ops, func(op Op) bool { return op.ID == id })]
}

// alone puts an operation in a session of its own, unless the options name one.
func alone(opts []client.Option) []client.Option {
	return append([]client.Option{client.In(new(client.Session))}, opts...)
}

func (c *recorded) write(at, name string, cmd store.Command, opts ...client.Option) Op {
	call := history.Call{Kind: history.Put, Field: cmd.Field, Value: string(cmd.Value), Delta: cmd.Delta}
	if cmd.Op == store.Increment {
		call.Kind = history.Incr
	}
	if cmd.W != store.WDefault {
		call.W = cmd.W.String()
	}
	return c.do(at, name, call, func(ctx context.Context, k *client.Keyspace, key string) ([][]byte, error) {
		cmd.Key = key
		_, err := k.Write(ctx, cmd, alone(opts)...)
		return nil, err
	})
}

func (c *recorded) put(at, name, value string, opts ...client.Option) Op {
	return c.write(at, name, store.Command{Op: store.Put, Value: []byte(value), Blind: strings.HasPrefix(name, "ap")}, opts...)
}

// waitBetweenHeartbeats waits until the ap replicas are between two heartbeats. The probe of a heartbeat could
// take the place of a bounded read's own, or add to it. The streams were opened at about the same time, and a
// whole number of heartbeats before the recording began.
func (c *recorded) waitBetweenHeartbeats() {
	const heartbeat = 500 * time.Millisecond
	now := time.Duration(c.rec.Run().Now * float64(time.Millisecond))
	time.Sleep(heartbeat - (now+heartbeat/2)%heartbeat)
}

func (c *recorded) get(at, name string, level store.Level, opts ...client.Option) Op {
	if level == store.Bounded && strings.HasPrefix(name, "ap") {
		c.waitBetweenHeartbeats()
	}
	return c.do(at, name, history.Call{Kind: history.Get, Level: level.String()}, func(ctx context.Context, k *client.Keyspace, key string) ([][]byte, error) {
		q := store.Query{Key: key, Level: level}
		if level == store.Bounded {
			q.Bound = time.Millisecond
		}
		page, err := k.Read(ctx, q, alone(opts)...)
		if len(page.Items) == 0 {
			return nil, err
		}
		return page.Items[0].Values, err
	})
}

func (c *recorded) state() State {
	states := c.rec.Run().States
	return states[len(states)-1]
}

// roles returns the leader of the keyspace cp, and the other nodes.
func (c *recorded) roles() (leader string, followers []string) {
	c.t.Helper()
	for _, k := range c.state().Keyspaces {
		if k.Name == "cp" && len(k.Leaders) == 1 {
			return k.Leaders[0], slices.DeleteFunc(c.Nodes(), func(n string) bool { return n == k.Leaders[0] })
		}
	}
	c.t.Fatalf("cp has not exactly one leader: %+v", c.state().Keyspaces)
	return "", nil
}

func (c *recorded) setFaults(rules ...link.Rule) { c.must(c.SetFaults(c.t.Context(), rules)) }

func (c *recorded) messages(op Op) []Message {
	return slices.DeleteFunc(c.rec.Run().Messages, func(m Message) bool { return m.Op != op.ID })
}

// expect checks the round trips of an operation, and its messages in any order. "n1>n2 a" is a request
// with the value a, and "n2<n1" its reply. A lost message ends with "lost".
func (c *recorded) expect(op Op, roundTrips int, want ...string) {
	c.t.Helper()
	time.Sleep(time.Second) // for late messages
	var got []string
	for _, m := range c.messages(op) {
		text := m.From + map[bool]string{false: ">", true: "<"}[m.Reply] + m.To + " " + m.Value + map[bool]string{true: " lost"}[m.Lost]
		got = append(got, strings.Join(strings.Fields(text), " "))
		if m.Sent < op.Begin || m.Arrived < m.Sent {
			c.t.Errorf("%+v has impossible times; the operation began at %v", m, op.Begin)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if op.RoundTrips != roundTrips || !slices.Equal(got, want) {
		c.t.Errorf("%+v\nhas the messages %q\nwant %d round trips and %q", op, got, roundTrips, want)
	}
}

// heldSince returns when a node came to hold exactly these values for the last time, or -1 if it does not
// hold them now.
func (c *recorded) heldSince(node, name string, values ...string) float64 {
	since := -1.0
	for _, s := range slices.Backward(c.rec.Run().States) {
		if !slices.Equal(s.node(node).Values[name], values) {
			break
		}
		since = s.T
	}
	return since
}
