// Package nodetest runs nodes in the process of a test.
package nodetest

import (
	"context"
	"testing"
	"time"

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
