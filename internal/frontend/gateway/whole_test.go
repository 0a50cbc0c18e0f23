package gateway

import (
	"context"
	"errors"
	"io"
	"net"
	"reflect"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/server/rpc/rpctest"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// node is a whole node as far as a front goes: it has the KV service, a front, and one
// replica that remembers what it was asked and answers what the test says.
type node struct {
	rpctest.Permissive
	query   store.Query
	command store.Command
	watched store.WatchQuery
	group   store.GroupID // that was asked last
	page    store.Page
	result  store.Result
	changes []contract.Change
}

func (n *node) Topology() shard.Topology {
	return shard.Topology{
		Cluster: "00112233445566778899aabbccddeeff", Epoch: 1, Revision: 9, Version: clusterversion.Newest, Node: "n1", Nodes: []shard.Node{{Name: "n1", Addr: "n1"}},
		Keyspaces: []shard.Keyspace{{ID: 7, Name: "ks", Mode: store.CP, Groups: 2, Placement: [][]string{{"n1"}, {"n1"}}}},
	}
}

func (n *node) Keyspace(context.Context, uint64, string) (*shard.Keyspace, error) {
	return &n.Topology().Keyspaces[0], nil
}

func (n *node) Replica(group store.GroupID) (rpc.Replica, bool) {
	return replica{n, group}, true
}

// replica is the replica of one group. The node also looks replicas up for the topology, so only a request sets
// node.group.
type replica struct {
	*node
	id store.GroupID
}

func (n *node) Peer(store.GroupID) (rpc.PeerReplica, bool) { return nil, false }
func (n *node) Sessions() rpc.Sessions                     { return unsigned{} }
func (n *node) Status() contract.Status                    { return contract.Status{Revision: 9} }
func (n *node) Run(context.Context) error                  { return nil }

func (r replica) Read(_ context.Context, q store.Query) (store.Page, error) {
	r.group, r.query = r.id, q
	return r.page, nil
}

func (r replica) Write(_ context.Context, c store.Command) (store.Result, error) {
	if c.Op == store.OpenSession {
		return store.Result{Revision: 100}, nil
	}
	r.group, r.command = r.id, c
	return r.result, nil
}

func (r replica) Watch(_ context.Context, q store.WatchQuery) (contract.Changes, error) {
	r.group, r.watched = r.id, q
	return &said{r.changes}, nil
}

// said is a watch that says what it has and then falls too far behind.
type said struct{ left []contract.Change }

func (s *said) Close() {}
func (s *said) Next(context.Context) (contract.Change, error) {
	if len(s.left) == 0 {
		return contract.Change{}, store.Compacted
	}
	c := s.left[0]
	s.left = s.left[1:]
	return c, nil
}

func revision(n uint64) store.Entry { return token.EncodeEntry([]token.Component{{N: n}}) }

// entering runs a test with a client of the node's front.
func entering(t *testing.T, n *node, test func(t *testing.T, gateway kvpb.FrontClient)) {
	linktest.Bubble(t, func(t *testing.T) {
		listener := bufconn.Listen(1 << 20)
		dial := func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
		var feeds protocol.FeedOpener
		own, err := client.Open(protocol.WithFeedOpener(t.Context(), &feeds), client.Config{Seeds: []string{"n1"}, Dial: func(ctx context.Context, name, _ string) (net.Conn, error) { return dial(ctx, name) }})
		if err != nil {
			t.Fatal(err)
		}
		s := rpc.NewServer(rpc.Config{Node: n})
		kvpb.RegisterFrontServer(s, New(own, feeds, nil))
		go func() { _ = s.Serve(listener) }()
		cc, err := protocol.Dial("n1", dial)
		if err != nil {
			t.Fatal(err)
		}
		test(t, kvpb.NewFrontClient(cc))
		if err := errors.Join(cc.Close(), own.Close()); err != nil {
			t.Error(err)
		}
		s.Stop()
	})
}

func TestTransactionEntersAndItsAnswerLeavesWhole(t *testing.T) {
	txn := &store.Txn{
		If: []store.Compare{
			{Key: "{u}a", Target: store.TargetValue, Relation: store.NotEqual, Value: []byte{}},
			{Key: "{u}b", Target: store.TargetLease, Relation: store.Greater, Number: 7},
		},
		Then: []store.Step{{Op: store.Put, Key: "{u}a", Value: []byte("v"), Lease: 5}, {Op: store.Get, Key: "{u}b"}},
		Else: []store.Step{{Op: store.Increment, Key: "{u}c", Delta: -3}},
	}
	want := store.Result{
		Revision: 12, Held: true, Entry: revision(12), Lease: 3, TTL: time.Minute,
		Steps: []store.StepResult{{Found: true, Replaced: 4, Revision: 12}, {Found: true, Value: []byte("b"), Revision: 8}},
	}
	n := &node{result: want}
	entering(t, n, func(t *testing.T, gateway kvpb.FrontClient) {
		r := protocol.ToCommand(store.Command{Op: store.Transact, Txn: txn})
		r.Keyspace = "ks"
		response, err := gateway.Write(t.Context(), r)
		if err != nil || response.GetError() != nil || response.GetMode() != "cp" || len(response.GetToken()) == 0 {
			t.Fatalf("%v, %v", response, err)
		}
		if !reflect.DeepEqual(n.command.Txn, txn) || n.group.Shard != n.Topology().Keyspaces[0].Shard("{u}") {
			t.Errorf("group %v was told %+v", n.group, n.command.Txn)
		}
		got, err := protocol.FromResult(response)
		if got.Entry = want.Entry; err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("the answer is %+v, %v\nwant %+v", got, err, want)
		}
	})
}

func TestPageOfAScanEntersAndLeavesWhole(t *testing.T) {
	query := store.Query{Key: "a", Level: store.Strong, Limit: 10, Prefix: "a", To: "b", Reverse: true, KeysOnly: true, Count: true, Reader: 77}
	want := store.Page{
		Items: []store.Item{{Key: "a1", Revision: 8, Created: 3, Version: 4, Lease: 5}}, Count: 20, Next: token.Page{Node: "n1", Key: "a1"}.Encode(),
		Revision: 12, Entry: revision(12), Leases: []store.Lease{{ID: 5, TTL: time.Minute, Remaining: time.Second, Keys: 1}},
	}
	n := &node{page: want}
	entering(t, n, func(t *testing.T, gateway kvpb.FrontClient) {
		for _, page := range []string{"", want.Next} {
			query.Page = page
			r := protocol.ToQuery(query)
			r.Keyspace, r.Shard = "ks", 1
			response, err := gateway.Read(t.Context(), r)
			if err != nil || response.GetError() != nil {
				t.Fatalf("%v, %v", response, err)
			}
			asked := n.query
			if asked.After = nil; !reflect.DeepEqual(asked, query) || n.group != (store.GroupID{Keyspace: 7, Shard: 1}) {
				t.Errorf("group %v was asked %+v, want %+v", n.group, asked, query)
			}
			got, err := protocol.FromPage(response)
			if got.Entry = want.Entry; err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("the answer is %+v, %v\nwant %+v", got, err, want)
			}
		}
	})
}

func TestLeasesEnterByTheirGroup(t *testing.T) {
	n := &node{result: store.Result{Lease: 5, TTL: time.Minute}}
	entering(t, n, func(t *testing.T, gateway kvpb.FrontClient) {
		for _, c := range []store.Command{{Op: store.Grant, TTL: time.Minute}, {Op: store.KeepAlive, Lease: 5}, {Op: store.Revoke, Lease: 5}} {
			r := protocol.ToCommand(c)
			r.Keyspace, r.Shard = "ks", 1
			response, err := gateway.Write(t.Context(), r)
			if err != nil || response.GetError() != nil || response.GetLease() != 5 || n.group.Shard != 1 || n.command.Op != c.Op || n.command.Lease != c.Lease {
				t.Errorf("%v: %v, %v; group %v was told %+v", c.Op, response, err, n.group, n.command)
			}
		}
	})
}

func TestWatchEntersAndItsChangesLeaveInOrder(t *testing.T) {
	events := []store.Event{{Key: "a1", Deleted: true, Expired: true, Replaced: 4}, {Key: "a2", Value: []byte("v"), Version: 3, Lease: 5}}
	n := &node{changes: []contract.Change{{Revision: 10, Events: events, Entry: revision(10)}, {Revision: 11, Entry: revision(11)}}}
	entering(t, n, func(t *testing.T, gateway kvpb.FrontClient) {
		w, err := gateway.Watch(t.Context(), &kvpb.WatchRequest{Keyspace: "ks", Shard: 1, Prefix: "a", From: 10})
		if err != nil {
			t.Fatal(err)
		}
		if first, err := w.Recv(); err != nil || first.Revision != 9 || len(first.Events) > 0 || first.Mode != "cp" || first.KeyspaceId != 7 || first.Shard != 1 {
			t.Fatalf("it is established with %v, %v", first, err)
		}
		if n.watched.Prefix != "a" || n.watched.From != 10 || n.group.Shard != 1 {
			t.Errorf("group %v was asked %+v", n.group, n.watched)
		}
		r, err := w.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if c, err := protocol.FromChange(r); err != nil || c.Revision != 10 || !reflect.DeepEqual(c.Events, events) || len(r.Token) == 0 {
			t.Errorf("%+v, %v", c, err)
		}
		if r, err := w.Recv(); err != nil || r.Revision != 11 || len(r.Events) > 0 || r.Error != nil {
			t.Errorf("no notice of progress: %v, %v", r, err)
		}
		if r, err := w.Recv(); err != nil || r.GetError().GetCode() != string(store.Compacted) {
			t.Errorf("the last is %v, %v", r, err)
		}
		if _, err := w.Recv(); !errors.Is(err, io.EOF) {
			t.Errorf("it goes on: %v", err)
		}
	})
}

func TestWatchThatCannotEnterSaysSo(t *testing.T) {
	entering(t, &node{}, func(t *testing.T, gateway kvpb.FrontClient) {
		for what, r := range map[string]*kvpb.WatchRequest{
			"of nothing": {Keyspace: "ks"}, "a bad token": {Keyspace: "ks", All: true, Token: []byte("x")}, "no shard": {Keyspace: "ks", All: true, Shard: 2},
		} {
			w, err := gateway.Watch(t.Context(), r)
			if err != nil {
				t.Fatal(err)
			}
			if last, err := w.Recv(); err != nil || last.GetError().GetCode() != string(store.Invalid) {
				t.Errorf("%s: %v, %v", what, last, err)
			}
		}
	})
}

func TestFeedThatCannotEnterSaysSo(t *testing.T) {
	entering(t, &node{}, func(t *testing.T, gateway kvpb.FrontClient) {
		for what, c := range map[string]struct {
			position *kvpb.WatchRequest
			want     store.Code
		}{
			"no position":        {nil, store.Invalid},
			"a bad token":        {&kvpb.WatchRequest{Keyspace: "ks", All: true, Token: []byte("x")}, store.Invalid},
			"no shard":           {&kvpb.WatchRequest{Keyspace: "ks", All: true, Shard: 2}, store.Invalid},
			"the catalog":        {&kvpb.WatchRequest{Keyspace: contract.CatalogName, All: true}, store.Denied},
			"the catalog's ID":   {&kvpb.WatchRequest{Keyspace: "ks", KeyspaceId: contract.CatalogKeyspace, All: true}, store.NoSuchKeyspace},
			"a deleted keyspace": {&kvpb.WatchRequest{Keyspace: "ks", KeyspaceId: 2, All: true}, store.NoSuchKeyspace},
		} {
			feed, err := gateway.Feed(t.Context())
			if err == nil {
				err = feed.Send(&kvpb.FeedRequest{Request: &kvpb.FeedRequest_Open{Open: &kvpb.FeedOpen{Position: c.position}}})
			}
			if err != nil {
				t.Fatal(err)
			}
			if last, err := feed.Recv(); err != nil || last.GetError().GetCode() != string(c.want) {
				t.Errorf("%s: %v, %v", what, last, err)
			}
		}
	})
}

type unsigned struct{ rpc.Sessions }

func (unsigned) CheckMark(token.Mark) error { return nil }

func (unsigned) Sign(store.GroupID, store.Entry, token.Entries, token.Token) []byte { return nil }
