package scenario_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/store"
)

// neverHeals is a cluster whose link rules can be set but not removed.
type neverHeals struct {
	*localcluster.Memory
	cut bool
}

func (u *neverHeals) SetFaults(ctx context.Context, rules []link.Rule) error {
	if rules == nil && u.cut {
		return &store.Error{Code: store.Unavailable, Msg: "a planted failure to heal"}
	}
	u.cut = len(rules) > 0
	return u.Memory.SetFaults(ctx, rules)
}

// lightLoad returns the options of short with a low rate. The load goes on while a run waits for a heal.
func lightLoad(dir string) scenario.Options {
	o := short(dir)
	o.Load.Rate = 10
	return o
}

func TestAScenarioThatCannotHealIsInvalidAndSaysWhy(t *testing.T) {
	linktest.Large(t)
	dir := t.TempDir()
	out := recorded(t, lightLoad(dir), func(c *localcluster.Memory) scenario.Cluster { return &neverHeals{Memory: c} })
	if out.Verdict != check.Invalid || !says(out, "nemesis", "was not healed") || !says(out, "nemesis", "a planted failure to heal") {
		t.Errorf("verdict %s", out.Verdict)
	}
	if out.Settled || out.Equal {
		t.Errorf("a cluster in pieces has settled (%v), or its replicas are equal (%v)", out.Settled, out.Equal)
	}
	reported(t, dir)
}

// halfHealed is a cluster on which one link stays cut in one direction, which no node reports.
type halfHealed struct{ neverHeals }

func (h *halfHealed) SetFaults(ctx context.Context, rules []link.Rule) error {
	if rules == nil && h.cut {
		rules = []link.Rule{{From: "n4", To: "n2", Action: link.Hole}}
	}
	h.cut = len(rules) > 0
	return h.Memory.SetFaults(ctx, rules)
}

func (h *halfHealed) Admin(name string) (kvpb.AdminClient, error) {
	admin, err := h.Memory.Admin(name)
	return hidesRule{admin}, err
}

type hidesRule struct{ kvpb.AdminClient }

func (u hidesRule) Faults(ctx context.Context, r *kvpb.FaultsRequest, o ...grpc.CallOption) (*kvpb.FaultsResponse, error) {
	f, err := u.AdminClient.Faults(ctx, r, o...)
	if len(f.GetRules()) == 1 {
		f.Rules = nil
	}
	return f, err
}

func TestALinkThatStaysCutOneWayIsNotHealed(t *testing.T) {
	linktest.Large(t)
	out := recorded(t, lightLoad(""), func(c *localcluster.Memory) scenario.Cluster { return &halfHealed{neverHeals{Memory: c}} })
	if out.Verdict != check.Invalid || !says(out, "nemesis", "n4: Unavailable: its responses do not reach n2") {
		t.Errorf("verdict %s", out.Verdict)
	}
}

// noSignals is a cluster whose processes may not be signalled.
type noSignals struct{ *localcluster.Memory }

func (noSignals) Kill(_ context.Context, name string) error {
	return &store.Error{Code: store.Denied, Node: name, Msg: "a planted lack of permission"}
}

func (noSignals) Resume(_ context.Context, name string) error { return nil }

func (noSignals) Pause(_ context.Context, name string) error {
	return &store.Error{Code: store.Denied, Node: name, Msg: "a planted lack of permission"}
}

func TestARunWithoutPermissionForSignalsIsInvalidAndSaysWhy(t *testing.T) {
	linktest.Large(t)
	for _, fault := range []string{nemesis.Kill, nemesis.Pause} {
		t.Run(fault, func(t *testing.T) {
			o := short("")
			o.Faults, o.Load.Duration = []string{fault}, 10*time.Second
			out := recorded(t, o, func(c *localcluster.Memory) scenario.Cluster { return noSignals{c} })
			if out.Verdict != check.Invalid || !says(out, "nemesis", "did not begin") || !says(out, "nemesis", "a planted lack of permission") {
				t.Errorf("verdict %s", out.Verdict)
			}
		})
	}
}

func TestARunThatMayNotPauseIsRefusedBeforeItBegins(t *testing.T) {
	onCluster(t, 5, func(t *testing.T, c *localcluster.Memory) {
		o := short("")
		o.Faults = []string{nemesis.Pause}
		_, err := scenario.Run(t.Context(), noPause{noSignals{c}}, o)
		if store.AsError(err).Code != store.Denied || !strings.Contains(err.Error(), "permission") {
			t.Errorf("it ended with %v", err)
		}
	})
}

type noPause struct{ noSignals }

func (r noPause) Resume(ctx context.Context, name string) error { return r.Pause(ctx, name) }

// slowHeals is a cluster that needs several seconds to restart a node or to remove link rules.
type slowHeals struct {
	*localcluster.Memory
	wait func()
}

func (s slowHeals) Restart(ctx context.Context, name string) error {
	s.wait()
	return s.Memory.Restart(ctx, name)
}

func (s slowHeals) SetFaults(ctx context.Context, rules []link.Rule) error {
	if rules == nil {
		s.wait()
	}
	return s.Memory.SetFaults(ctx, rules)
}

func TestShortRunWithSlowHealsIsJudged(t *testing.T) {
	linktest.Large(t)
	for _, faults := range [][]string{{nemesis.Kill}, {nemesis.Partition, nemesis.Kill}} {
		t.Run(strings.Join(faults, ","), func(t *testing.T) {
			o := short("")
			o.Faults, o.Load.Rate = faults, 300
			out := recorded(t, o, func(c *localcluster.Memory) scenario.Cluster {
				return slowHeals{c, func() { time.Sleep(3 * time.Second) }}
			})
			if out.Verdict != check.Pass || len(out.Faults) != len(faults) {
				t.Errorf("verdict %s after the faults %v", out.Verdict, out.Faults)
			}
		})
	}
}
