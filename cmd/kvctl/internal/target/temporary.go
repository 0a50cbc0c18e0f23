package target

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/nodeflags"
	"github.com/dialkv/dialkv/internal/text/format"
)

// StartTimeout is the time limit for starting a cluster that kvctl creates for its own use.
const StartTimeout = time.Minute

// Temporary describes a cluster that a command starts for itself, and deletes when it ends.
type Temporary struct {
	World string // local (in this process), procs or netns
	Nodes int
	// OldFormat starts the cluster at clusterversion.Oldest, with an upgrade to finish.
	OldFormat bool

	Memory    localcluster.MemoryConfig // local: the rest of the configuration
	Plain     bool                      // procs, netns: the nodes have no certificates
	Protocols bool                      // local: the nodes serve the HTTP API and the Redis protocol, as those of procs do
	Latency   time.Duration             // procs: the one-way delay of every link between two nodes
}

// Run starts the cluster, calls do with it, and closes it.
func (t Temporary) Run(ctx context.Context, ui *cli.Console, do func(localcluster.Cluster) error) error {
	ui.Progress("starting %s", format.Count(t.Nodes, "node"))
	starting, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	if t.World == "local" {
		t.Memory.OldFormat = t.OldFormat
		c, err := localcluster.NewMemory(starting, t.Memory)
		if err != nil {
			return err
		}
		if t.Protocols {
			return useAndClose(localcluster.Piped{Memory: c}, do)
		}
		return useAndClose(c, do)
	}
	dir, err := os.MkdirTemp("", "kvctl-check-")
	if err != nil {
		return fmt.Errorf("check: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	home := func(name string) string { return map[string]string{"KV_HOME": filepath.Join(dir, "home")}[name] }
	r, err := localcluster.OpenRegistry(home)
	if err != nil {
		return err
	}
	cfg := localcluster.StartConfig{Name: "check", Dir: filepath.Join(dir, "data"), Nodes: t.Nodes, Plain: t.Plain, Command: nodeCommandLine()}
	if t.OldFormat {
		cfg.Env = []string{nodeflags.OldFormatVariable + "=1"}
	}
	if t.World == "netns" {
		c, err := r.StartNetns(starting, cfg)
		if err != nil {
			return err
		}
		return useAndClose(c, do)
	}
	c, err := r.Start(starting, cfg)
	if err != nil {
		return err
	}
	if t.Latency > 0 {
		far := farProcs{c, t.Latency}
		return useAndClose(far, func(c localcluster.Cluster) error {
			if err := c.SetFaults(starting, nil); err != nil {
				return err
			}
			return do(c)
		})
	}
	return useAndClose(c, do)
}

// useAndClose calls do with the cluster and then closes the cluster, even if do panics.
func useAndClose(c localcluster.Cluster, do func(localcluster.Cluster) error) (err error) {
	defer func() { err = errors.Join(err, c.Close()) }()
	return do(c)
}

// MemoryConfig returns the configuration of a cluster in memory, with the latency of a small data
// centre.
func MemoryConfig(nodes int, seed int64) localcluster.MemoryConfig {
	return localcluster.MemoryConfig{Nodes: nodes, Seed: uint64(seed), Latency: 500 * time.Microsecond, Jitter: 200 * time.Microsecond}
}

// farProcs is a cluster of processes whose links always have a latency, in addition to the faults
// that are set.
type farProcs struct {
	*localcluster.Procs
	latency time.Duration
}

func (f farProcs) rule() link.Rule {
	return link.Rule{From: link.Any, To: link.Any, Delay: f.latency}
}

// Latency returns the one-way delay of every link between two nodes.
func (f farProcs) Latency() time.Duration { return f.latency }

// SetFaults sets the rules and the rule for the latency.
func (f farProcs) SetFaults(ctx context.Context, rules []link.Rule) error {
	return f.Procs.SetFaults(ctx, append(slices.Clone(rules), f.rule()))
}

// Admin returns the admin API of a node. Its list of faults leaves out the rule for the latency.
func (f farProcs) Admin(name string) (kvpb.AdminClient, error) {
	admin, err := f.Procs.Admin(name)
	return farAdmin{admin, f.rule()}, err
}

type farAdmin struct {
	kvpb.AdminClient
	always link.Rule
}

func (a farAdmin) Faults(ctx context.Context, r *kvpb.FaultsRequest, opts ...grpc.CallOption) (*kvpb.FaultsResponse, error) {
	f, err := a.AdminClient.Faults(ctx, r, opts...)
	if err == nil {
		f.Rules = slices.DeleteFunc(f.Rules, func(r *kvpb.LinkRule) bool {
			return r.GetFrom() == a.always.From && r.GetTo() == a.always.To && r.GetDelayNs() == int64(a.always.Delay)
		})
	}
	return f, err
}
