package localcluster_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// migrationSite has three nodes at a distance, and the keyspace jobs.
func migrationSite(t *testing.T, latency time.Duration, cfg client.KeyspaceConfig) (*site, *client.Keyspace) {
	s := &site{Memory: memoryOf(t, localcluster.MemoryConfig{Nodes: 3, Latency: latency}), t: t}
	cfg.Name = "jobs"
	k, err := s.client().CreateKeyspace(s.ctx(), cfg)
	s.must(nil, err)
	return s, k
}

// migrateAt migrates jobs, or the keyspace that r names, passes each phase to seen, and returns the last response.
func (s *site) migrateAt(ctx context.Context, node string, r *kvpb.MigrateRequest, seen func(kvpb.MigrateResponse_Phase)) (last *kvpb.MigrateResponse, _ error) {
	admin, err := s.Admin(node)
	s.must(nil, err)
	r.Name = cmp.Or(r.Name, "jobs")
	stream, err := admin.Migrate(ctx, r)
	for err == nil {
		var next *kvpb.MigrateResponse
		if next, err = stream.Recv(); err == io.EOF {
			return last, nil
		}
		if last = next; seen != nil {
			seen(next.GetPhase())
		}
	}
	return nil, protocol.FromStatus(err)
}

func (s *site) migrate(mode string, groups uint32) {
	s.t.Helper()
	done, err := s.migrateAt(s.ctx(), "n2", &kvpb.MigrateRequest{Mode: mode, Groups: groups}, nil)
	if k := done.GetKeyspace(); err != nil || k.Groups != groups || mode != "" && k.Mode != mode {
		s.t.Fatalf("migration to %d %s groups: %v, %v", groups, mode, done, err)
	}
	s.t.Logf("%d %s groups: paused for %v", groups, mode, time.Duration(done.PausedNs))
}

// keepWriting calls write with 0, 1, … until stop is called, which returns all outcomes.
func keepWriting(every time.Duration, write func(i int) error) (stop func() []error) {
	var errs []error
	var running sync.WaitGroup
	done := make(chan struct{})
	running.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(every):
				errs = append(errs, write(len(errs)))
			}
		}
	})
	return sync.OnceValue(func() []error { close(done); running.Wait(); return errs })
}

// contentsAt returns what the replicas of jobs at a node show, without what a migration may change.
func (s *site) contentsAt(node string) map[string]client.Item {
	s.t.Helper()
	c, err := s.Client(s.ctx(), node)
	s.must(nil, err)
	defer c.Close()
	items := map[string]client.Item{}
	for item, err := range c.Keyspace("jobs").Scan(s.ctx(), store.Query{}, client.At(store.Eventual)) {
		s.must(nil, err)
		items[item.Key] = client.Item{Values: item.Values, Fields: item.Fields, Revision: item.Revision, Created: item.Created, Version: item.Version}
	}
	return items
}

func TestMigrationsKeepEveryWrite(t *testing.T) {
	linktest.Large(t)
	for _, latency := range []time.Duration{time.Millisecond, 40 * time.Millisecond} {
		t.Run(latency.String(), func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				s, k := migrationSite(t, latency, client.KeyspaceConfig{Mode: store.CP})
				const large, ttl = 6, time.Minute // more than one round
				for i := range large {
					s.must(k.Put(s.ctx(), fmt.Sprint("large", i), make([]byte, store.MaxValue/2)))
				}
				expires := time.Now().Add(ttl)
				s.must(k.Put(s.ctx(), "brief", nil, client.WithTTL(ttl)))
				stop := keepWriting(3*latency, func(i int) error {
					_, err := k.Put(s.ctx(), strconv.Itoa(i), []byte{byte(i)})
					if err == nil && i%2 == 1 {
						_, err = k.Delete(s.ctx(), strconv.Itoa(i-1))
					}
					return err
				})
				defer stop()
				s.migrate("", 8)
				s.migrate("ap", 8)
				s.migrate("", 3)
				s.migrate("cp", 2)
				writes := stop()
				s.must(nil, errors.Join(writes...))
				time.Sleep(time.Until(expires) - time.Second)
				if item, err := k.Get(s.ctx(), "brief"); !item.Found {
					t.Errorf("the key has expired early: %v", err)
				}
				time.Sleep(4 * time.Second)
				for _, node := range s.Nodes() {
					items := s.contentsAt(node)
					for i := 1; i < len(writes); i += 2 {
						if got := items[strconv.Itoa(i)].Values; !reflect.DeepEqual(got, [][]byte{{byte(i)}}) {
							t.Errorf("%s has %v for write %d", node, got, i)
						}
					}
					if want := large + (len(writes)+1)/2; len(items) != want {
						t.Errorf("%s has %d keys, want %d", node, len(items), want)
					}
				}
			})
		})
	}
}

// A second keyspace gets the same writes, and is not resharded.
func TestReshardingKeepsEachKindOfValue(t *testing.T) {
	linktest.Large(t)
	for name, cfg := range map[string]client.KeyspaceConfig{
		"cp": {Mode: store.CP}, "lww in memory": {Mode: store.AP, Durability: store.Memory}, "siblings": {Mode: store.AP, Policy: store.Siblings},
		"counter": {Mode: store.AP, Policy: store.Counter}, "set": {Mode: store.AP, Policy: store.Set}, "map": {Mode: store.AP, Policy: store.Map},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				s, k := migrationSite(t, 2*time.Millisecond, cfg)
				cfg.Name = "control"
				control, err := s.client().CreateKeyspace(s.ctx(), cfg)
				s.must(nil, err)
				const keys = 7
				write := func(k *client.Keyspace, i int) error {
					c := store.Command{Op: store.Put, Key: strconv.Itoa(i % keys), Value: []byte{byte(i)}}
					switch {
					case cfg.Policy == store.Siblings:
						if c.Blind = true; i < 4 { // too much for one import
							c.Key, c.Value = strconv.Itoa(keys), bytes.Repeat(c.Value, 800<<10)
						}
					case i%10 == 9:
						c.Op, c.Value = store.Delete, nil
					case cfg.Policy == store.Counter, cfg.Mode == store.CP:
						c.Op, c.Value, c.Delta = store.Increment, nil, int64(i)
					case cfg.Policy == store.Set:
						c.Field, c.Value = strconv.Itoa(i%5), nil
					case cfg.Policy == store.Map:
						c.Field = strconv.Itoa(i % 5)
					}
					_, err := k.Write(s.ctx(), c)
					return err
				}
				stop := keepWriting(10*time.Millisecond, func(i int) error { return errors.Join(write(k, i), write(control, i)) })
				defer stop()
				time.Sleep(time.Second)
				s.migrate("", 3)
				s.must(nil, errors.Join(stop()...))
				time.Sleep(time.Second)
				before := s.contentsAt("n1")
				for i := range keys + 1 {
					want, err := control.Get(s.ctx(), strconv.Itoa(i))
					got := before[want.Key]
					if cfg.Policy == store.Siblings { // their order depends on the actors
						got.Values, want.Values = sortedValues(got.Values), sortedValues(want.Values)
					}
					if err != nil || !reflect.DeepEqual(got.Values, want.Values) || !reflect.DeepEqual(got.Fields, want.Fields) || got.Version != want.Version {
						t.Errorf("key %d has %.8q, want %.8q: %v", i, got.Values, want.Values, err)
					}
				}
				s.migrate("", 2)
				if !reflect.DeepEqual(s.contentsAt("n3"), before) {
					t.Error("resharding has changed values, their order or their revisions")
				}
			})
		})
	}
}

func sortedValues(values [][]byte) [][]byte {
	return slices.SortedFunc(slices.Values(values), bytes.Compare)
}

func (s *site) isolate(node string) {
	s.must(nil, s.SetFaults(s.ctx(), link.Isolate(node, s.Nodes())))
}

// migrationFault kills nodes or isolates one. The zero value cancels the call.
type migrationFault struct {
	kill    []string
	isolate string
}

func (s *site) injectAndHeal(f migrationFault, cancel func()) {
	for _, node := range f.kill {
		s.must(nil, s.Kill(s.ctx(), node))
	}
	switch {
	case len(f.kill) == 1:
		time.Sleep(time.Second)
		s.must(nil, s.Restart(s.ctx(), f.kill[0]))
	case len(f.kill) > 1:
		s.must(nil, s.RestartAll(s.ctx()))
	case f.isolate != "":
		s.isolate(f.isolate)
		time.Sleep(5 * time.Second)
		s.must(nil, s.SetFaults(s.ctx(), nil))
	default:
		cancel()
	}
}

// Each fault strikes at the start of the copy, and then ever later in the pause, until it misses the switch.
func TestMigrationSurvivesAFaultAtAnyStep(t *testing.T) {
	linktest.Large(t)
	const latency = 5 * time.Millisecond
	for name, fault := range map[string]migrationFault{
		"caller leaves": {}, "coordinator dies": {kill: []string{"n2"}}, "member dies": {kill: []string{"n1"}},
		"all die": {kill: []string{"n1", "n2", "n3"}}, "coordinator is isolated": {isolate: "n2"}, "member is isolated": {isolate: "n1"},
	} {
		for _, cfg := range []client.KeyspaceConfig{{Mode: store.CP}, {Mode: store.AP, Policy: store.Counter}} {
			t.Run(name+"/"+cfg.Mode.String(), func(t *testing.T) {
				linktest.Bubble(t, func(t *testing.T) {
					s, k := migrationSite(t, latency, cfg)
					for step, missed := 0, false; !missed; step++ {
						missed = s.migrateWithFault(k, step, 3*latency, fault)
					}
				})
			})
		}
	}
}

// migrateWithFault checks one step of TestMigrationSurvivesAFaultAtAnyStep, and reports whether the fault came too late.
func (s *site) migrateWithFault(k *client.Keyspace, step int, stepTime time.Duration, fault migrationFault) (missed bool) {
	groups := func() uint32 {
		list, err := s.client().Keyspaces(s.ctx())
		if err != nil || len(list) != 1 {
			s.t.Fatalf("step %d has left the keyspaces %v: %v", step, list, err)
		}
		return list[0].Groups
	}
	key, want := strconv.Itoa(step), 3-groups()
	increment := func(int) error { _, _, err := k.Increment(s.ctx(), key, 1); return err }
	stop := keepWriting(2*stepTime, increment)
	defer stop()
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	due, ended := make(chan struct{}), make(chan error, 1)
	strike := sync.OnceFunc(func() { close(due) })
	go func() {
		defer strike()
		_, err := s.migrateAt(ctx, "n2", &kvpb.MigrateRequest{Groups: want}, func(p kvpb.MigrateResponse_Phase) {
			if step == 0 && p == kvpb.MigrateResponse_PHASE_COPY || p == kvpb.MigrateResponse_PHASE_PAUSE {
				strike()
			}
		})
		ended <- err
	}()
	<-due
	time.Sleep(time.Duration(step) * stepTime)
	missed = len(ended) > 0
	s.injectAndHeal(fault, cancel)
	err := <-ended
	outcomes := map[store.Outcome]int{}
	for _, err := range stop() {
		outcomes[store.OutcomeOf(err)]++
	}
	time.Sleep(5 * time.Second)
	if outcome := store.OutcomeOf(err); missed && err != nil || (groups() == want) != (outcome == store.OK) && outcome != store.Unclear {
		s.t.Fatalf("step %d: %d groups after a migration to %d: %v", step, groups(), want, err)
	}
	s.must(nil, increment(0))
	time.Sleep(time.Second)
	for _, node := range s.Nodes() {
		items := s.contentsAt(node)
		sum, _ := strconv.Atoi(string(bytes.Join(items[key].Values, nil)))
		if extra := sum - 1 - outcomes[store.OK]; len(items) != step+1 || extra < 0 || extra > outcomes[store.Unclear] {
			s.t.Fatalf("step %d: %s has %d keys, and counts %d after %v and one more", step, node, len(items), sum, outcomes)
		}
	}
	return missed
}

func TestMigrationIsRejected(t *testing.T) {
	cp, toFour := client.KeyspaceConfig{Mode: store.CP}, &kvpb.MigrateRequest{Groups: 4}
	for want, tc := range map[string]struct {
		cfg     client.KeyspaceConfig
		request *kvpb.MigrateRequest
		prepare func(*site, *client.Keyspace)
		code    store.Code
	}{
		"257 groups":          {cp, &kvpb.MigrateRequest{Groups: 257}, nil, store.Invalid},
		"conflict policy set": {client.KeyspaceConfig{Mode: store.AP, Policy: store.Set}, &kvpb.MigrateRequest{Mode: "cp"}, nil, store.Unsupported},
		"clients hold 1":      {cp, toFour, func(s *site, k *client.Keyspace) { s.lock(k, "a") }, store.Conflict},
		"n3 did not confirm":  {cp, toFour, func(s *site, _ *client.Keyspace) { s.isolate("n3") }, store.Unavailable},
		"its quota is": {client.KeyspaceConfig{Mode: store.CP, Quota: 200}, &kvpb.MigrateRequest{Mode: "ap", DryRun: true}, func(s *site, k *client.Keyspace) {
			s.must(nil, putBatch(s.ctx(), k, ""))
		}, store.QuotaExceeded},
		"disk space": {cp, toFour, func(s *site, k *client.Keyspace) {
			for i := range 8 {
				s.must(k.Put(s.ctx(), strconv.Itoa(i), make([]byte, store.MaxValue)))
			}
			s.SetDiskSize("n3", 32<<20)
		}, store.QuotaExceeded},
	} {
		t.Run(want, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				s, k := migrationSite(t, 0, tc.cfg)
				if tc.prepare != nil {
					tc.prepare(s, k)
					time.Sleep(2 * time.Second)
				}
				if _, err := s.migrateAt(s.ctx(), "n2", tc.request, nil); !errors.Is(err, tc.code) || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want %v", err, tc.code)
				}
			})
		})
	}
}

func (s *site) alterJobs(r *kvpb.AlterKeyspaceRequest) (*kvpb.AlterKeyspaceResponse, error) {
	r.Name = "jobs"
	response, err := s.admin().AlterKeyspace(s.ctx(), r)
	return response, protocol.FromStatus(err)
}

func TestReadOnly(t *testing.T) {
	for _, mode := range []store.Mode{store.CP, store.AP} {
		t.Run(mode.String(), func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				s, k := migrationSite(t, 20*time.Millisecond, client.KeyspaceConfig{Mode: mode, Groups: 2})
				put := func(i int) error { _, err := k.Put(s.ctx(), strconv.Itoa(i), nil); return err }
				s.must(k.Put(s.ctx(), "brief", nil, client.WithTTL(5*time.Second)))
				stop := keepWriting(5*time.Millisecond, put)
				defer stop()
				s.must(s.alterJobs(&kvpb.AlterKeyspaceRequest{ReadOnly: new(true)}))
				s.isolate("n3")
				frozen := s.contentsAt("n3")
				s.must(nil, s.SetFaults(s.ctx(), nil))
				for i, err := range stop() {
					if _, found := frozen[strconv.Itoa(i)]; found != (err == nil) {
						t.Errorf("put %d: %v, and n3 has it: %v", i, err, found)
					}
				}
				time.Sleep(6 * time.Second)
				s.must(nil, s.RestartAll(s.ctx()))
				s.migrate("", 1)
				if err := put(-1); !errors.Is(err, store.Denied) || !errors.Is(err, store.ReadOnly) {
					t.Errorf("a put after a restart and a migration: %v", err)
				}
				if delete(frozen, "brief"); !reflect.DeepEqual(s.contentsAt("n1"), frozen) {
					t.Error("only the key with a TTL should have changed")
				}
				s.must(s.alterJobs(&kvpb.AlterKeyspaceRequest{ReadOnly: new(false)}))
				s.must(nil, put(-1))

				s.isolate("n3")
				response, err := s.alterJobs(&kvpb.AlterKeyspaceRequest{ReadOnly: new(true)})
				if !strings.Contains(fmt.Sprint(response.GetLagging(), err), "n3") || errors.Is(err, store.NotReplicated) != (mode == store.AP) {
					t.Errorf("without n3: %v, %v", response, err)
				}
			})
		})
	}
}

func TestAlterW(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s, k := migrationSite(t, time.Millisecond, client.KeyspaceConfig{Mode: store.AP})
		for w, want := range map[string]int{"all": 3, "majority": 2, "local": 1} {
			s.must(s.alterJobs(&kvpb.AlterKeyspaceRequest{W: &w}))
			if r, err := k.Put(s.ctx(), "k", nil); err != nil || r.Wanted != want {
				t.Errorf("w=%s waits for %d replicas: %v", w, r.Wanted, err)
			}
		}
	})
}
