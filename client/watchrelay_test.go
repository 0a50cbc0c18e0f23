package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/store"
)

// callsAt128MiB is how many gRPC calls may be open at a node with --memory 128MiB.
const callsAt128MiB = 2048

// fewCalls is a limit of open gRPC calls that a test exceeds quickly.
const fewCalls = 32

// relayCluster has four nodes, and a keyspace "ks" with one group and three replicas.
type relayCluster struct {
	*localcluster.Memory
	t        *testing.T
	members  []string
	outsider string // holds no replica
}

// withRelayCluster runs a test in virtual time for each mode. Each node admits so many open gRPC calls.
func withRelayCluster(t *testing.T, calls int, modes []string, f func(t *testing.T, c *relayCluster)) {
	for _, mode := range modes {
		t.Run(mode, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				ctx := within(t, 30*time.Second)
				m, err := localcluster.NewMemory(ctx, localcluster.MemoryConfig{
					Nodes: 4, Seed: 1, Latency: 500 * time.Microsecond, Limits: rpc.Limits{Calls: calls},
				})
				must(t, err)
				defer func() { must(t, m.Close()) }()
				admin, err := m.Admin("n1")
				must(t, err)
				_, err = admin.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "ks", Mode: mode, Replicas: 3})
				must(t, protocol.FromStatus(err))
				f(t, newRelayCluster(t, m))
			})
		})
	}
}

var bothModes = []string{"cp", "ap"}

func newRelayCluster(t *testing.T, m *localcluster.Memory) *relayCluster {
	topology := m.Topology("n1")
	ks, _ := topology.Keyspace("ks")
	c := &relayCluster{Memory: m, t: t, members: ks.Placement[0]}
	for _, node := range m.Nodes() {
		if !slices.Contains(c.members, node) {
			c.outsider = node
		}
	}
	return c
}

func (c *relayCluster) at(node string) *client.Keyspace {
	return join(c.t, c.Memory, node).Keyspace("ks")
}

var watchesMetric = regexp.MustCompile(`(?m)^kv_node_watches\S* (\S+)$`)

// watchesAt returns the number of watches that a node's replicas serve, as its metrics show it.
func (c *relayCluster) watchesAt(name string) string {
	node, err := c.Node(name)
	must(c.t, err)
	response := httptest.NewRecorder()
	node.Metrics().ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return watchesMetric.FindStringSubmatch(response.Body.String())[1]
}

// serving returns the member that serves n watches.
func (c *relayCluster) serving(n int) string {
	c.t.Helper()
	for _, member := range c.members {
		if c.watchesAt(member) == fmt.Sprint(n) {
			return member
		}
	}
	c.t.Fatalf("no member serves %d watches", n)
	return ""
}

// watchKey opens n watches of the key "k", and waits until the first has joined the feed of the others.
func watchKey(t *testing.T, ks *client.Keyspace, n int) []*client.Watch {
	t.Helper()
	watches := make([]*client.Watch, n)
	for i := range watches {
		watches[i] = openWatch(t, ks, store.WatchQuery{Key: "k"})
	}
	time.Sleep(3 * time.Second)
	return watches
}

func wantAtAll(t *testing.T, watches []*client.Watch, want string) {
	t.Helper()
	for _, w := range watches {
		wantEvents(t, w, want)
	}
}

func TestThousandsOfWatchesThroughASmallNodeLeaveRoomForCalls(t *testing.T) {
	linktest.Large(t)
	const watchCount, keyCount = 5000, 50
	withRelayCluster(t, callsAt128MiB, bothModes, func(t *testing.T, c *relayCluster) {
		for _, node := range []string{c.members[0], c.outsider} {
			ks := c.at(node)
			key := func(i int) string { return fmt.Sprint(node, "/", i%keyCount) }
			watches := openTogether(t, watchCount, func(i int) (*client.Watch, error) {
				return ks.Watch(t.Context(), store.WatchQuery{Key: key(i)})
			})
			for i := range keyCount {
				putText(t, ks, key(i), "v")
				wantText(t, ks, key(i), "v")
			}
			for i, w := range watches {
				wantEvents(t, w, key(i)+"=v")
			}
			closeAll(watches)
		}
	})
}

func TestRelayedWatchesSurviveTheirMemberAndTheirNode(t *testing.T) {
	withRelayCluster(t, fewCalls, bothModes, func(t *testing.T, c *relayCluster) {
		const count = 4 * fewCalls
		watches, writer := watchKey(t, c.at(c.outsider), count), c.at(c.outsider)
		write := func(value string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			putText(t, writer, "k", value)
			wantAtAll(t, watches, "k="+value)
			time.Sleep(time.Second) // the other replicas get the write
		}
		write("first")

		killed := c.serving(count)
		must(t, c.Kill(t.Context(), killed))
		write("after a crash")
		must(t, c.Restart(t.Context(), killed))

		isolate(t, c.Memory, c.serving(count))
		time.Sleep(5 * time.Second)
		write("in a partition")
		must(t, c.SetFaults(t.Context(), nil))

		must(t, c.Restart(t.Context(), c.outsider))
		write("after a restart")
	})
}

// A session that has left its node's replica would be unavailable there in the next partition.
func TestRelayedWatchesReturnToTheReplicaOfTheirNode(t *testing.T) {
	withRelayCluster(t, fewCalls, []string{"ap"}, func(t *testing.T, c *relayCluster) {
		node := c.members[1]
		watchKey(t, c.at(node), 3)
		must(t, c.SetClientFaults(link.Isolate(node, []string{node, link.Client})))
		time.Sleep(10 * time.Second)
		must(t, c.SetClientFaults(nil))
		time.Sleep(time.Minute)
		if member := c.serving(3); member != node {
			t.Errorf("%s serves the watches that enter at %s", member, node)
		}
	})
}

// Each watch goes back to its checkpoint on a stream of its own, and there are fewer of those than watches.
func TestRelayedWatchesLeaveAFailedReplicaWithUnreplicatedWrites(t *testing.T) {
	withRelayCluster(t, fewCalls, []string{"ap"}, func(t *testing.T, c *relayCluster) {
		const count = 3 * fewCalls
		watches := watchKey(t, c.at(c.outsider), count)
		failing := c.serving(count)
		others := slices.DeleteFunc(slices.Clone(c.members), func(member string) bool { return member == failing })
		must(t, c.SetFaults(t.Context(), link.Isolate(failing, c.members)))
		putText(t, c.at(failing), "unwatched", "v")
		time.Sleep(2 * time.Second)
		must(t, c.Kill(t.Context(), failing))
		putText(t, c.at(others[0]), "k", "v")
		time.Sleep(30 * time.Second)
		wantAtAll(t, watches, "k=v")
	})
}

func TestSlowRelayedWatchDelaysNoOtherAndJoinsAgain(t *testing.T) {
	linktest.Large(t)
	withRelayCluster(t, fewCalls, bothModes, func(t *testing.T, c *relayCluster) {
		ks := c.at(c.outsider)
		watches := watchKey(t, ks, 2)
		slow, fast := watches[0], watches[1]
		value := func(i int) string { return fmt.Sprint(i, strings.Repeat("v", 100<<10)) }
		for i := range 50 {
			putText(t, ks, "k", value(i))
			wantEvents(t, fast, "k="+value(i))
		}
		var last client.Change
		for i := range 50 {
			last = wantEvents(t, slow, "k="+value(i))
		}
		time.Sleep(5 * time.Second)
		putText(t, ks, "k", "joined")
		joined := wantEvents(t, slow, "k=joined")
		putText(t, ks, "k", "later")
		if last.Resume != "" { // positions of a stream and of a feed
			wantEvents(t, openWatch(t, ks, store.WatchQuery{Key: "k"}, client.Since(last.Resume)), "k=joined")
			wantEvents(t, openWatch(t, ks, store.WatchQuery{Key: "k"}, client.Since(joined.Resume)), "k=later")
		}
	})
}

// The caller gets no message for longer than a stream may be silent.
func TestRelayedWatchWaitsForALargeChangeBetweenNodes(t *testing.T) {
	withRelayCluster(t, fewCalls, []string{"cp"}, func(t *testing.T, c *relayCluster) {
		watches := watchKey(t, c.at(c.outsider), 2)
		must(t, c.SetFaults(t.Context(), []link.Rule{{From: link.Any, To: c.outsider, Bandwidth: 32_000}}))
		value := strings.Repeat("v", 500_000)
		putText(t, c.at(c.members[0]), "k", value)
		time.Sleep(20 * time.Second)
		wantAtAll(t, watches, "k="+value)
	})
}

// The node's own client serves single watches with one feed, which costs less than a relay for each.
func TestSingleWatchOfAGroupOpensNoRelay(t *testing.T) {
	withRelayCluster(t, fewCalls, []string{"cp"}, func(t *testing.T, c *relayCluster) {
		var asked atomic.Int64
		ks := c.countingFeeds(&asked)
		watchKey(t, ks, 1)[0].Close()
		watchKey(t, ks, 1)
		if n := asked.Load(); n != 0 {
			t.Errorf("the client has asked for %d feeds", n)
		}
	})
}

func TestRelayEndsWithItsClient(t *testing.T) {
	withRelayCluster(t, fewCalls, []string{"cp"}, func(t *testing.T, c *relayCluster) {
		app := join(t, c.Memory, c.outsider)
		watchKey(t, app.Keyspace("ks"), 3)
		member := c.serving(3)
		must(t, app.Close())
		time.Sleep(time.Second)
		if n := c.watchesAt(member); n != "0" {
			t.Errorf("%s still serves %s watches", member, n)
		}
	})
}

// Each kind of long-lived call outnumbers both the calls of the node and the bulkhead of the client.
func TestLocksElectionsAndMirrorsLeaveRoomForCalls(t *testing.T) {
	linktest.Large(t)
	const count = 300
	withRelayCluster(t, 4*fewCalls, []string{"cp"}, func(t *testing.T, c *relayCluster) {
		for _, node := range []string{c.outsider, ""} {
			ks := c.at(node)
			ctx, name := t.Context(), func(i int) string { return fmt.Sprint("at", node, "-", i) }
			var locks []*client.Lock
			var leaders []*client.Leadership
			var mirrors []*client.Mirror
			successors := make(chan error, 2*count)
			for i := range count {
				lock, err := ks.Lock(ctx, name(i), time.Hour)
				must(t, err)
				leader, err := ks.Campaign(ctx, name(i), nil, time.Hour)
				must(t, err)
				locks, leaders = append(locks, lock), append(leaders, leader)
				mirrors = append(mirrors, openMirror(t, ks, client.MirrorConfig{Prefix: name(0)}))
				go func() { successors <- errOf(ks.Lock(ctx, name(i), time.Hour)) }()
				go func() { successors <- errOf(ks.Campaign(ctx, name(i), nil, time.Hour)) }()
			}
			time.Sleep(time.Second)
			put := putText(t, ks, name(0), "v")
			wantText(t, ks, name(0), "v")
			for i := range count {
				must(t, mirrors[i].Await(within(t, time.Second), put))
				must(t, errors.Join(locks[i].Unlock(ctx), leaders[i].Resign(ctx)))
				must(t, errors.Join(<-successors, <-successors))
			}
		}
	})
}

// withoutFeeds is a Front service that counts the requests for feeds, and rejects them.
type withoutFeeds struct {
	kvpb.FrontServer
	asked *atomic.Int64
}

func (f withoutFeeds) Feed(stream kvpb.Front_FeedServer) error {
	f.asked.Add(1)
	return kvpb.UnimplementedFrontServer{}.Feed(stream)
}

// countingFeeds returns the keyspace of a client whose node counts and rejects the calls of Front.Feed.
func (c *relayCluster) countingFeeds(asked *atomic.Int64) *client.Keyspace {
	node, err := c.Node(c.outsider)
	must(c.t, err)
	server, listener := rpc.NewServer(rpc.Config{Node: node.(rpc.Node), Admin: kvpb.UnimplementedAdminServer{}}), bufconn.Listen(1<<20)
	kvpb.RegisterFrontServer(server, withoutFeeds{gateway.New(join(c.t, c.Memory, ""), nil, nil), asked})
	served := make(chan error)
	go func() { served <- server.Serve(listener) }()
	c.t.Cleanup(func() {
		server.Stop()
		must(c.t, <-served)
	})
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
	app, err := client.Open(c.t.Context(), client.Config{Seeds: []string{c.outsider}, At: c.outsider, Dial: dial})
	must(c.t, err)
	c.t.Cleanup(func() { must(c.t, app.Close()) })
	return app.Keyspace("ks")
}
