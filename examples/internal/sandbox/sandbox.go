// Package sandbox runs an example on a cluster inside its own process, so that the example needs no set-up.
// An application connects with client.Open instead.
package sandbox

import (
	"context"
	"log"
	"slices"

	"github.com/dialkv/dialkv/client/clienttest"
)

// Run starts the in-memory nodes n1, n2 and n3, calls example, and stops them. It exits the program after an error.
func Run(ctx context.Context, example func(context.Context, *clienttest.Cluster) error) {
	p := &program{ctx: ctx}
	if err := example(ctx, clienttest.Start(p, clienttest.Config{Nodes: 3})); err != nil {
		log.Fatal(err)
	}
	for _, cleanup := range slices.Backward(p.cleanups) {
		cleanup()
	}
}

// program takes the place of the test that clienttest expects.
type program struct {
	ctx      context.Context
	cleanups []func()
}

func (p *program) Helper()                           {}
func (p *program) Context() context.Context          { return p.ctx }
func (p *program) Cleanup(f func())                  { p.cleanups = append(p.cleanups, f) }
func (p *program) Errorf(format string, args ...any) { log.Fatalf(format, args...) }
func (p *program) Fatalf(format string, args ...any) { log.Fatalf(format, args...) }
