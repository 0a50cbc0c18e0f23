package system

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

// The limits of the nodes, and what SECURITY.md derives from them.
const (
	nodeMemory  = 128 << 20
	nodeFiles   = 1024
	maxResident = nodeMemory * 3 / 2
	maxBuffers  = 16 << 20 * 3 / 2
	// maxGoroutines allows for the open calls, and for those that serve them.
	maxGoroutines = 2 * 2048 * 3 / 2
)

var misbehaviors = []struct {
	name string
	do   misbehavior
}{
	{"idle", staysIdle},
	{"stalls while it sends", stallsSending},
	{"trickles while it sends", tricklesSending},
	{"stalls while it reads", stallsReading},
	{"trickles while it reads", tricklesReading},
	{"floods", floods},
}

// One client misbehaves in every way with every protocol. Its 30 connections ask for more than the node's buffers.
func TestOneClientHarmsNoOther(t *testing.T) {
	linktest.Large(t)
	h := startNeighborhood(t)
	for _, m := range misbehaviors {
		for _, r := range h.routes {
			t.Run(m.name+"/"+r.name, func(t *testing.T) {
				if m.name == "floods" {
					linktest.Long(t) // it needs both cores
				}
				h.endure(t, m.do, 30, 0, r)
			})
		}
	}
}

func TestHundredConnectionsHarmNoOtherForAMinute(t *testing.T) {
	linktest.Long(t)
	h := startNeighborhood(t)
	for _, m := range misbehaviors {
		t.Run(m.name, func(t *testing.T) { h.endure(t, m.do, 100, time.Minute, h.routes...) })
	}
}

// The node can open no file while it gets enough writes for several new logs and tables.
func TestNodeOutlivesALackOfFiles(t *testing.T) {
	linktest.Large(t)
	h := startNeighborhood(t)
	n1, orders := h.nodes[0], h.client(t, "127.0.0.1").Keyspace("orders")
	put := func(timeout time.Duration) error {
		_, err := orders.Put(t.Context(), "large", largeValue, client.WithTimeout(timeout))
		return err
	}
	limitFiles := func(n uint64) {
		if err := unix.Prlimit(n1.pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: n, Max: nodeFiles}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := put(time.Minute); err != nil { // connects
		t.Fatal(err)
	}
	limitFiles(0)
	for _, addr := range []string{h.grpc, h.api, h.redis} { // each listener fails to accept it
		conn, err := dialFrom(t.Context(), "127.0.0.1", addr)
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.Close()
	}
	for i := 0; put(time.Second) == nil; i++ {
		if i == 100 {
			t.Fatal("the node needs no new file")
		}
	}
	limitFiles(nodeFiles)
	if err := put(time.Minute); err != nil {
		t.Fatal(err)
	}
	h.makeSmallCalls(t, "127.0.0.1")
}

// neighborhood is the node n1 with the keyspace orders, and a node n2 that forwards connections to it.
type neighborhood struct {
	nodes            []smallNode
	grpc, api, redis string // the addresses of n1
	routes           []route
}

func startNeighborhood(t *testing.T) *neighborhood {
	h := &neighborhood{grpc: linktest.FreeAddr(t), api: linktest.FreeAddr(t), redis: linktest.FreeAddr(t)}
	seed := linktest.FreeAddr(t)
	h.nodes = append(h.nodes, startSmallNode(t, "n1", "--listen", h.grpc, "--api", h.api, "--redis", h.redis, "--redis-keyspace", "orders", "--new-cluster"))
	output(t, t.TempDir(), kvctl(t), "keyspace", "create", "orders", "--mode", "cp", "--replicas", "1", "--seeds", h.grpc, "--timeout", "1m")
	h.nodes = append(h.nodes, startSmallNode(t, "n2", "--listen", seed, "--join", h.grpc))
	orders := h.client(t, "127.0.0.1").Keyspace("orders")
	if _, err := orders.Put(t.Context(), "large", largeValue, client.WithTimeout(time.Minute)); err != nil {
		t.Fatal(err)
	}
	h.routes = []route{
		{name: "HTTP", addr: h.api, speaker: func() speaker { return httpSpeaker{} }},
		{name: "Redis", addr: h.redis, speaker: func() speaker { return redisSpeaker{} }},
	}
	for _, r := range []route{{name: "unary", speaker: unarySpeaker}, {name: "shared stream", speaker: sharedStreamSpeaker}, {name: "watch", speaker: watchSpeaker}} {
		r.addr = h.grpc
		h.routes = append(h.routes, r, route{name: r.name + ", forwarded", speaker: r.speaker, addr: seed, forwarded: true})
	}
	return h
}

// endure lets connections misbehave for at least the given time, and for as long as the neighbors need. Nothing
// that they hold is released before that, so a neighbor that had to wait for it would fail.
func (h *neighborhood) endure(t *testing.T, do misbehavior, conns int, least time.Duration, routes ...route) {
	var idle, peak []resources
	for _, n := range h.nodes {
		n.resetPeak(t)
		idle = append(idle, n.resources(t))
	}
	peak = slices.Clone(idle)

	ctx, cancel := context.WithCancel(t.Context())
	var begun, running sync.WaitGroup
	stop := func() {
		cancel()
		running.Wait()
	}
	defer stop()
	for i := range conns {
		begun.Add(1)
		running.Go(func() { routes[i%len(routes)].misbehave(ctx, do, sync.OnceFunc(begun.Done)) })
	}
	begun.Wait()

	var latencies []time.Duration
	for round, end := 0, time.Now().Add(least); !t.Failed() && (round < 3 || time.Now().Before(end)); round++ {
		for _, source := range []string{"127.0.0.1", "127.0.0.2"} {
			latencies = append(latencies, h.makeSmallCalls(t, source)...)
		}
		for i, n := range h.nodes {
			peak[i] = peak[i].max(n.resources(t))
		}
	}
	stop()

	slices.Sort(latencies)
	t.Logf("%d small calls: median %v, longest %v", len(latencies), latencies[len(latencies)/2], slices.Max(latencies))
	for i, n := range h.nodes {
		t.Logf("peak of n%d: %v", i+1, peak[i])
		limit := resources{resident: maxResident, buffers: maxBuffers, goroutines: maxGoroutines, files: nodeFiles / 2, sockets: nodeFiles * 3 / 8}
		if peak[i].max(limit) != limit {
			t.Errorf("n%d exceeds %v", i+1, limit)
		}
		n.awaitRelease(t, idle[i])
	}
}

// client returns a client that connects from an address.
func (h *neighborhood) client(t *testing.T, source string) *client.Client {
	c, err := client.Open(t.Context(), client.Config{
		Seeds: []string{h.grpc}, Timeout: neighborTimeout,
		Dial: func(ctx context.Context, _, addr string) (net.Conn, error) { return dialFrom(ctx, source, addr) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// neighborTimeout is generous for a busy machine, and below the timeouts with which a node closes a stalled connection.
const neighborTimeout = 14 * time.Second

func dialFrom(ctx context.Context, source, addr string) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}
	return d.DialContext(ctx, "tcp", addr)
}

// makeSmallCalls connects from an address with each protocol, and writes and reads 2 kB. It returns the latencies.
func (h *neighborhood) makeSmallCalls(t *testing.T, source string) (latencies []time.Duration) {
	value := strings.Repeat("v", 2000)
	call := func(name string, do func() error) {
		began := time.Now()
		if err := do(); err != nil {
			t.Errorf("%s from %s: %v", name, source, err)
		}
		latencies = append(latencies, time.Since(began))
	}
	connect := func(addr string) net.Conn {
		conn, err := dialFrom(t.Context(), source, addr)
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}

	c := h.client(t, source)
	defer c.Close()
	keyspace := c.Keyspace("orders")
	call("put", func() error {
		_, err := keyspace.Put(t.Context(), "small", []byte(value))
		return err
	})
	call("get", func() error {
		_, err := keyspace.Get(t.Context(), "small")
		return err
	})

	web := connect(h.api)
	defer web.Close()
	responses := bufio.NewReader(web)
	for method, body := range map[string]string{http.MethodPut: value, http.MethodGet: ""} {
		call("HTTP "+method, func() error {
			fmt.Fprintf(web, "%s /v1/keyspaces/orders/keys/small HTTP/1.1\r\nHost: localhost\r\nKv-Timeout: %v\r\nContent-Length: %d\r\n\r\n%s", method, neighborTimeout, len(body), body)
			response, err := http.ReadResponse(responses, nil)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			text, err := io.ReadAll(response.Body)
			if response.StatusCode != http.StatusOK {
				return fmt.Errorf("%s %s", response.Status, text)
			}
			return err
		})
	}

	conn := connect(h.redis)
	defer conn.Close()
	redis := redistest.NewClient(t, conn)
	for _, step := range [][2]string{{"SET small " + value, "+OK"}, {"GET small", value}} {
		call("Redis "+step[0][:3], func() error {
			if got := redis.Do(step[0]); got != step[1] {
				return fmt.Errorf("the reply is %.200s", got)
			}
			return nil
		})
	}
	return latencies
}

// smallNode is a process with little memory and few files.
type smallNode struct {
	admin string
	pid   int
}

func startSmallNode(t *testing.T, name string, flags ...string) smallNode {
	dir := t.TempDir()
	program, pidFile := filepath.Join(dir, "node.sh"), filepath.Join(dir, "pid")
	script := fmt.Sprintf("#!/bin/sh\nulimit -n %d\necho $$ >'%s'\nexec '%s' \"$@\"\n", nodeFiles, pidFile, kvctl(t))
	if err := os.WriteFile(program, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	n := smallNode{admin: linktest.FreeAddr(t)}
	process := &handNode{flags: []string{"--id", name, "--data", filepath.Join(dir, "data"), "--gossip", linktest.FreeAddr(t), "--admin", n.admin, "--memory", "128MiB"}}
	process.start(t, program, flags...)
	pid, err := os.ReadFile(pidFile)
	if err != nil {
		t.Fatal(err)
	}
	if n.pid, err = strconv.Atoi(strings.TrimSpace(string(pid))); err != nil {
		t.Fatal(err)
	}
	return n
}

// resources is what a node holds. resident is the peak since resetPeak. files includes the sockets.
type resources struct{ resident, buffers, goroutines, files, sockets int }

func (r resources) max(o resources) resources {
	return resources{max(r.resident, o.resident), max(r.buffers, o.buffers), max(r.goroutines, o.goroutines), max(r.files, o.files), max(r.sockets, o.sockets)}
}

func (r resources) String() string {
	return fmt.Sprintf("%d MiB resident, %.1f MiB of buffers, %d goroutines, %d files, %d sockets",
		r.resident>>20, float64(r.buffers)/(1<<20), r.goroutines, r.files, r.sockets)
}

// resetPeak resets VmHWM: see proc_pid_clear_refs(5).
func (n smallNode) resetPeak(t *testing.T) {
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", n.pid), []byte("5"), 0); err != nil {
		t.Fatal(err)
	}
}

func (n smallNode) resources(t *testing.T) resources {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.pid))
	if err != nil {
		t.Fatalf("the node has exited: %v", err)
	}
	response, err := http.Get("http://" + n.admin + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	number := func(text []byte, name string) int {
		_, rest, _ := bytes.Cut(text, []byte("\n"+name))
		line, _, _ := bytes.Cut(rest, []byte("\n"))
		words := strings.Fields(strings.TrimSuffix(string(line), " kB"))
		if len(words) == 0 {
			t.Fatalf("the node does not report %s", name)
		}
		value, err := strconv.ParseFloat(words[len(words)-1], 64)
		if err != nil {
			t.Fatal(err)
		}
		return int(value)
	}
	return resources{
		resident: number(status, "VmHWM") << 10, buffers: number(metrics, "kv_node_buffer_bytes"),
		goroutines: number(metrics, "go_goroutines"), files: number(metrics, "process_open_fds"), sockets: n.sockets(t),
	}
}

func (n smallNode) sockets(t *testing.T) (count int) {
	descriptors, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", n.pid))
	if err != nil {
		t.Fatal(err)
	}
	for _, descriptor := range descriptors {
		target, _ := os.Readlink(descriptor) // it may have been closed
		if strings.HasPrefix(target, "socket:") {
			count++
		}
	}
	return count
}

// awaitRelease waits until the node holds no more than when it was idle. Its own connections may have grown,
// and the values that it has stored need files.
func (n smallNode) awaitRelease(t *testing.T, idle resources) {
	const slack = 20
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	for range time.Tick(20 * time.Millisecond) {
		now := n.resources(t)
		if now.buffers == 0 && now.goroutines <= idle.goroutines+slack && now.sockets <= idle.sockets+slack {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("the node still has %v; before, it had %v", now, idle)
		}
	}
}
