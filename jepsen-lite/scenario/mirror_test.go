package scenario_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
)

// closingFirstClient is a cluster that closes its first client after half a second. The mirrors have that client.
type closingFirstClient struct {
	*localcluster.Memory
	first sync.Once
}

func (c *closingFirstClient) Client(ctx context.Context, at string) (*client.Client, error) {
	opened, err := c.Memory.Client(ctx, at)
	if err == nil {
		c.first.Do(func() { time.AfterFunc(time.Second/2, func() { _ = opened.Close() }) })
	}
	return opened, err
}

func TestMirrorThatEndsFailsTheRun(t *testing.T) {
	o := scenario.Options{Load: workload.Config{Workload: "causal", Duration: time.Second, Rate: 20, Seed: 1}, Mirror: true}
	out := recorded(t, o, func(c *localcluster.Memory) scenario.Cluster { return &closingFirstClient{Memory: c} })
	if !slices.ContainsFunc(out.Checkers, func(r check.Result) bool { return r.Name == "mirror" && r.Verdict == check.Fail }) {
		t.Errorf("the verdict is %s, and the checker mirror has not failed", out.Verdict)
	}
}
