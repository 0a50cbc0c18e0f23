//go:build js && wasm

// Command sitecluster runs three production nodes, with an in-memory network and in-memory disks, and the
// server of their page in a worker of a browser. Package tests/site compiles it for the static site.
//
// The nodes run in virtual time, in a testing/synctest bubble. It passes while real time does: see clock. On
// a slow machine it passes more slowly, so that no deadline comes too early.
package main

import (
	"context"
	"encoding/json"
	"os"
	"syscall/js"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/teaching/challenge"
	"github.com/dialkv/dialkv/store"
)

const startTimeout = time.Minute // of virtual time, for the nodes to be ready

func main() {
	ctx := context.Background()
	w := &worker{clock: newClock()}
	w.listen(ctx)
	os.Args = os.Args[:1] // testing.Main parses the rest
	run := func(t *testing.T) {
		synctest.Test(t, func(*testing.T) {
			if err := w.run(ctx); err != nil {
				post(map[string]any{"failed": err.Error()})
			}
		})
	}
	// synctest.Test needs a *testing.T, and testing.Main makes one outside of go test.
	testing.Main(func(string, string) (bool, error) { return true, nil }, []testing.InternalTest{{Name: "cluster", F: run}}, nil, nil)
}

// run starts the nodes and serves their page until the browser ends the worker.
func (w *worker) run(ctx context.Context) error {
	w.clock.set()
	starting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	cluster, err := start(starting)
	if err != nil {
		return err
	}
	h, err := homework()
	if err != nil {
		return err
	}
	challenges := challenge.NewServer(challenge.Config{Homework: h, RunCheck: w.clock.do})
	go func() { _ = challenges.Run(ctx) }() // it never ends
	const why = "the nodes share one program, which cannot pause one of them"
	page := webui.New(webui.Config{
		Name: "in your browser", Cluster: cluster, Breaker: cluster, Judge: judge{w.clock}, Challenges: challenges.Handler(),
		Cannot: map[string]string{"pause": why, "resume": why},
	})
	go func() { _ = page.Run(ctx) }() // it never ends
	w.handler = page.Handler()
	post(map[string]any{"ready": true})
	w.clock.serve()
	return nil
}

// homework returns the homework that package site has put into the worker, or else the built-in challenges.
func homework() (h challenge.Homework, err error) {
	err = json.Unmarshal([]byte(js.Global().Get("homework").String()), &h)
	if err == nil && h.Name == "" {
		h.Challenges, err = challenge.Builtin()
	}
	return h, err
}

// start starts the nodes and creates the keyspaces that kvctl demo has.
func start(ctx context.Context) (*localcluster.Memory, error) {
	cluster, err := localcluster.NewMemory(ctx, localcluster.MemoryConfig{
		Nodes: 3, Seed: uint64(time.Now().UnixNano()), Latency: time.Millisecond, Jitter: time.Millisecond / 2,
	})
	if err != nil {
		return nil, err
	}
	c, err := cluster.Client(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, k := range []client.KeyspaceConfig{
		{Name: "carts", Mode: store.AP, Policy: store.Siblings}, {Name: "orders", Mode: store.CP},
	} {
		if _, err := c.CreateKeyspace(ctx, k); err != nil {
			return nil, err
		}
	}
	return cluster, c.Close()
}

// post sends a message to the page.
func post(message map[string]any) { js.Global().Call("postMessage", message) }
