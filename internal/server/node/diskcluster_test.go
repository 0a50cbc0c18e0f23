package node_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// diskCluster runs nodes in a bubble, on directories that a test may change. Nodes may refuse to start.
type diskCluster struct {
	t       *testing.T
	network *link.Network
	root    string            // has a directory for each node
	raftLog string            // node.Config.RaftLog
	disks   map[string]vfs.FS // the real disk if absent
	nodes   map[string]*nodeProcess

	acknowledged map[string]string // values by keyspace/key
	newest       string            // the value of the last put
}

// nodeProcess is one start of a node.
type nodeProcess struct {
	*node.Node // nil if it could not be opened
	cancel     context.CancelFunc
	done       chan struct{} // closed when err is set
	err        error
}

func newDiskCluster(t *testing.T, root, raftLog string) *diskCluster {
	c := &diskCluster{
		t: t, network: link.NewNetwork(link.NetworkConfig{Latency: time.Millisecond}), root: root, raftLog: raftLog,
		disks: map[string]vfs.FS{}, nodes: map[string]*nodeProcess{}, acknowledged: map[string]string{},
	}
	t.Cleanup(func() {
		for _, p := range c.nodes {
			p.cancel()
		}
		for _, p := range c.nodes {
			<-p.done
		}
	})
	return c
}

func (c *diskCluster) dir(name string) string { return filepath.Join(c.root, name) }

// launch starts a node and does not wait. n1 founds the cluster.
func (c *diskCluster) launch(name string) *nodeProcess {
	endpoint, err := c.network.Endpoint(name)
	if err != nil {
		c.t.Fatal(err)
	}
	cfg := node.Config{
		Node: name, Data: c.dir(name), RaftLog: c.raftLog, Timing: node.Classroom,
		Network: node.Network{Endpoint: endpoint, DialSeed: c.network.DialClient},
		Storage: node.Storage{
			FS: c.disks[name], MemTable: 256 << 10, Cache: 1 << 20,
			Compaction: cp.Compaction{Bytes: 48 << 10, Interval: time.Second},
		},
	}
	if name != "n1" {
		cfg.Join = []string{"n1"}
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &nodeProcess{cancel: cancel, done: make(chan struct{})}
	c.nodes[name] = p
	if p.Node, p.err = node.Open(cfg); p.err != nil {
		close(p.done)
		return p
	}
	go func() { defer close(p.done); p.err = p.Run(ctx) }()
	return p
}

// becomesReady reports whether the node becomes ready. It returns false if the node ends first, or after 20 s.
func (p *nodeProcess) becomesReady() bool {
	if p.Node == nil {
		return false
	}
	select {
	case <-p.Ready():
	case <-p.done:
	case <-time.After(20 * time.Second):
	}
	return wake.Closed(p.Ready())
}

// ends reports whether the node ends by itself within 5 s.
func (p *nodeProcess) ends() bool {
	select {
	case <-p.done:
		return true
	case <-time.After(5 * time.Second):
		return false
	}
}

// stop stops the node if it runs, and returns the error with which it has ended.
func (p *nodeProcess) stop() error {
	p.cancel()
	<-p.done
	return p.err
}

// start starts nodes, and waits until they are ready.
func (c *diskCluster) start(names ...string) {
	c.t.Helper()
	for _, name := range names {
		c.launch(name)
	}
	c.awaitReady(names...)
}

func (c *diskCluster) awaitReady(names ...string) {
	c.t.Helper()
	for _, name := range names {
		if p := c.nodes[name]; !p.becomesReady() {
			c.t.Fatalf("%s is not ready: %v", name, p.stop())
		}
	}
}

func (c *diskCluster) stop(names ...string) {
	c.t.Helper()
	for _, name := range names {
		if err := c.nodes[name].stop(); err != nil {
			c.t.Fatalf("%s has ended with %v", name, err)
		}
	}
}

// createKeyspaces creates the keyspaces "cp" and "ap".
func (c *diskCluster) createKeyspaces() {
	c.t.Helper()
	for _, mode := range []string{"cp", "ap"} {
		request := &kvpb.CreateKeyspaceRequest{Name: mode, Mode: mode}
		if mode == "ap" {
			request.W = "majority"
		}
		if _, err := c.nodes["n1"].Admin().CreateKeyspace(c.t.Context(), request); err != nil {
			c.t.Fatal(err)
		}
	}
}

// withClient calls do with a client that calls only one node, unless at is "".
func (c *diskCluster) withClient(at string, do func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	cl, err := client.Open(ctx, client.Config{
		Seeds: slices.Sorted(maps.Keys(c.nodes)), At: at,
		Dial: func(ctx context.Context, _, addr string) (net.Conn, error) { return c.network.DialClient(ctx, addr) },
	})
	if err != nil {
		return err
	}
	defer cl.Close()
	return do(ctx, cl)
}

// write puts n values into each keyspace, of which some are large, and overwrites one.
func (c *diskCluster) write(round string, n int) {
	c.t.Helper()
	err := c.withClient("", func(ctx context.Context, cl *client.Client) error {
		for i := range n {
			for _, keyspace := range []string{"ap", "cp"} {
				key, value := fmt.Sprint(round, i), fmt.Sprintf("<%s %s %d>", keyspace, round, i)
				if i == n-1 {
					key = "last"
				} else if i%4 == 1 {
					value = strings.Repeat(value, 2000)
				}
				if _, err := cl.Keyspace(keyspace).Put(ctx, key, []byte(value)); err != nil {
					return err
				}
				c.acknowledged[keyspace+"/"+key], c.newest = value, value
			}
		}
		return nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

// readAll reads all acknowledged writes at a node. It fails the test for a wrong value, and returns the error
// of a read.
func (c *diskCluster) readAll(at string) error {
	c.t.Helper()
	return c.withClient(at, func(ctx context.Context, cl *client.Client) error {
		for path, want := range c.acknowledged {
			keyspace, key, _ := strings.Cut(path, "/")
			level := map[string]store.Level{"cp": store.Strong, "ap": store.Eventual}[keyspace]
			item, err := cl.Keyspace(keyspace).Get(ctx, key, client.At(level))
			if err != nil {
				return err
			}
			if string(item.Value) != want {
				c.t.Fatalf("%s serves %.30q for %s, and %.30q was acknowledged", at, item.Value, path, want)
			}
		}
		return nil
	})
}

func (c *diskCluster) mustReadAll(at string) {
	c.t.Helper()
	if err := c.readAll(at); err != nil {
		c.t.Fatal(err)
	}
}
