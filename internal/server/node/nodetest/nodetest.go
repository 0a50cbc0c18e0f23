// Package nodetest runs nodes in the process of a test.
package nodetest

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
)

// Run runs a node until the test ends or stop is called. stop returns the error of the node.
func Run(t *testing.T, cfg node.Config) (n *node.Node, stop func() error) {
	t.Helper()
	n, err := node.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	return n, func() error { cancel(); return <-done }
}

// Start is like Run, but waits until the node is ready.
func Start(t *testing.T, cfg node.Config) (n *node.Node, stop func() error) {
	t.Helper()
	n, stop = Run(t, cfg)
	select {
	case <-n.Ready():
	case <-time.After(20 * time.Second):
		t.Fatalf("%s is not ready", cfg.Node)
	}
	return n, stop
}

// CreateKeyspace creates a keyspace through the node n1 of a network in memory.
func CreateKeyspace(t *testing.T, network *link.Network, r *kvpb.CreateKeyspaceRequest) {
	t.Helper()
	conn, err := protocol.Dial("n1", func(ctx context.Context, _ string) (net.Conn, error) { return network.DialClient(ctx, "n1") })
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := kvpb.NewAdminClient(conn).CreateKeyspace(t.Context(), r); err != nil {
		t.Fatal(err)
	}
}
