package operatortest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/backups"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/faults"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/operations"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/setup"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// world is a cluster with its machines, its clients, and the record of their writes.
type world struct {
	t       *testing.T
	cluster *localcluster.Memory
	client  *client.Client // lives as long as the world
	ledger  *ledger
	began   time.Time

	power chan struct{} // held while a node is started or stopped; a mutex would stop the virtual clock
	late  sync.WaitGroup

	mu       sync.Mutex
	joined   []string
	gone     map[string]bool // machines that the operator cannot bring back
	small    string          // the node that was added with a small disk, if any
	enlarged bool            // the operator has made room on it
	added    int             // nodes so far
	restored bool            // a keyspace was filled from a backup, which takes no care of free space
}

// newWorld starts a cluster of a drawn size, with a cp and an ap keyspace.
func newWorld(t *testing.T, seed uint64, r *rand.Rand) *world {
	cfg := localcluster.MemoryConfig{
		Nodes: pick(r, []int{2, 3, 3, 3, 4, 5}), Seed: seed, Latency: time.Millisecond, Jitter: time.Millisecond,
		OldFormat: r.IntN(5) == 0,
	}
	if *nodeLogs {
		cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	}
	cluster, err := localcluster.NewMemory(t.Context(), cfg)
	must(t, err)
	w := &world{
		t: t, cluster: cluster, began: time.Now(), power: make(chan struct{}, 1),
		joined: cluster.Nodes(), gone: map[string]bool{}, added: cfg.Nodes,
	}
	t.Cleanup(func() {
		w.late.Wait()
		_ = cluster.Close() // it reports the nodes that have ended because they were removed
	})
	w.client = w.openClient()
	t.Cleanup(func() { must(t, w.client.Close()) })
	w.ledger = newLedger(t.TempDir())
	for _, k := range []client.KeyspaceConfig{
		{Name: "orders", Mode: store.CP},
		{Name: "carts", Mode: store.AP, W: pick(r, []store.W{store.WLocal, store.WMajority})},
	} {
		k.Groups, k.Replicas = 1+r.Uint32N(3), min(pick(r, []uint32{1, 2, 3, 3}), uint32(cfg.Nodes))
		w.logf("%d nodes, old format %v: %+v", cfg.Nodes, cfg.OldFormat, k)
		_, err := w.client.CreateKeyspace(t.Context(), k)
		must(t, err)
		w.ledger.keyspaces = append(w.ledger.keyspaces, k)
	}
	return w
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (w *world) logf(format string, args ...any) {
	fmt.Fprintf(w.t.Output(), "%7.3fs %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
}

func (w *world) openClient() *client.Client {
	c, err := w.cluster.Client(w.t.Context(), "")
	must(w.t, err)
	return c
}

// result is the outcome of a command.
type result struct {
	out, messages string // standard output and standard error
	err           error
}

// refused reports whether the command says that it has changed nothing.
func (r result) refused() bool {
	return r.err != nil && strings.Contains(r.err.Error(), "nothing was changed")
}

// kvctl runs a command line, and records in the ledger which losses it announces.
func (w *world) kvctl(format string, args ...any) result {
	line := fmt.Sprintf(format, args...)
	w.logf("$ kvctl %s", line)
	words := strings.Fields(line)
	announced := w.expectLosses(words)
	r := w.execute(words)
	announced(r)
	if r.err == nil && words[1] == "add" {
		w.mu.Lock()
		w.joined = append(w.joined, words[2])
		w.mu.Unlock()
	}
	if r.err != nil {
		w.logf("  %s: %v; try: %s", line, r.err, store.AsError(r.err).Try)
	} else {
		w.logf("  %s: done", line)
	}
	return r
}

// commandLimit ends commands that have no time limit of their own.
const commandLimit = 3 * time.Minute

func (w *world) execute(words []string) result {
	var out, messages bytes.Buffer
	ui := &cli.Console{In: strings.NewReader(""), Out: &out, Err: &messages, Getenv: func(string) string { return "" }}
	selector := target.NewSelector(ui.Getenv)
	selector.Demo = w.cluster
	commands := setup.New(ui, selector)
	root := &cobra.Command{Use: "kvctl", SilenceErrors: true, SilenceUsage: true}
	root.PersistentFlags().StringVarP(&ui.Output, "output", "o", "table", "")
	root.AddCommand(
		commands.Cluster(), commands.Keyspace(), backups.Command(ui, selector), operations.New(ui, selector).Doctor(),
		faults.New(ui, selector).Node(commands.NodeList(), commands.NodeRecover()),
	)
	root.SetArgs(words)
	ctx, cancel := context.WithTimeout(w.t.Context(), commandLimit)
	defer cancel()
	err := root.ExecuteContext(ctx)
	return result{out.String(), messages.String(), err}
}

// withPower calls do while no other node is started or stopped.
func (w *world) withPower(do func()) {
	w.power <- struct{}{}
	defer func() { <-w.power }()
	do()
}

func (w *world) isGone(node string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.gone[node]
}

// remaining returns the nodes whose machines are not gone.
func (w *world) remaining() []string { return slices.DeleteFunc(w.cluster.Nodes(), w.isGone) }

// hasJoined reports whether the node is one of the first ones, or the command that added it has succeeded.
func (w *world) hasJoined(node string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Contains(w.joined, node)
}

func (w *world) runs(node string) bool { return w.cluster.Ended(node) == nil }

// wasRemoved reports whether the node has ended because the cluster refuses it.
func (w *world) wasRemoved(node string) bool { return errors.Is(w.cluster.Ended(node), store.Denied) }

// stopped returns the nodes that do not run, and that the operator can start.
func (w *world) stopped() []string {
	return slices.DeleteFunc(w.remaining(), func(node string) bool { return w.runs(node) || w.wasRemoved(node) })
}

func (w *world) kill(node string) {
	w.withPower(func() {
		w.logf("%s is killed", node)
		_ = w.cluster.Kill(w.t.Context(), node) // it may be down already
	})
}

// lose destroys the machine of a node and reports whether it did. It spares the last member of the cluster.
func (w *world) lose(node string) (lost bool) {
	w.withPower(func() {
		isOtherMember := func(other string) bool { return other != node && w.hasJoined(other) && !w.wasRemoved(other) }
		if w.isGone(node) || !slices.ContainsFunc(w.remaining(), isOtherMember) {
			return
		}
		w.logf("%s is lost", node)
		w.mu.Lock()
		w.gone[node], lost = true, true
		w.mu.Unlock()
		_ = w.cluster.Kill(w.t.Context(), node) // it may be down already
	})
	return lost
}

// restart starts a node, or stops and starts it. It does not wait until the node is ready, because that may
// need other nodes.
func (w *world) restart(node string) {
	w.withPower(func() {
		if w.isGone(node) {
			return
		}
		w.logf("%s is started", node)
		if w.cluster.DiskOverflows(node) > 0 {
			w.cluster.SetDiskSize(node, 0) // its log says that the disk is full
		}
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Millisecond)
		defer cancel()
		_ = w.cluster.Restart(ctx, node)
	})
}

// nextName returns the name for a new node.
func (w *world) nextName() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.added++
	return fmt.Sprintf("n%d", w.added)
}
