package scenario_test

import (
	"context"
	"errors"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

func TestPlansThatCannotBeJudgedAreRefused(t *testing.T) {
	for _, c := range []struct {
		nodes, replicas int
		fault, workload string
		entry           workload.Entry
		want            error
	}{
		{5, 0, nemesis.DiskFull, "lock", workload.Mixed, nil},
		{5, 5, nemesis.DiskFull, "lock", workload.At, nil},
		{1, 1, nemesis.Power, "lock", workload.Client, nil},
		{5, 3, nemesis.Wipe, "bank", workload.HTTP, nil},
		{5, 3, nemesis.Kill, "register", workload.Redis, nil},
		{5, 6, nemesis.Partition, "register", workload.Mixed, store.Invalid},
		{5, -1, nemesis.Partition, "register", workload.Mixed, store.Invalid},
		{5, 1, nemesis.Partition, "register", workload.Mixed, nil},
		{5, 1, nemesis.Transfer, "register", workload.Mixed, store.Unsupported},
		{5, 2, nemesis.GroupLost, "register", workload.Mixed, nil},
		{4, 2, nemesis.GroupLost, "register", workload.Mixed, store.Unsupported},
		{5, 0, nemesis.GroupLost, "register", workload.Mixed, store.Unsupported},
		{5, 2, nemesis.Wipe, "register", workload.Mixed, store.Unsupported},
		{7, 3, nemesis.Kill, "register", workload.Mixed, store.Unsupported},
		{5, 3, nemesis.DiskFull, "register", workload.Mixed, store.Unsupported},
		{5, 4, nemesis.Backup, "register", workload.Mixed, store.Unsupported},
		{5, 0, nemesis.Partition, "register", "telnet", store.Invalid},
		{5, 0, nemesis.Partition, "lock", workload.HTTP, store.Unsupported},
		{5, 0, nemesis.Partition, "bank", workload.Redis, store.Unsupported},
	} {
		o := scenario.Options{Load: workload.Config{Workload: c.workload}, Faults: []string{c.fault}, Replicas: c.replicas, Entry: c.entry}
		if err := o.CheckPlan(c.nodes); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestGroupsStayWithinTheLimitsOfTheCluster(t *testing.T) {
	for _, c := range []struct {
		groups  uint32
		upgrade bool
		want    error
	}{{256, false, nil}, {257, false, store.Invalid}, {256, true, nil}} {
		o := scenario.Options{Load: workload.Config{Workload: "bank"}, Groups: c.groups, FinishUpgrade: c.upgrade}
		if err := o.CheckPlan(3); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestNodesInMemoryHaveNoProtocols(t *testing.T) {
	onCluster(t, 1, func(t *testing.T, c *localcluster.Memory) {
		o := scenario.Options{Load: workload.Config{Workload: "register"}, Entry: workload.HTTP}
		if _, err := scenario.Record(t.Context(), c, o); !errors.Is(err, store.Unsupported) {
			t.Errorf("want Unsupported, got %v", err)
		}
	})
}

func TestThreeReplicasOnFiveNodesPass(t *testing.T) {
	o := short("")
	o.Replicas, o.Faults, o.Load.Duration = 3, []string{nemesis.Partition, nemesis.Membership}, 8*time.Second
	if out := recorded(t, o, asItIs); out.Verdict != check.Pass || !out.Settled {
		t.Errorf("verdict %s, settled %v", out.Verdict, out.Settled)
	}
}

func TestEntryDecidesWhoChoosesTheNode(t *testing.T) {
	for entry, pinned := range map[workload.Entry]bool{workload.Client: false, workload.At: true} {
		o := short("")
		o.Entry, o.Faults, o.Load.Duration = entry, nil, time.Second
		rows := recorded(t, o, asItIs).Availability
		if len(rows) == 0 || slices.ContainsFunc(rows, func(r check.Row) bool { return (r.Node != "") != pinned }) {
			t.Errorf("%s: %+v", entry, rows)
		}
	}
}

// piped is a cluster that applies change to all requests of the HTTP API and the Redis protocol.
type piped struct {
	localcluster.Piped
	change func(string) string
}

func (p piped) DialHTTP(ctx context.Context, node string) (net.Conn, error) {
	conn, err := p.Piped.DialHTTP(ctx, node)
	return pipeEnd{conn, p.change}, err
}

func (p piped) DialRedis(ctx context.Context, node string) (net.Conn, error) {
	conn, err := p.Piped.DialRedis(ctx, node)
	return pipeEnd{conn, p.change}, err
}

// pipeEnd is the client's end of a pipe.
type pipeEnd struct {
	net.Conn
	change func(string) string
}

func (e pipeEnd) Write(b []byte) (int, error) {
	if _, err := io.WriteString(e.Conn, e.change(string(b))); err != nil {
		return 0, err
	}
	return len(b), nil
}

func pipedWith(changes ...string) func(*localcluster.Memory) scenario.Cluster {
	return pipedThrough(strings.NewReplacer(changes...).Replace)
}

func pipedThrough(change func(string) string) func(*localcluster.Memory) scenario.Cluster {
	return func(c *localcluster.Memory) scenario.Cluster { return piped{localcluster.Piped{Memory: c}, change} }
}

func TestEachWorkloadOfAProtocolPasses(t *testing.T) {
	linktest.Large(t)
	for _, entry := range []workload.Entry{workload.HTTP, workload.Redis} {
		for _, name := range entry.Workloads() {
			t.Run(string(entry)+"/"+name, func(t *testing.T) {
				if name != "register" {
					linktest.Long(t)
				}
				o := short("")
				o.Entry, o.Load.Workload, o.Load.Duration, o.Load.Rate = entry, name, 6*time.Second, 200
				if out := recorded(t, o, pipedWith()); out.Verdict != check.Pass {
					t.Errorf("verdict %s", out.Verdict)
				}
			})
		}
	}
}

// Without revisions, only a read can show that the last write of a key was lost.
func TestRedisLoadEndsWithAReadOfEveryWrittenKey(t *testing.T) {
	o := short(t.TempDir())
	o.Entry, o.Faults, o.Load.Duration = workload.Redis, nil, time.Second
	recorded(t, o, pipedWith())
	written, read := map[string]int64{}, map[string]int64{}
	for _, op := range historyIn(t, o.Dir).Ops {
		switch {
		case op.Write():
			written[op.Key] = max(written[op.Key], op.End)
		case op.OK():
			read[op.Key] = max(read[op.Key], op.Begin)
		}
	}
	if len(written) == 0 {
		t.Error("nothing was written")
	}
	for key, end := range written {
		if read[key] < end {
			t.Errorf("%s was not read after its last write", key)
		}
	}
}

// The library's SET loses its condition on the way to the Redis server.
func TestTwoHoldersOfARedisLockAreCaught(t *testing.T) {
	linktest.Large(t)
	o := short("")
	o.Entry, o.Faults, o.Load.Workload = workload.Redis, nil, "lock"
	out := recorded(t, o, pipedWith("*6\r\n$3\r\nSET", "*5\r\n$3\r\nSET", "$2\r\nNX\r\n", ""))
	if !slices.ContainsFunc(out.Checkers, func(r check.Result) bool { return r.Name == "exclusion" && r.Verdict == check.Fail }) {
		t.Errorf("verdict %s", out.Verdict)
	}
}

// Puts go to another key on their way to the HTTP API or the Redis server.
func TestLostWritesAreCaughtThroughEachProtocol(t *testing.T) {
	linktest.Large(t)
	put := regexp.MustCompile(`(PUT \S+/|SET\r\n\$4\r\n)t1k1`)
	for _, entry := range []workload.Entry{workload.HTTP, workload.Redis} {
		o := short("")
		o.Entry, o.Faults = entry, nil
		out := recorded(t, o, pipedThrough(func(request string) string { return put.ReplaceAllString(request, "${1}lost") }))
		if !slices.ContainsFunc(out.Checkers, func(r check.Result) bool { return r.Name == "linearizable" && r.Verdict == check.Fail }) {
			t.Errorf("%s: verdict %s", entry, out.Verdict)
		}
	}
}

func TestRestoresThatDoNotFitAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		workload, fault string
		entry           workload.Entry
		backups         bool
		want            error
	}{
		"cp":                 {"lock", nemesis.BackupRestore, workload.Mixed, true, nil},
		"ap":                 {"causal", nemesis.BackupRestore, workload.Mixed, false, nil},
		"no snapshots":       {"causal", nemesis.SnapshotRestore, workload.Mixed, false, store.Unsupported},
		"cp and ap":          {"across", nemesis.SnapshotRestore, workload.Mixed, false, nil},
		"no revisions":       {"register", nemesis.SnapshotRestore, workload.Redis, false, nil},
		"backups are judged": {"register", nemesis.RecoverLossy, workload.Mixed, true, nil},
	} {
		o := scenario.Options{Load: workload.Config{Workload: c.workload}, Faults: []string{c.fault}, Entry: c.entry, Backups: c.backups}
		if err := o.CheckPlan(5); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
