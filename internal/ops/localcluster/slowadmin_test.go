package localcluster_test

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// slowSite has three distant nodes with the timing of kvnode, and the keyspace jobs with values of the largest size.
type slowSite struct {
	*site
	mode store.Mode
	// outside is a client whose connections follow clientLinks.
	outside     *client.Client
	clientLinks link.Rules
}

const slowValues = 2

func newSlowSite(t *testing.T, mode store.Mode) *slowSite {
	s := &slowSite{mode: mode, site: &site{t: t, Memory: memoryOf(t, localcluster.MemoryConfig{
		Nodes: 3, Latency: 40 * time.Millisecond, Storage: node.Storage{MemTable: 8 << 20},
		Timing: node.Timing{Raft: cp.Timing{Heartbeat: 300 * time.Millisecond}},
	})}}
	cfg, err := s.OutsideUnder(&s.clientLinks)
	s.must(nil, err)
	s.outside, err = client.Open(s.ctx(), cfg)
	s.must(nil, err)
	t.Cleanup(func() { _ = s.outside.Close() })
	k, err := s.outside.CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: "jobs", Mode: mode})
	s.must(nil, err)
	for i := range slowValues {
		s.must(k.Put(s.ctx(), strconv.Itoa(i), make([]byte, store.MaxValue)))
	}
	time.Sleep(3 * time.Second)
	return s
}

// slowDown gives all nodes and the client an uplink, and all disks a sync time. Zero means no limit.
func (s *slowSite) slowDown(uplink int64, sync time.Duration) {
	var rules []link.Rule
	if uplink > 0 {
		rules = []link.Rule{{From: link.Any, To: link.Any, Uplink: uplink}}
	}
	s.must(nil, errors.Join(s.SetFaults(s.ctx(), rules), s.clientLinks.Set(rules)))
	for _, name := range s.Nodes() {
		s.must(nil, s.SlowDisk(s.ctx(), name, sync))
	}
}

func (s *slowSite) statusOf(name string) *kvpb.StatusResponse {
	admin, err := s.Admin(name)
	s.must(nil, err)
	status, err := admin.Status(s.ctx(), new(kvpb.StatusRequest))
	s.must(nil, err)
	return status
}

var slowTasks = map[string]func(context.Context, *slowSite){
	"create": func(ctx context.Context, s *slowSite) {
		s.must(s.outside.CreateKeyspace(ctx, client.KeyspaceConfig{Name: "more", Mode: s.mode, Groups: 64}))
	},
	"reshard": func(ctx context.Context, s *slowSite) {
		k := s.jobs()
		defer keepWriting(20*time.Second, func(int) error { _, err := k.Put(ctx, "hot", make([]byte, 100<<10)); return err })()
		s.must(s.migrateAt(ctx, "n2", &kvpb.MigrateRequest{Groups: 4}, nil))
	},
	"convert": func(ctx context.Context, s *slowSite) {
		s.must(s.migrateAt(ctx, "n2", &kvpb.MigrateRequest{Mode: map[store.Mode]string{store.CP: "ap", store.AP: "cp"}[s.mode]}, nil))
	},
	"restore": func(ctx context.Context, s *slowSite) {
		var file bytes.Buffer
		s.must(s.outside.SaveBackup(ctx, &file, client.BackupConfig{}))
		s.must(nil, s.outside.DeleteKeyspace(ctx, "jobs"))
		s.must(s.outside.RestoreBackup(ctx, bytes.NewReader(file.Bytes()), client.RestoreConfig{}))
	},
	"move": func(ctx context.Context, s *slowSite) {
		for _, replicas := range []uint32{1, 3} {
			s.must(s.admin().AlterKeyspace(ctx, &kvpb.AlterKeyspaceRequest{Name: "jobs", Replicas: replicas}))
		}
	},
}

func TestAdministrationFinishesOnSlowHardware(t *testing.T) {
	linktest.Large(t)
	for name, task := range slowTasks {
		for _, mode := range []store.Mode{store.CP, store.AP} {
			t.Run(name+"/"+mode.String(), func(t *testing.T) {
				linktest.Bubble(t, func(t *testing.T) {
					s := newSlowSite(t, mode)
					s.slowDown(32_000, 500*time.Millisecond)
					ctx, cancel := context.WithCancel(t.Context()) // a deadline would replace the default timeouts
					defer time.AfterFunc(20*time.Minute, cancel).Stop()
					began := time.Now()
					task(ctx, s)
					t.Logf("finished after %v", time.Since(began))
					s.slowDown(0, 0)
					time.Sleep(5 * time.Second)
					for _, name := range s.Nodes() {
						for i := range slowValues {
							if items, err := s.Peek(name, "jobs", strconv.Itoa(i)); len(items) != 1 {
								t.Errorf("%s lacks key %d: %v", name, i, err)
							}
						}
					}
				})
			})
		}
	}
}

func TestMigrationGivesUpOnAStuckLink(t *testing.T) {
	linktest.Large(t)
	for _, mode := range []store.Mode{store.CP, store.AP} {
		linktest.Bubble(t, func(t *testing.T) {
			s := newSlowSite(t, mode)
			s.must(nil, s.SetFaults(s.ctx(), []link.Rule{{From: link.Any, To: "n3", MTU: 1400}}))
			ctx := within(t, 3*time.Minute)
			if _, err := s.migrateAt(ctx, "n2", &kvpb.MigrateRequest{Groups: 2}, nil); !errors.Is(err, store.Unavailable) || ctx.Err() != nil {
				t.Errorf("%v: got %v, want Unavailable before the caller's deadline", mode, err)
			}
		})
	}
}

func TestStatusTellsStuckFromSlow(t *testing.T) {
	linktest.Large(t)
	slow, toN3, all := link.Rule{From: link.Any, To: link.Any, Uplink: 32_000}, link.Rule{From: link.Any, To: "n3", MTU: 1400}, link.Rule{From: link.Any, To: link.Any, MTU: 1400}
	for name, c := range map[string]struct {
		mode           store.Mode
		rule           link.Rule
		stuck, unready bool
	}{
		"slow cp": {store.CP, slow, false, false}, "one stuck cp": {store.CP, toN3, true, false}, "all stuck cp": {store.CP, all, true, true},
		"slow ap": {store.AP, slow, false, false}, "one stuck ap": {store.AP, toN3, true, false}, "all stuck ap": {store.AP, all, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				s := newSlowSite(t, c.mode)
				nodes := s.Nodes()
				if c.unready { // without a third voter, the stuck leader has no successor
					s.must(nil, s.Kill(s.ctx(), "n3"))
					nodes = nodes[:2]
					time.Sleep(5 * time.Second)
				}
				at, err := s.Client(s.ctx(), "n1")
				s.must(nil, err)
				defer at.Close()
				if c.mode == store.CP {
					at = s.outside // n1 may be unable to forward the value
					if _, leaders := replicas(t, s, "jobs"); slices.Contains(slices.Collect(maps.Values(leaders)), c.rule.To) {
						c.rule.To = "n2" // a leader receives no entries
					}
				}
				s.must(nil, s.SetFaults(s.ctx(), []link.Rule{c.rule}))
				_, _ = at.Keyspace("jobs").Put(within(t, time.Second), "large", make([]byte, store.MaxValue)) // may be Unknown
				time.Sleep(30 * time.Second)
				for second := 30; second < 60; second++ {
					var longest int64
					var reasons []string
					for _, name := range nodes {
						status := s.statusOf(name)
						reasons = append(reasons, status.Reasons...)
						for _, r := range status.Replicas {
							for _, stalled := range r.GetStalls().GetPeerNs() {
								longest = max(longest, stalled)
							}
						}
					}
					unready := slices.ContainsFunc(reasons, func(r string) bool { return strings.Contains(r, "cannot commit") })
					if stalled := time.Duration(longest); stalled > 10*time.Second != c.stuck || unready != c.unready {
						t.Fatalf("after %d s: stalled for %v, with the reasons %q", second, stalled, reasons)
					}
					time.Sleep(time.Second)
				}
			})
		})
	}
}
