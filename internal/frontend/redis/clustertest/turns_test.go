package clustertest

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	kv "github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/frontend/redis"
	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
	"github.com/dialkv/dialkv/internal/frontend/redis/scriptstore"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// distantPeer is the script service of a node that answers after a round trip.
type distantPeer struct {
	kvpb.ScriptsClient
	roundTrip time.Duration
}

func (p distantPeer) GetScript(ctx context.Context, r *kvpb.GetScriptRequest, _ ...grpc.CallOption) (*kvpb.GetScriptResponse, error) {
	if err := sleep.For(ctx, p.roundTrip); err != nil {
		return nil, err
	}
	answer, err := new(scriptstore.Store).GetScript(ctx, r)
	return answer, protocol.Status(err)
}

// connectAt connects to a server whose calls enter at the node, and whose only peer has the round trip.
func connectAt(t *testing.T, c *clienttest.Cluster, node string, roundTrip time.Duration) *client {
	t.Helper()
	own := c.At(node)
	server := redis.NewServer(redis.Config{
		Node: node, Keyspace: "limits", Logger: slog.New(slog.DiscardHandler),
		Client:  func() *kv.Client { return own },
		Act:     func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, error) { return ctx, nil },
		Scripts: &scriptstore.Store{Peers: func() []kvpb.ScriptsClient { return []kvpb.ScriptsClient{distantPeer{roundTrip: roundTrip}} }},
	})
	here, there := net.Pipe()
	var served sync.WaitGroup
	served.Go(func() { server.ServeConn(t.Context(), there) })
	t.Cleanup(served.Wait)
	return newClient(t, here)
}

// countHit increments the last of its keys.
const countHit = `return redis.call('INCR', KEYS[#KEYS])`

func TestScriptAtAFarNodeGetsItsTurn(t *testing.T) {
	for name, test := range map[string]struct {
		delay     time.Duration // one way
		busyNodes int
		gap       time.Duration // between the scripts of a busy node
		keys      string
	}{
		"one busy node":       {20 * time.Millisecond, 1, 0, "1 hits"},
		"two busy nodes":      {20 * time.Millisecond, 2, 0, "1 hits"},
		"scripts with breaks": {60 * time.Millisecond, 1, 50 * time.Millisecond, "2 other hits"},
	} {
		t.Run(name, func(t *testing.T) {
			clienttest.Bubble(t, func(t *testing.T) {
				c := clienttest.Start(t, clienttest.Config{Nodes: 3, Latency: time.Millisecond})
				c.Create(clienttest.Keyspace{Name: "limits", Mode: store.CP})
				leader := c.Leader("limits", "hits")
				followers := slices.DeleteFunc(slices.Clone(c.Nodes()), func(node string) bool { return node == leader })
				near, far := []string{leader, followers[0]}, followers[1]
				for _, node := range near {
					c.Slow(node+"<->"+far, test.delay)
				}
				roundTrip := 2 * (test.delay + time.Millisecond)
				load, end := context.WithCancel(t.Context())
				var running sync.WaitGroup
				for _, node := range near[:test.busyNodes] {
					r := connectAt(t, c, node, roundTrip)
					running.Go(func() {
						for sleep.For(load, test.gap) == nil {
							r.check([2]string{redistest.Eval(countHit, test.keys), ":…"})
						}
					})
				}
				time.Sleep(100 * time.Millisecond)
				rare := connectAt(t, c, far, roundTrip)
				for range 2 {
					rare.check([2]string{redistest.Eval(countHit, "1 hits"), ":…"})
				}
				end()
				running.Wait()
			})
		})
	}
}

func TestScriptsPauseOnlyForFarNodesAndBusyKeys(t *testing.T) {
	for name, test := range map[string]struct {
		roundTrip, gap time.Duration
		wantPause      bool
	}{
		"far node":    {100 * time.Millisecond, 50 * time.Millisecond, true},
		"near node":   {time.Millisecond, 50 * time.Millisecond, false},
		"silent node": {time.Hour, 50 * time.Millisecond, false},
		"quiet key":   {100 * time.Millisecond, 300 * time.Millisecond, false},
	} {
		t.Run(name, func(t *testing.T) {
			clienttest.Bubble(t, func(t *testing.T) {
				c := clienttest.Start(t, clienttest.Config{Nodes: 1})
				c.Create(clienttest.Keyspace{Name: "limits", Mode: store.CP})
				r, longest := connectAt(t, c, "n1", test.roundTrip), time.Duration(0)
				for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(test.gap) {
					began := time.Now()
					r.check([2]string{redistest.Eval(countHit, "1 hits"), ":…"})
					longest = max(longest, time.Since(began))
				}
				if paused := longest > 50*time.Millisecond; paused != test.wantPause {
					t.Errorf("the slowest script took %v", longest)
				}
				time.Sleep(time.Second) // until the last measurement has ended
			})
		})
	}
}
