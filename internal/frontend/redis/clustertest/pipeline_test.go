package clustertest

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	kv "github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/frontend/redis"
	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// The client buffers of a node with the default memory, and with --memory 256MiB.
const (
	defaultBuffers = 512 << 20
	smallBuffers   = 48 << 20
)

// frontend is a Redis server in virtual time, whose database 0 is the keyspace app.
type frontend struct {
	t           *testing.T
	server      *redis.Server
	memory      *budget.Budget
	served      sync.WaitGroup
	connections int64
	// begin, if set, is called when a command begins to run.
	begin func()
}

// newFrontend returns a server that uses the client.
func newFrontend(t *testing.T, own *kv.Client, buffers int64) *frontend {
	t.Helper()
	f := &frontend{t: t, memory: budget.New(buffers, time.Hour)}
	f.server = redis.NewServer(redis.Config{
		Node: "n1", Keyspace: "app", Memory: f.memory, Logger: slog.New(slog.DiscardHandler),
		Client: func() *kv.Client { return own },
		Act: func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, error) {
			if f.begin != nil {
				f.begin()
			}
			return ctx, nil
		},
	})
	t.Cleanup(f.served.Wait)
	return f
}

// connect returns a connection without buffers that has selected a keyspace.
func (f *frontend) connect(keyspace string) *client {
	f.t.Helper()
	f.connections++
	here, there := net.Pipe()
	f.served.Go(func() { f.server.ServeConn(f.t.Context(), there) })
	r := newClient(f.t, here)
	_ = r.SetDeadline(time.Now().Add(time.Hour)) // the pipe is open
	r.check([2]string{"SELECT " + keyspace, "+OK"})
	return r
}

// wantNoMemoryHeld checks that idle connections have released everything but the buffer into which each may read ahead.
func (f *frontend) wantNoMemoryHeld() {
	f.t.Helper()
	time.Sleep(time.Second)
	if used := f.memory.Used(); used%budget.Small != 0 || used < 0 || used > f.connections*budget.Small {
		f.t.Errorf("%d bytes are still held", used)
	}
}

// sendAll sends commands in the background.
func (c *client) sendAll(commands []string) {
	go func() { _, _ = io.WriteString(c, strings.Join(commands, "\r\n")+"\r\n") }() // after an error answers are missing
}

func (c *client) answers(n int) (all []string) {
	c.t.Helper()
	for range n {
		all = append(all, c.Answer())
	}
	return all
}

// pipeline sends commands together, none of which must fail, and returns how long their answers took.
func (c *client) pipeline(commands []string) time.Duration {
	c.t.Helper()
	began := time.Now()
	c.sendAll(commands)
	for i, got := range c.answers(len(commands)) {
		if strings.HasPrefix(got, "-") || got == "closed" {
			c.t.Errorf("%.40s: %s", commands[i], got)
			break
		}
	}
	return time.Since(began)
}

// numbered repeats the commands n times, with the number of the repetition in place of #.
func numbered(n int, commands ...string) (all []string) {
	for i := range n {
		for _, command := range commands {
			all = append(all, strings.ReplaceAll(command, "#", fmt.Sprint(i)))
		}
	}
	return all
}

// setKeys sets the keys k0, k1 and so on to a value that may be too large for an inline command.
func (c *client) setKeys(n int, value string) {
	c.t.Helper()
	for i := range n {
		c.Send(redistest.Bulk("SET", fmt.Sprint("k", i), value))
		if got := c.Answer(); got != "+OK" {
			c.t.Fatal(got)
		}
	}
}

func TestPipelineCostsTheRoundTripsOfItsLongestChain(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		const roundTrip = 80 * time.Millisecond
		c := clienttest.Start(t, clienttest.Config{})
		c.Create(clienttest.Keyspace{Name: "app", Mode: store.CP})
		c.Slow("*", roundTrip/2)
		time.Sleep(10 * time.Second)
		own := c.At(c.Leader("app", "first"))
		for _, test := range []struct {
			name     string
			buffers  int64
			commands []string
			want     time.Duration
		}{
			{"SET and EXPIRE for 16 keys", defaultBuffers, numbered(16, "SET k# v", "EXPIRE k# 100"), 2},
			{"100 SETs at a small node", smallBuffers, numbered(100, "SET k# v"), 1},
			{"other short answers", smallBuffers, numbered(20, "INCR a#", "DEL b# c#", "MSET d# 1 e# 2", "SET f# v NX", "SETEX g# 100 v"), 1},
			{"100 GETs, which first expect large values", smallBuffers, numbered(100, "GET k#"), 2},
			{"one busy key", smallBuffers, numbered(5, "INCR n", "SET a# v", "SET b# v"), 5},
			{"a chain through several keys", smallBuffers, []string{"SET a 1", "SET c 1", "MSET a 2 b 2", "SET c 2", "DEL b d", "SET c 3"}, 3},
		} {
			f := newFrontend(t, own, test.buffers)
			r := f.connect("app")
			r.check([2]string{"SET first v", "+OK"})
			if took := r.pipeline(test.commands); took.Round(roundTrip) != test.want*roundTrip {
				t.Errorf("%s: %.1f round trips, want %d", test.name, float64(took)/float64(roundTrip), test.want)
			}
			f.wantNoMemoryHeld()
		}
	})
}

func TestUnexpectedlyLargeReadsAreRepeatedTogether(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		const count, delay = 60, time.Second
		c := clienttest.Start(t, clienttest.Config{Nodes: 1})
		c.Create(clienttest.Keyspace{Name: "app", Mode: store.CP})
		f := newFrontend(t, c.Client(), 4<<20) // a pipeline has space for about eight of the values
		r := f.connect("app")
		r.setKeys(count, strings.Repeat("v", 100_000))
		r.pipeline(numbered(10, "GET absent#"))
		f.begin = func() { time.Sleep(delay) }
		if took := r.pipeline(numbered(count, "GET k#")); took > count/5*delay {
			t.Errorf("%d reads took as long as %d in a row", count, took/delay)
		}
		f.wantNoMemoryHeld()
	})
}

func liveBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestUnreadLargeAnswersTakeLimitedMemory(t *testing.T) {
	linktest.Large(t)
	for name, test := range map[string]struct {
		smallReads int
		command    string
		mostRuns   int64 // of each command
	}{
		"reads":                   {1, "GET k#", 1},
		"reads after small reads": {50, "GET k#", 2},
		"writes":                  {50, "GETEX k# PERSIST", 1},
		"SET with GET":            {50, "SET k# v GET", 1},
	} {
		t.Run(name, func(t *testing.T) {
			clienttest.Bubble(t, func(t *testing.T) {
				const count, buffers = 32, 16 << 20
				c := clienttest.Start(t, clienttest.Config{Nodes: 1})
				c.Create(clienttest.Keyspace{Name: "app", Mode: store.CP})
				f := newFrontend(t, c.Client(), buffers)
				var runs atomic.Int64
				f.begin = func() { runs.Add(1) }
				silent, other := f.connect("app"), f.connect("app")
				value := strings.Repeat("v", store.MaxValue)
				other.setKeys(count, value)
				other.pipeline(numbered(count, "GET k#")) // fills the node's block cache, which is on the same heap
				silent.pipeline(numbered(test.smallReads, "GET absent#"))
				time.Sleep(time.Second)

				before := liveBytes()
				runs.Store(0)
				silent.sendAll(numbered(count, test.command))
				time.Sleep(3 * time.Second)
				if used, live := f.memory.Used(), liveBytes()-before; used > buffers/2 || live > buffers {
					t.Errorf("the unread answers count as %d bytes, and the heap has grown by %d", used, live)
				}
				other.pipeline(numbered(2, "GET k3#"))
				runs.Add(-2)

				for i := range count {
					if got := silent.Answer(); got != value {
						t.Fatalf("answer %d is %.200s", i, got)
					}
				}
				if runs.Load() > count*test.mostRuns {
					t.Errorf("%d commands ran %d times", count, runs.Load())
				}
				f.wantNoMemoryHeld()
			})
		})
	}
}

func TestRepeatedReadPrecedesLaterWrites(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		const count = 12
		c := clienttest.Start(t, clienttest.Config{Nodes: 1})
		c.Create(clienttest.Keyspace{Name: "app", Mode: store.CP})
		f := newFrontend(t, c.Client(), 1<<20)
		var runs atomic.Int64
		f.begin = func() {
			runs.Add(1)
			time.Sleep(time.Millisecond) // so that all reads begin before one finds a large value
		}
		r, value := f.connect("app"), strings.Repeat("v", 100_000)
		r.setKeys(count, value)
		r.pipeline(numbered(50, "GET absent#"))

		runs.Store(0)
		r.sendAll(numbered(count, "GET k#", "DEL k#"))
		time.Sleep(time.Second)
		for i := range count {
			if got := r.Answer() + r.Answer(); got != value+":1" {
				t.Fatalf("key %d: %.200s", i, got)
			}
		}
		if runs.Load() == 2*count {
			t.Error("no read was repeated")
		}
		f.wantNoMemoryHeld()
	})
}

// The 800 commands of redis-benchmark -c 50 -P 16 wait before their timeouts begin.
func TestDeepPipelinesOfManyConnectionsWaitForTheirTurn(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		const connections, depth, workers = 50, 16, 256
		c := clienttest.Start(t, clienttest.Config{})
		c.Create(clienttest.Keyspace{Name: "app", Mode: store.CP})
		f := newFrontend(t, c.Client(), smallBuffers)
		var begun atomic.Int64
		f.begin = func() { begun.Add(1) }
		var clients []*client
		for range connections {
			clients = append(clients, f.connect("app"))
		}
		for _, node := range c.Nodes() {
			c.SlowDisk(node, 200*time.Millisecond)
		}

		begun.Store(0)
		var running sync.WaitGroup
		for i, r := range clients {
			running.Go(func() { r.pipeline(numbered(depth, fmt.Sprintf("SET k%d-# v", i))) })
		}
		time.Sleep(100 * time.Millisecond)
		if n := begun.Load(); n < workers || n > workers+connections {
			t.Errorf("%d commands run, want %d and at most one more for each connection", n, workers)
		}
		running.Wait()
		f.wantNoMemoryHeld()
	})
}

func TestPipelinesWithoutAMajorityBlockNoOtherKeyspace(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		const connections, keys = 6, 60
		c := clienttest.Start(t, clienttest.Config{})
		c.Create(clienttest.Keyspace{Name: "app", Mode: store.CP})
		c.Create(clienttest.Keyspace{Name: "carts", Mode: store.AP})
		node := c.Leader("app", "k")
		f := newFrontend(t, c.At(node), smallBuffers)
		carts := f.connect("carts")
		var blocked []*client
		for range connections {
			blocked = append(blocked, f.connect("app"))
		}

		c.Isolate(node)
		for i, r := range blocked {
			r.sendAll(numbered(keys, fmt.Sprintf("INCR k%d-#", i), fmt.Sprintf("INCR k%d-#", i)))
		}
		time.Sleep(10 * time.Millisecond)
		if took := carts.pipeline(numbered(20, "SET k# v", "GET k#")); took > 500*time.Millisecond {
			t.Errorf("a pipeline on ap took %v", took)
		}
		time.Sleep(7 * time.Second)
		c.Heal()

		var answers [][]string
		for _, r := range blocked {
			answers = append(answers, r.answers(2*keys))
		}
		c.Settle()
		failed := 0
		for i, r := range blocked {
			for key := range keys {
				pair := answers[i][2*key : 2*key+2]
				least, most := appliedOf(t, pair)
				failed += len(pair) - least
				var got int
				if _, err := fmt.Sscanf(r.Do(fmt.Sprintf("INCRBY k%d-%d 0", i, key)), ":%d", &got); err != nil || got < least || got > most {
					t.Fatalf("the key is %d (%v) after %q", got, err, pair)
				}
			}
		}
		if failed == 0 {
			t.Error("no command has failed")
		}
		f.wantNoMemoryHeld()
	})
}

// appliedOf returns how many increments of a new key may have been applied. Each must have seen the earlier ones.
func appliedOf(t *testing.T, answers []string) (least, most int) {
	t.Helper()
	for _, got := range answers {
		var n int
		switch _, err := fmt.Sscanf(got, ":%d", &n); {
		case err == nil && n > least && n <= most+1:
			least, most = least+1, most+1
		case strings.HasPrefix(got, "-UNKNOWN"):
			most++
		case !strings.HasPrefix(got, "-TRYAGAIN"):
			t.Fatalf("the answers are %q", answers)
		}
	}
	return least, most
}
