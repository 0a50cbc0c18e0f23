package client_test

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// What a client is given that does not work: each has a clear error. Those in a bubble
// fail if a goroutine is left.

func TestSeedsThatAreDownAreUnavailableAtTheDeadline(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) { n.unreachable(refused) })
		began := time.Now()
		_, err := w.keyspace().Get(t.Context(), "k", client.WithTimeout(time.Second))
		wantCode(t, err, store.Unavailable)
		if took := time.Since(began); took > time.Second {
			t.Errorf("it took %v", took)
		}
		if !strings.Contains(err.Error(), "connection refused") {
			t.Errorf("it does not say why: %v", err)
		}
	})
}

// A program may begin a moment before its cluster does.
func TestFirstCallWaitsForTheClusterUntilItsDeadline(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) { n.unreachable(refused) })
		go func() {
			<-time.After(20 * time.Second)
			w.each(func(n *node) { n.unreachable(nil) })
		}()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		began := time.Now()
		_, err := w.keyspace().Get(ctx, "k")
		must(t, err)
		if took := time.Since(began); took < 20*time.Second || took > 22*time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

// A request that cannot be encoded does not count as a failure of the nodes.
func TestRangeThatIsNotUTF8IsInvalidAndOpensNoCircuit(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		c := w.open(func(cfg *client.Config) {
			cfg.Observe.Breaker = func(e client.BreakerEvent) { t.Errorf("%+v", e) }
		})
		ks := c.Keyspace("ks")
		for range 50 {
			for _, q := range []store.Query{{Prefix: "\xff"}, {Key: "\xff"}, {To: "\xff"}} {
				for _, err := range ks.Scan(t.Context(), q) {
					wantCode(t, err, store.Invalid)
				}
				_, err := ks.Count(t.Context(), q)
				wantCode(t, err, store.Invalid)
			}
			_, err := ks.Watch(t.Context(), store.WatchQuery{Prefix: "\xff"})
			wantCode(t, err, store.Invalid)
		}
	})
}

// An address may go over to another cluster, whose keyspaces have the same ids: nothing is read
// there, and nothing written. With a session that has seen something the nodes refuse its token;
// one that is new has none.
func TestNodeOfAnotherClusterIsNotAskedForAnything(t *testing.T) {
	for _, mode := range []store.Mode{store.CP, store.AP} {
		world(t, mode, func(t *testing.T, w *cluster) {
			c := w.open(nil)
			_, err := c.Topology(t.Context())
			must(t, err)
			w.each(func(n *node) {
				n.read = func(context.Context, store.Query) (store.Page, error) { t.Error("read"); return store.Page{}, nil }
			})
			w.change(func(t *shard.Topology) { t.Cluster = strings.Repeat("ab", 16) })
			ks := c.Keyspace("ks")
			for _, call := range []func(o ...client.Option) error{
				func(...client.Option) error { _, err := c.Topology(t.Context()); return err },
				func(o ...client.Option) error { _, err := ks.Get(t.Context(), "k", o...); return err },
				func(o ...client.Option) error { _, err := ks.Put(t.Context(), "k", []byte("v"), o...); return err },
			} {
				err := call(client.In(c.NewSession()))
				wantCode(t, err, store.Unavailable)
				if !strings.Contains(err.Error(), "to cluster abababab, not 00112233") {
					t.Errorf("it does not say why: %v", err)
				}
			}
			if _, err := c.Topology(t.Context()); !strings.Contains(store.AsError(err).Try, "client.Config.Seeds of one cluster") {
				t.Errorf("it does not say what helps: %v; %s", err, store.AsError(err).Try)
			}
			if made := w.writes(); len(made) > 0 {
				t.Errorf("written: %v", made)
			}
		})
	}
}

func TestSeedOfAnotherClusterIsPassedOver(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		other := newCluster(t, store.AP)
		defer other.stop()
		other.change(func(t *shard.Topology) { t.Cluster = strings.Repeat("ab", 16) })
		for range 10 { // each begins with another seed
			c := w.open(func(cfg *client.Config) {
				cfg.Cluster, cfg.Seeds = clusterID, []string{"n1", "elsewhere"}
				cfg.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
					if addr == "elsewhere" {
						return other.connect(ctx, "n1")
					}
					return w.connect(ctx, addr)
				}
			})
			_, err := c.Keyspace("ks").Put(t.Context(), "k", []byte("v"))
			must(t, err)
		}
		if there := other.writes(); len(there) > 0 || len(w.writes()) != 10 {
			t.Errorf("%d writes were made here, and %d elsewhere", len(w.writes()), len(there))
		}
	})
}

// stranger listens on a socket, and speaks something else than a node.
func stranger(t *testing.T, kind string) string {
	t.Helper()
	if kind == "nobody" {
		return linktest.ClosedAddr(t)
	}
	if kind == "silent" {
		l, err := net.Listen("tcp", "127.0.0.1:0") // the system takes connections, and nobody reads
		must(t, err)
		t.Cleanup(func() { _ = l.Close() })
		return l.Addr().String()
	}
	if kind == "gRPC" {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		s := grpc.NewServer()
		go func() { _ = s.Serve(l) }()
		t.Cleanup(s.Stop)
		return l.Addr().String()
	}
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	if kind == "TLS" {
		s.StartTLS()
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestSeedsThatSpeakSomethingElseAreUnavailable(t *testing.T) {
	linktest.Long(t)
	const otherAddress = "client.Config.Seeds with the listen address of a node"
	for kind, want := range map[string]struct {
		says, try string
	}{
		"HTTP":   {"did not respond like a dialkv node", otherAddress},
		"TLS":    {"did not respond like a dialkv node", otherAddress},
		"gRPC":   {"did not respond like a dialkv node", otherAddress},
		"silent": {"cannot be reached", "whether the address is right"},
		"nobody": {"nothing listens at 127.0.0.1:", "start the node"},
	} {
		t.Run(kind, func(t *testing.T) {
			before := goleak.IgnoreCurrent()
			t.Cleanup(func() { goleak.VerifyNone(t, before) })
			c, err := client.Open(t.Context(), client.Config{Seeds: []string{stranger(t, kind)}})
			must(t, err)
			_, err = c.Keyspace("ks").Get(t.Context(), "k", client.WithTimeout(500*time.Millisecond))
			wantCode(t, err, store.Unavailable)
			if e := store.AsError(err); !strings.Contains(e.Error(), want.says) || !strings.Contains(e.Try, want.try) {
				t.Errorf("%v; try: %s", e, e.Try)
			}
			_, err = c.Keyspace("ks").Put(t.Context(), "k", value, client.WithTimeout(500*time.Millisecond))
			wantCode(t, err, store.Unavailable)
			if store.AsError(err).MaybeApplied() {
				t.Errorf("nothing was sent, and %v", err)
			}
			must(t, c.Close())
		})
	}
}

// The deadline may fall into any phase of the last attempt.
func TestLastAttemptDoesNotHideWhyASeedFails(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c, err := client.Open(t.Context(), client.Config{Seeds: []string{"web:80"}, Dial: func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			time.AfterFunc(30*time.Millisecond, func() { _ = far.Close() })
			return near, nil
		}})
		must(t, err)
		defer c.Close()
		for timeout := 200 * time.Millisecond; timeout < 500*time.Millisecond; timeout += time.Millisecond {
			_, err := c.Keyspace("ks").Get(t.Context(), "k", client.WithTimeout(timeout))
			if wantCode(t, err, store.Unavailable); !strings.Contains(err.Error(), "did not respond like a dialkv node") {
				t.Fatalf("with a timeout of %v: %v", timeout, err)
			}
		}
	})
}

// One seed that answers is enough, whatever the others are.
func TestOneGoodSeedIsEnough(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.nodes["n1"].unreachable(refused)
		c := w.open(func(cfg *client.Config) { cfg.Seeds = []string{"nosuch", "n1", "n3"} })
		_, err := c.Keyspace("ks").Get(t.Context(), "k")
		must(t, err)
	})
}

func TestDeadlineThatIsOverSendsNothing(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		asked := new(atomic.Int64)
		w.each(func(n *node) {
			n.read = func(context.Context, store.Query) (store.Page, error) {
				asked.Add(1)
				return store.Page{}, nil
			}
		})
		c := w.open(nil)
		_, err := c.Topology(t.Context())
		must(t, err)
		over, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()
		ks := c.Keyspace("ks")
		for what, call := range map[string]func() error{
			"get":   func() error { _, err := ks.Get(over, "k"); return err },
			"put":   func() error { _, err := ks.Put(over, "k", value); return err },
			"count": func() error { _, err := ks.Count(over, store.Query{}); return err },
			"lock":  func() error { _, err := ks.Lock(over, "k", time.Minute); return err },
			"watch": func() error { _, err := ks.Watch(over, store.WatchQuery{Key: "k"}); return err },
			"list":  func() error { _, err := ks.Get(over, "k", strongElseEventual); return err },
			"scan": func() error {
				for _, err := range ks.Scan(over, store.Query{}) {
					return err
				}
				return nil
			},
		} {
			if err := call(); !errors.Is(err, store.Unavailable) {
				t.Errorf("%s: %v", what, err)
			}
		}
		if asked.Load() > 0 || len(w.writes()) > 0 {
			t.Errorf("%d reads and %d writes were sent", asked.Load(), len(w.writes()))
		}
	})
}

func TestTokenFromBeforeARestoreIsRefused(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.change(func(t *shard.Topology) { t.Epoch = 2 })
		old := token.Token{Cluster: clusterID, Epoch: 1}
		must(t, old.Read(group, revision(1)))
		c := w.open(nil)
		s, err := c.ResumeSession(old.String())
		must(t, err)
		_, err = c.Keyspace("ks").Put(t.Context(), "k", value, client.In(s))
		wantCode(t, err, store.TokenMismatch)
		_, err = c.AdmitSession(t.Context(), old.String())
		wantCode(t, err, store.TokenMismatch)
		if w.puts() != "" {
			t.Errorf("%s was written", w.puts())
		}
	})
}

// A list of which no step can be served ends with the error of the last, within the call's
// time; one whose first step can never be served at all says that.
func TestListThatCannotBeServedSaysWhy(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.read = func(context.Context, store.Query) (store.Page, error) { return store.Page{}, store.Unavailable }
		})
		ks := w.keyspace()
		began := time.Now()
		_, err := ks.Get(t.Context(), "k", client.WithTimeout(time.Second), client.Prefer(
			client.Try(client.Strong, 100*time.Millisecond), client.Try(client.Eventual, 100*time.Millisecond), client.LastSeen(time.Minute)))
		wantCode(t, err, store.Unavailable)
		if took := time.Since(began); took > time.Second {
			t.Errorf("it took %v", took)
		}
		w.each(func(n *node) {
			n.read = func(context.Context, store.Query) (store.Page, error) { return store.Page{}, store.LevelUnsupported }
		})
		_, err = ks.Get(t.Context(), "k", strongElseEventual)
		wantCode(t, err, store.LevelUnsupported)
	})
}

// A node whose code fails while it serves a watch is left for another; one who follows
// changes and panics leaves nothing behind.
func TestPanicInAWatchLeavesNothingBehind(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		f := w.feed()
		w.nodes["n1"].watch = func(context.Context, store.WatchQuery) (contract.Changes, error) { panic("a bug") }
		ks, _ := w.near(nil)
		watch, err := ks.Watch(t.Context(), store.WatchQuery{Prefix: "k"})
		must(t, err)
		defer watch.Close()
		f.write(1)
		change, err := watch.Next(within(t, 10*time.Second))
		must(t, err)
		if change.Revision != 4 {
			t.Errorf("it is %+v", change)
		}
		defer func() {
			if recover() == nil {
				t.Error("nobody heard of the panic")
			}
		}()
		for _, err := range ks.Observe(t.Context(), "job") {
			panic(err)
		}
	})
}
