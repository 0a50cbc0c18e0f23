package main

import (
	"context"
	"crypto/tls"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/server/node/nodetest"
)

// reopened is a cluster on the data directories of a fixture. Its network is in memory, so all nodes have new
// addresses. Its disks are real, because the log of the catalog is a file of bbolt.
type reopened struct {
	localcluster.Cluster // nil: the tests neither inject faults nor change the nodes

	network *link.Network
	nodes   []string
	conns   map[string]*grpc.ClientConn
	certs   string // of the administrator; empty if the release has no certificates
	token   string // replaces the certificate of clients
}

// reopen starts the nodes, which run until the test ends.
func (f *fixture) reopen(t *testing.T, nodes []string) *reopened {
	c := &reopened{nodes: nodes, conns: map[string]*grpc.ClientConn{}}
	certsOf := func(string) string { return "" }
	network := link.NetworkConfig{Latency: time.Millisecond}
	if f.has("token") {
		c.certs = filepath.Join(f.dir, "cluster/_certs/user")
		certsOf = func(name string) string { return filepath.Join(f.dir, "cluster/_certs/nodes", name) }
		network.ClientTLS = func(name string) *tls.Config { return tlsConfig(t, certsOf(name)) }
	}
	c.network = link.NewNetwork(network)
	for _, name := range nodes {
		endpoint, err := c.network.Endpoint(name)
		if err != nil {
			t.Fatal(err)
		}
		_, stop := nodetest.Run(t, node.Config{
			Node: name, Data: filepath.Join(f.dir, "cluster", name, "data"),
			Join:    slices.DeleteFunc(slices.Clone(nodes), func(other string) bool { return other == name }),
			Network: node.Network{Endpoint: endpoint, DialSeed: c.network.DialClient, Certs: certsOf(name)},
			Storage: node.Storage{MemTable: 4 << 20, Cache: 1 << 20, CheckCaches: true},
		})
		t.Cleanup(func() {
			if err := stop(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
		c.connect(t, name)
	}
	return c
}

// connect opens the connection of Admin and KV.
func (c *reopened) connect(t *testing.T, name string) {
	conn, err := protocol.Dial(name, func(ctx context.Context, _ string) (net.Conn, error) {
		raw, err := c.network.DialClient(ctx, name)
		if err != nil || c.certs == "" {
			return raw, err
		}
		return certs.Secure(ctx, raw, tlsConfig(t, c.certs), "")
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	c.conns[name] = conn
}

func tlsConfig(t *testing.T, dir string) *tls.Config {
	files, err := certs.Open(dir)
	if err != nil {
		t.Error(err)
		return new(tls.Config)
	}
	return files.Config()
}

func (c *reopened) Nodes() []string { return slices.Clone(c.nodes) }

func (c *reopened) Outside() (client.Config, error) {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return c.network.DialClient(ctx, addr) }
	return client.Config{Seeds: c.Nodes(), Dial: dial, Certs: c.certs, Token: c.token}, nil
}

func (c *reopened) Client(ctx context.Context, at string) (*client.Client, error) {
	cfg, _ := c.Outside()
	cfg.At = at
	return client.Open(ctx, cfg)
}

func (c *reopened) Admin(name string) (kvpb.AdminClient, error) {
	return kvpb.NewAdminClient(c.conns[name]), nil
}

func (c *reopened) KV(name string) (kvpb.KVClient, error) {
	return kvpb.NewKVClient(c.conns[name]), nil
}
