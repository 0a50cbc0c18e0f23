package nemesis_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/store"
)

// fake is a cluster of five nodes that simulates only what the nemesis observes. Its first fields
// are switches that simulate misbehaviour.
type fake struct {
	ignoresFaults   bool // faults have no effect
	keepsRules      bool // rules cannot be removed
	staysDown       bool // a killed node never comes back
	pauseable       bool
	endsLate        bool   // nodes end only shortly after their failing disk was repaired
	survivesBadDisk bool   // nodes survive a failing disk, and do not answer for a while after its repair
	crashesOnReturn bool   // a node that a recovery has left behind ends for another reason
	catalogLearner  bool   // one node never becomes a voter of the catalog
	moveTarget      string // the node to which a replica moves

	rules     []link.Rule
	held      uint64
	down      map[string]bool
	starts    map[string]uint64
	calls     []string
	nodes     []string
	slow      map[string]bool
	skewed    map[string]time.Duration
	synced    uint64
	idle      time.Time       // no writes and no messages until then
	failed    uint64          // writes
	corrupt   map[string]bool // nodes whose disk is corrupt
	cut       int             // number of rules for the links of clients
	failing   engine.Failure  // of all disks
	busy      time.Time       // no node answers until then
	lowMemory map[string]bool
	collected uint64            // garbage collections
	ran       map[string]string // program of each node; "" is its own
	unmounted map[string]bool   // nodes that have an empty disk
	old       map[string]bool   // nodes that have an old copy of their disk
	led       string            // the leader
	term      uint64
	set       func([]link.Rule) // called with each new table of rules
	mu        sync.Mutex
}

func newFake() *fake {
	return &fake{down: map[string]bool{}, starts: map[string]uint64{}, nodes: slices.Clone(five), slow: map[string]bool{}, skewed: map[string]time.Duration{}, led: "n4", term: 3, corrupt: map[string]bool{}, ran: map[string]string{}, lowMemory: map[string]bool{}, unmounted: map[string]bool{}, old: map[string]bool{}}
}

// Unmount gives a node an empty disk, unless f.ignoresFaults is set.
func (f *fake) Unmount(name string) error {
	f.unmounted[name] = !f.ignoresFaults
	return nil
}

func (f *fake) FailOver(string) (func(context.Context) error, error) {
	return func(context.Context) error {
		if f.ignoresFaults {
			return nil
		}
		return store.Denied
	}, nil
}

func (f *fake) Backup(string) error { return nil }

// MountBackup gives a node a disk with which it is refused, unless f.ignoresFaults is set.
func (f *fake) MountBackup(name string) error {
	f.old[name] = !f.ignoresFaults
	return nil
}

func (f *fake) Mount(name string) error {
	f.unmounted[name], f.old[name] = false, false
	return nil
}

// Recover makes all other nodes end at their next start, unless f.ignoresFaults is set.
func (f *fake) Recover(survivors ...string) error {
	for _, node := range f.nodes {
		f.old[node] = !f.ignoresFaults && !slices.Contains(survivors, node)
	}
	return nil
}

func (f *fake) StartAlone(_ context.Context, name string) error { return f.start(name) }

func (f *fake) Nodes() []string { return slices.Clone(f.nodes) }

func (f *fake) SlowDisk(_ context.Context, name string, delay time.Duration) error {
	if !f.ignoresFaults {
		f.slow[name] = delay > 0
		if name == f.led && delay == time.Hour {
			f.elect()
		}
	}
	return nil
}

// elect makes another node the leader, unless f.ignoresFaults is set.
func (f *fake) elect() {
	if f.ignoresFaults {
		return
	}
	i := slices.IndexFunc(f.nodes, func(n string) bool { return n != f.led })
	f.led, f.term = f.nodes[i], f.term+1
}

func (f *fake) SlowSyncs(_ context.Context, name string) uint64 {
	if f.slow[name] && time.Now().After(f.idle) {
		f.synced++
	}
	return f.synced
}

// FailDisk ends a node, unless a switch prevents it.
func (f *fake) FailDisk(_ context.Context, name string, failure engine.Failure) error {
	was := f.failing
	f.failing = failure
	switch {
	case f.ignoresFaults:
		return nil
	case failure == "" && was != "" && f.endsLate:
		time.AfterFunc(10*time.Millisecond, func() { _ = f.stop(name) })
		return nil
	case failure == "" && was != "" && f.survivesBadDisk:
		f.busy = time.Now().Add(2 * time.Second)
		return nil
	case failure == "":
		return nil
	}
	if f.failed++; f.survivesBadDisk || f.endsLate {
		return nil
	}
	return f.stop(name)
}

func (f *fake) FailedWrites(context.Context, string) uint64 { return f.failed }

// Damage damages a disk made for this purpose, and checks whether it can still be read.
func (f *fake) Damage(name string, do engine.Damage) (string, error) {
	if f.ignoresFaults {
		return "nothing", nil
	}
	disk, err := written()
	if err != nil {
		return "", err
	}
	where, err := do(disk, "data")
	f.corrupt[name] = !reads(disk)
	return where, err
}

const rows = 600

// written returns the disk of a node that was killed.
func written() (*vfs.MemFS, error) {
	disk := vfs.NewCrashableMem()
	e, err := engine.Open(engine.Config{Dir: "data", FS: disk, MemTable: 64 << 10})
	for i := range rows {
		if err != nil {
			return nil, err
		}
		b := e.Space(store.GroupID{Keyspace: 7}, 1).Batch()
		b.Set(fmt.Appendf(nil, "%05d", i), make([]byte, 200))
		err = b.Commit(true)
	}
	killed := disk.CrashClone(vfs.CrashCloneCfg{})
	return killed, errors.Join(err, e.Close())
}

func reads(disk vfs.FS) bool {
	e, err := engine.Open(engine.Config{Dir: "data", FS: disk, MemTable: 64 << 10})
	if err != nil {
		return false
	}
	v, n := e.Space(store.GroupID{Keyspace: 7}, 1).View(), 0
	for range v.Scan(nil, nil, &err) {
		n++
	}
	v.Close()
	return errors.Join(err, e.Close()) == nil && n == rows
}

func (f *fake) Ended(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case !f.down[name]:
		return nil
	case f.corrupt[name]:
		return &store.Error{Code: store.Corrupt}
	case f.old[name] && !f.crashesOnReturn:
		return &store.Error{Code: store.Unavailable, Msg: storeerr.SupersededMsg}
	}
	return &store.Error{Code: store.Unavailable}
}

func (f *fake) SetClientFaults(rules []link.Rule) error {
	if !f.ignoresFaults {
		f.cut = len(rules)
	}
	return nil
}

func (f *fake) HeldOfClients() uint64 {
	if f.cut > 0 && time.Now().After(f.idle) {
		f.held++
	}
	return f.held
}

// RestartWithin makes a node collect garbage constantly, unless f.ignoresFaults is set.
func (f *fake) RestartWithin(ctx context.Context, _ int64, name string) error {
	err := f.Restart(ctx, name)
	f.lowMemory[name] = !f.ignoresFaults
	return err
}

func (f *fake) Collections(_ context.Context, name string) (uint64, error) {
	f.collected++
	if f.lowMemory[name] {
		f.collected += 100
	}
	return f.collected, nil
}

// RestartBy runs a node with another program, unless f.ignoresFaults is set.
func (f *fake) RestartBy(ctx context.Context, program, name string) error {
	err := f.Restart(ctx, name)
	if !f.ignoresFaults {
		f.ran[name] = program
	}
	return err
}

// Knock returns a connection that is answered at once, unless f.ignoresFaults is set.
func (f *fake) Knock(context.Context, string) (net.Conn, error) {
	here, there := net.Pipe()
	go func() {
		defer there.Close()
		if _, err := there.Read(make([]byte, 64)); err != nil || f.ignoresFaults {
			return
		}
		_, _ = there.Write([]byte{0})
		_, _ = there.Read(make([]byte, 1)) // until it is closed
	}()
	return here, nil
}

func (f *fake) Skew(_ context.Context, name string, ahead time.Duration) error {
	if !f.ignoresFaults {
		f.mu.Lock() // a clock may be read at the same time
		f.skewed[name] = ahead
		f.mu.Unlock()
	}
	return nil
}

func (f *fake) Add(_ context.Context, _ string) (string, error) {
	name := fmt.Sprintf("n%d", 6+len(f.calls))
	f.calls = append(f.calls, "add "+name)
	f.nodes = append(f.nodes, name)
	return name, nil
}

func (f *fake) Remove(_ context.Context, name string, _ bool, _ func(string)) ([]string, error) {
	f.calls = append(f.calls, "remove "+name)
	f.nodes = slices.DeleteFunc(f.nodes, func(n string) bool { return n == name })
	delete(f.down, name)
	if name == f.led {
		f.elect()
	}
	if f.ignoresFaults {
		return nil, nil
	}
	return []string{"7/0"}, nil
}

func (f *fake) Admin(name string) (kvpb.AdminClient, error) { return fakeAdmin{f: f, node: name}, nil }

func (f *fake) SetFaults(_ context.Context, rules []link.Rule) error {
	if f.ignoresFaults || f.keepsRules && rules == nil && len(f.rules) > 0 {
		return nil
	}
	f.rules = rules
	if f.set != nil {
		f.set(rules)
	}
	return nil
}

func (f *fake) stop(node string) error {
	f.mu.Lock() // several nodes may be stopped at once
	defer f.mu.Unlock()
	f.calls = append(f.calls, "stop "+node)
	if node == f.led {
		f.elect()
	}
	f.down[node] = !f.ignoresFaults
	return nil
}

func (f *fake) start(node string) error {
	f.mu.Lock() // several nodes may be started at once
	defer f.mu.Unlock()
	f.calls = append(f.calls, "start "+node)
	f.starts[node]++
	f.lowMemory[node], f.ran[node] = false, ""
	f.down[node] = f.staysDown || f.corrupt[node] || f.old[node]
	switch {
	case f.corrupt[node]:
		return &store.Error{Code: store.Corrupt}
	case f.old[node]:
		return &store.Error{Code: store.Denied}
	}
	return nil
}

func (f *fake) Kill(_ context.Context, name string) error { return f.stop(name) }

// Restart stops a running node before it starts it.
func (f *fake) Restart(_ context.Context, name string) error {
	f.mu.Lock()
	runs := !f.down[name]
	f.mu.Unlock()
	if runs && f.ignoresFaults {
		return nil
	}
	if runs {
		_ = f.stop(name)
	}
	return f.start(name)
}

func (f *fake) Pause(_ context.Context, name string) error { return f.stop(name) }
func (f *fake) Resume(_ context.Context, name string) error {
	if !f.pauseable {
		return &store.Error{Code: store.Unsupported}
	}
	return f.start(name)
}

type fakeAdmin struct {
	kvpb.AdminClient
	f    *fake
	node string
}

func (a fakeAdmin) Status(ctx context.Context, _ *kvpb.StatusRequest, _ ...grpc.CallOption) (*kvpb.StatusResponse, error) {
	start, err := a.awake(ctx)
	if err != nil {
		return nil, err
	}
	a.f.mu.Lock()
	defer a.f.mu.Unlock()
	replica := &kvpb.ReplicaStatus{Keyspace: "orders", Group: "7/0", Role: "follower", Term: a.f.term, Members: a.f.nodes}
	if a.node == a.f.led {
		replica.Role = "leader"
	}
	cluster := "ours"
	if a.f.unmounted[a.node] {
		cluster = "another"
	}
	replicas := []*kvpb.ReplicaStatus{replica}
	if a.f.catalogLearner {
		replicas = append(replicas, &kvpb.ReplicaStatus{Keyspace: contract.CatalogName, Group: "1/0", Members: a.f.nodes, NonVoters: a.f.nodes[:1]})
	}
	if a.node == a.f.moveTarget {
		replicas = append(replicas, &kvpb.ReplicaStatus{Keyspace: contract.CatalogName, Group: "1/0", Members: a.f.nodes, Leader: a.f.led})
	}
	return &kvpb.StatusResponse{Node: a.node, Cluster: cluster, Ready: true, Start: start, Version: a.f.ran[a.node], Replicas: replicas}, nil
}

// BalancePlan moves a replica to the node that is asked.
func (a fakeAdmin) BalancePlan(context.Context, *kvpb.BalancePlanRequest, ...grpc.CallOption) (*kvpb.BalancePlanResponse, error) {
	a.f.mu.Lock()
	defer a.f.mu.Unlock()
	if a.f.ignoresFaults {
		return new(kvpb.BalancePlanResponse), nil
	}
	a.f.moveTarget = a.node
	return &kvpb.BalancePlanResponse{Running: []*kvpb.ReplicaMove{{Group: "7/0", From: a.f.nodes[0], To: a.node}}}, nil
}

// awake waits until the node can answer, and returns how often it was started.
func (a fakeAdmin) awake(ctx context.Context) (uint64, error) {
	for {
		a.f.mu.Lock()
		down, start := a.f.down[a.node] || time.Now().Before(a.f.busy), a.f.starts[a.node]
		a.f.mu.Unlock()
		if !down {
			return start, nil
		}
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

func (fakeAdmin) Dump(context.Context, *kvpb.DumpRequest, ...grpc.CallOption) (*kvpb.DumpResponse, error) {
	return new(kvpb.DumpResponse), nil
}

func (a fakeAdmin) TransferLeader(context.Context, *kvpb.TransferLeaderRequest, ...grpc.CallOption) (*kvpb.TransferLeaderResponse, error) {
	a.f.elect()
	return &kvpb.TransferLeaderResponse{Leader: a.f.led}, nil
}

func (a fakeAdmin) Faults(context.Context, *kvpb.FaultsRequest, ...grpc.CallOption) (*kvpb.FaultsResponse, error) {
	a.f.mu.Lock()
	defer a.f.mu.Unlock()
	if len(a.f.rules) > 0 && time.Now().After(a.f.idle) {
		a.f.held++
	}
	return &kvpb.FaultsResponse{SkewNs: int64(a.f.skewed[a.node]), Held: a.f.held, Delayed: a.f.held, Rules: make([]*kvpb.LinkRule, len(a.f.rules))}, nil
}

// run carries out a plan with some seconds for each fault in virtual time.
func run(t *testing.T, f nemesis.Cluster, ctx context.Context, faults ...string) (nemesis.Result, *history.History) {
	t.Helper()
	var lines bytes.Buffer
	rec := history.NewRecorder(&lines)
	rec.Complete(rec.Invoke(history.Call{Kind: history.Get, Mode: "cp", Key: "k"}), history.Answer{})
	cfg := nemesis.Config{Faults: faults, Duration: 32*time.Second + 5*time.Second*time.Duration(len(faults)), Seed: 5, Keyspaces: []string{"orders"}}
	result := nemesis.Run(ctx, f, cfg, rec)
	h, err := history.Read(&lines)
	if err != nil {
		t.Fatal(err)
	}
	return result, h
}

func TestEveryFaultIsRecordedSeenAndHealed(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		f := newFake()
		f.pauseable = true
		result, h := run(t, f, t.Context(), others...)
		if result.Wrong != "" || len(result.Done) < 3 {
			t.Errorf("%s: %v", result.Wrong, result)
		}
		if len(h.Faults) != len(result.Done) {
			t.Errorf("%d faults recorded, %d done", len(h.Faults), len(result.Done))
		}
		for i, w := range h.Faults {
			if w.End == history.Open || w.Detail != result.Done[i].Detail || result.Done[i].Effect == "" {
				t.Errorf("%+v is recorded as %+v", result.Done[i], w)
			}
		}
		if len(f.rules) > 0 || slices.Contains(f.downNow(), true) {
			t.Errorf("left behind: rules %v, down %v", f.rules, f.down)
		}
	})
}

func (f *fake) downNow() []bool {
	var down []bool
	for _, d := range f.down {
		down = append(down, d)
	}
	return down
}

func TestAFaultWithoutEffectIsWrong(t *testing.T) {
	for _, fault := range others {
		linktest.Bubble(t, func(t *testing.T) {
			f := newFake()
			f.ignoresFaults, f.pauseable = true, true
			if result, _ := run(t, f, t.Context(), fault); !strings.Contains(result.Wrong, "had no effect") {
				t.Errorf("%s that does nothing: %q", fault, result.Wrong)
			}
		})
	}
}

func TestAFaultThatDoesNotHealIsWrongAndStaysOpen(t *testing.T) {
	for _, fault := range []string{nemesis.Partition, nemesis.Kill} {
		linktest.Bubble(t, func(t *testing.T) {
			f := newFake()
			f.keepsRules, f.staysDown = true, true
			result, h := run(t, f, t.Context(), fault)
			if !strings.Contains(result.Wrong, "was not healed") {
				t.Errorf("%s: %q", fault, result.Wrong)
			}
			if len(h.Faults) != 1 || h.Faults[0].End != history.Open {
				t.Errorf("%s is recorded as %+v", fault, h.Faults)
			}
		})
	}
}

func TestInterruptedRunHeals(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		f := newFake()
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(2*time.Second, cancel)
		result, h := run(t, f, ctx, nemesis.Partition)
		if len(f.rules) > 0 || len(h.Faults) != 1 || h.Faults[0].End == history.Open || len(result.Done) != 1 {
			t.Errorf("rules %v, faults %+v, done %+v", f.rules, h.Faults, result.Done)
		}
	})
}

func TestTheLeaderOfTheKeyspaceIsCutOff(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		cfg := nemesis.Config{Faults: []string{nemesis.Partition}, Duration: time.Minute, Seed: 1, Keyspaces: []string{"orders"}}
		steps, err := cfg.Plan(five)
		if err != nil {
			t.Fatal(err)
		}
		result := nemesis.Run(t.Context(), newFake(), cfg, history.NewRecorder(&bytes.Buffer{}))
		for i, d := range result.Done {
			if steps[i].Shape == nemesis.Leader && d.Detail != "n4|n1,n2,n3,n5" {
				t.Errorf("the leader is n4, the cut was %s", d.Detail)
			}
		}
	})
}

func TestMatrixCutsWhatWasNamed(t *testing.T) {
	for links, want := range map[string]int{"n1->n2": 1, "n1->n2; n3<->n4": 3, "n1,n2|n3,n4,n5": 12} {
		linktest.Bubble(t, func(t *testing.T) {
			f := newFake()
			most := 0
			f.set = func(rules []link.Rule) { most = max(most, len(rules)) }
			cfg := nemesis.Config{Faults: []string{nemesis.Matrix}, Links: links, Duration: 3 * time.Second, Seed: 1}
			result := nemesis.Run(t.Context(), f, cfg, history.NewRecorder(&bytes.Buffer{}))
			if result.Wrong != "" || result.Done[0].Detail != links || most != want || len(f.rules) > 0 {
				t.Errorf("%q: %d rules, want %d, %d left; %+v", links, most, want, len(f.rules), result)
			}
		})
	}
}

// A rule may affect both directions of a link or only one.
func TestLinksAreWorseBothWaysOrOne(t *testing.T) {
	for _, fault := range []string{nemesis.Delay, nemesis.Jitter, nemesis.Loss, nemesis.Duplicate, nemesis.Reorder, nemesis.Bandwidth} {
		linktest.Bubble(t, func(t *testing.T) {
			f, ways := newFake(), map[[2]bool]bool{}
			f.set = func(rules []link.Rule) {
				for _, r := range rules {
					ways[[2]bool{r.From == link.Any, r.To == link.Any}] = true
				}
			}
			if result, _ := run(t, f, t.Context(), slices.Repeat([]string{fault}, 9)...); result.Wrong != "" || len(ways) != 3 {
				t.Errorf("%s: %s; from any, to any: %v", fault, result.Wrong, ways)
			}
		})
	}
}

// In a ring of five, each node hears its two neighbours, and no two nodes hear the same majority.
func TestRingOfMajorities(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		f := newFake()
		seen := make(chan []link.Rule, 1)
		f.set = func(rules []link.Rule) {
			if len(rules) > 0 {
				seen <- rules
			}
		}
		cfg := nemesis.Config{Faults: []string{nemesis.Ring}, Duration: 3 * time.Second, Seed: 1}
		if result := nemesis.Run(t.Context(), f, cfg, history.NewRecorder(&bytes.Buffer{})); result.Wrong != "" {
			t.Fatal(result.Wrong)
		}
		cut := map[string][]string{}
		for _, r := range <-seen {
			cut[r.From] = append(cut[r.From], r.To)
		}
		majorities := map[string]bool{}
		for _, node := range five {
			slices.Sort(cut[node])
			majorities[strings.Join(cut[node], ",")] = true
			if len(cut[node]) != 2 {
				t.Errorf("%s does not hear %v, want two nodes", node, cut[node])
			}
		}
		if len(majorities) != 5 {
			t.Errorf("two nodes hear the same majority: %v", cut)
		}
	})
}

// A node that answers slowly has not ended. The heal waits for it and does not kill it.
func TestASlowNodeIsNotTakenForADeadOne(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		f := newFake()
		f.survivesBadDisk = true
		cfg := nemesis.Config{Faults: []string{nemesis.DiskError}, Duration: 5 * time.Second, Seed: 1}
		result := nemesis.Run(t.Context(), f, cfg, history.NewRecorder(&bytes.Buffer{}))
		if result.Wrong != "" || len(f.calls) != 0 {
			t.Errorf("%s %v; %v", result.Wrong, result, f.calls)
		}
	})
}

// A node may still answer for a moment after its disk has failed. The heal starts it again.
func TestADyingNodeIsNotHealed(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		f := newFake()
		f.endsLate = true
		cfg := nemesis.Config{Faults: []string{nemesis.DiskError}, Duration: 5 * time.Second, Seed: 1}
		result := nemesis.Run(t.Context(), f, cfg, history.NewRecorder(&bytes.Buffer{}))
		time.Sleep(time.Second)
		if result.Wrong != "" || slices.Contains(f.downNow(), true) || len(f.calls) == 0 {
			t.Errorf("%s %v; %v", result.Wrong, result, f.calls)
		}
	})
}

// During the upgrade and the way back, the cluster has two versions. In the end every node runs its
// own program.
func TestEveryNodeIsRunByTheOtherProgramAndBack(t *testing.T) {
	for ignores, wrong := range map[bool]string{false: "", true: "had no effect"} {
		linktest.Bubble(t, func(t *testing.T) {
			f := newFake()
			f.ignoresFaults = ignores
			cfg := nemesis.Config{Faults: []string{nemesis.Upgrade}, Program: "/next/kvnode", Duration: 15 * time.Second, Seed: 1}
			result := nemesis.Run(t.Context(), f, cfg, history.NewRecorder(&bytes.Buffer{}))
			if wrong == "" != (result.Wrong == "") || !strings.Contains(result.Wrong, wrong) {
				t.Errorf("%+v", result)
			}
			for node, program := range f.ran {
				if program != "" || f.starts[node] != 2 {
					t.Errorf("%s is run by %q after %d starts", node, program, f.starts[node])
				}
			}
		})
	}
}

// If there are few clients, a slow disk may have nothing to sync for a while, and a cut link
// nothing to hold back. The fault stays in force until it has an effect.
func TestAFaultWaitsForSomethingToHappenTo(t *testing.T) {
	for _, fault := range []string{nemesis.DiskSlow, nemesis.Bridge, nemesis.Loss, nemesis.ClientCut} {
		linktest.Bubble(t, func(t *testing.T) {
			f := newFake()
			f.idle = time.Now().Add(8 * time.Second)
			cfg := nemesis.Config{Faults: []string{fault}, Duration: 10 * time.Second, Seed: 1}
			result := nemesis.Run(t.Context(), f, cfg, history.NewRecorder(&bytes.Buffer{}))
			if result.Wrong != "" || len(result.Done) == 0 || result.Done[0].Effect == "" {
				t.Errorf("%s: %v", result.Wrong, result)
			}
		})
	}
}

func TestAWipedNodeDoesNotComeBack(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		f := newFake()
		cfg := nemesis.Config{Faults: []string{nemesis.Wipe}, Duration: 10 * time.Second, Seed: 1, Keyspaces: []string{"orders"}}
		result := nemesis.Run(t.Context(), f, cfg, history.NewRecorder(&bytes.Buffer{}))
		if result.Wrong != "" || len(result.Done) != 1 {
			t.Fatalf("%+v", result)
		}
		gone, _, _ := strings.Cut(result.Done[0].Detail, " ")
		want := []string{"stop " + gone, "add n7", "remove " + gone}
		if !slices.Equal(f.calls, want) || slices.Contains(f.nodes, gone) || len(f.nodes) != 5 {
			t.Errorf("%v, want %v; nodes %v", f.calls, want, f.nodes)
		}
	})
}

// plain is a cluster without any of the optional interfaces.
type plain struct{ nemesis.Cluster }

func TestPauseIsRefusedBeforehandWhereNothingCanBePaused(t *testing.T) {
	cfg := nemesis.Config{Duration: time.Minute}
	for _, fault := range []string{nemesis.Pause, nemesis.CPU} {
		cfg.Faults = []string{fault}
		err := nemesis.Check(t.Context(), newFake(), cfg)
		if !errors.Is(err, store.Unsupported) || !strings.Contains(store.AsError(err).Try, "--world procs") {
			t.Errorf("%s: %v, try %q", fault, err, store.AsError(err).Try)
		}
	}
	for _, fault := range []string{nemesis.DiskSlow, nemesis.Stall, nemesis.Membership, nemesis.Skew, nemesis.Wipe, nemesis.Strobe, nemesis.DiskFull, nemesis.DiskError, nemesis.Flood, nemesis.Torn, nemesis.Corrupt, nemesis.ClientCut, nemesis.Memory} {
		cfg.Faults = []string{fault}
		if err := nemesis.Check(t.Context(), plain{newFake()}, cfg); !errors.Is(err, store.Unsupported) {
			t.Errorf("%s: %v", fault, err)
		}
	}
	cfg.Faults = []string{nemesis.Kill}
	if err := nemesis.Check(t.Context(), newFake(), cfg); err != nil {
		t.Errorf("kill: %v", err)
	}
}

// kernelLinks is a cluster whose links the kernel cuts.
type kernelLinks struct {
	*fake
	lost *uint64
}

func (w kernelLinks) Cuts(string) ([]*kvpb.LinkRule, uint64, error) {
	if len(w.rules) > 0 && w.lost != nil {
		*w.lost++
		return make([]*kvpb.LinkRule, len(w.rules)), *w.lost, nil
	}
	return make([]*kvpb.LinkRule, len(w.rules)), 0, nil
}

func TestWhatTheKernelCannotDoToLinksIsRefusedBeforehand(t *testing.T) {
	c := kernelLinks{fake: newFake()}
	c.pauseable = true
	cannot := []string{
		nemesis.Reset, nemesis.Delay, nemesis.Jitter, nemesis.Loss, nemesis.Duplicate, nemesis.Reorder,
		nemesis.Bandwidth, nemesis.Stall, nemesis.Succession, nemesis.Late,
	}
	for _, fault := range nemesis.Names {
		if fault == nemesis.Matrix || fault == nemesis.Upgrade || nemesis.Restores(fault) {
			continue // they need further options, or clients
		}
		err := nemesis.Check(t.Context(), c, nemesis.Config{Faults: []string{fault}, Duration: time.Minute})
		if refused := errors.Is(err, store.Unsupported); refused != slices.Contains(cannot, fault) || !refused && err != nil {
			t.Errorf("%s: %v", fault, err)
		}
		if err != nil && !strings.Contains(store.AsError(err).Try, "--world procs") {
			t.Errorf("%s: try %q", fault, store.AsError(err).Try)
		}
	}
}

// The nodes do not know of a cut by the kernel, so its effect comes from the kernel's counters.
func TestTheKernelTellsWhatACutDid(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		if result, _ := run(t, kernelLinks{fake: newFake()}, t.Context(), nemesis.Partition); !strings.Contains(result.Wrong, "had no effect") {
			t.Errorf("a cut in which no packet was lost: %q", result.Wrong)
		}
		if result, _ := run(t, kernelLinks{newFake(), new(uint64)}, t.Context(), nemesis.Partition); result.Wrong != "" || len(result.Done) == 0 {
			t.Errorf("a cut in which packets were lost: %v, %q", result, result.Wrong)
		}
	})
}

// reportsPowerLoss is a cluster that reports what a power cut has lost.
type reportsPowerLoss struct{ *fake }

func (w reportsPowerLoss) CutPower(_ context.Context, name string) (int64, error) {
	return 100, w.stop(name)
}

func TestAPowerCutTellsWhatItTook(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		result, _ := run(t, reportsPowerLoss{newFake()}, t.Context(), nemesis.Power)
		if result.Wrong != "" || len(result.Done) == 0 || result.Lost != int64(500*len(result.Done)) {
			t.Fatalf("%d bytes in all: %v, %q", result.Lost, result, result.Wrong)
		}
		if seen := result.Done[0].Effect; !strings.HasSuffix(seen, ", and 500 unsynced bytes were lost") {
			t.Errorf("the effect is %q", seen)
		}
	})
}

func TestRestoresNeedClients(t *testing.T) {
	for _, fault := range []string{nemesis.RecoverLossy, nemesis.SnapshotRestore, nemesis.BackupRestore} {
		err := nemesis.Check(t.Context(), newFake(), nemesis.Config{Faults: []string{fault}, Duration: time.Minute})
		if !errors.Is(err, store.Unsupported) {
			t.Errorf("%s: %v", fault, err)
		}
	}
}

func TestRecoverNeedsNodesToEndAsSuperseded(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		f := newFake()
		f.crashesOnReturn = true
		if result, _ := run(t, f, t.Context(), nemesis.Recover); !strings.Contains(result.Wrong, "had no effect") {
			t.Errorf("nodes ended for another reason, and the result is %q", result.Wrong)
		}
	})
}

func TestRecoverIsHealedOnlyWithTheVotersOfTheCatalog(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		f := newFake()
		f.catalogLearner = true
		if result, _ := run(t, f, t.Context(), nemesis.Recover); !strings.Contains(result.Wrong, "group 1/0") {
			t.Errorf("a node has no vote in the catalog, and the result is %q", result.Wrong)
		}
	})
}
