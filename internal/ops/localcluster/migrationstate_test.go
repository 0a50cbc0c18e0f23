package localcluster_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

func TestMigrationKeepsGrants(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := securedSite(t)
		user := s.user("worker")
		for _, mode := range []string{"ap", "cp"} {
			s.must(s.migrateAt(s.ctx(), "n1", &kvpb.MigrateRequest{Mode: mode, Groups: 4}, func(kvpb.MigrateResponse_Phase) {
				time.Sleep(20 * time.Millisecond)
				copied := &kvpb.KeyRange{Keyspace: backup.MigrationName("jobs"), Rights: []string{"write"}}
				if _, err := s.admin().Grant(s.ctx(), &kvpb.GrantRequest{Role: "worker", Range: copied}); err == nil {
					t.Error("a grant on the copy was accepted")
				}
			}))
			s.must(user.Put(s.ctx(), "a/k", nil))
			if _, err := user.Put(s.ctx(), mode+"/k", nil); !errors.Is(err, store.Denied) {
				t.Errorf("a put without a grant: %v", err)
			}
			s.grant("worker", mode+"/", "write")
			s.must(user.Put(s.ctx(), mode+"/k", nil))
		}
	})
}

func TestRevisionsGrowAcrossMigrationsDespiteASlowClock(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s, k := migrationSite(t, 0, client.KeyspaceConfig{Mode: store.CP})
		var last uint64
		for _, migrate := range []func(){
			func() { s.migrate("", 4) },
			func() { s.must(nil, s.Skew(s.ctx(), "n2", -time.Hour)); s.migrate("", 2) },
			func() { s.migrate("ap", 2); s.migrate("cp", 2) },
		} {
			migrate()
			r, err := k.Put(s.ctx(), "k", nil)
			if err != nil || r.Revision <= last || int64(r.Revision) > time.Now().Add(5*time.Second).UnixMicro() {
				t.Fatalf("revision %d follows %d, or is far ahead of the clock: %v", r.Revision, last, err)
			}
			last = r.Revision
		}
	})
}

func TestOldSessionWritesAtACutOffNodeAfterMigrations(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s, k := migrationSite(t, 0, client.KeyspaceConfig{Mode: store.AP})
		session := client.In(s.client().NewSession())
		for groups := range uint32(2) {
			s.must(k.Put(s.ctx(), "k", nil, session))
			s.migrate("", 2+groups)
		}
		at, heal := s.restartCutOff("n3")
		defer heal()
		s.must(at.Keyspace("jobs").Put(s.ctx(), "k", nil, session))
	})
}

func TestMigrationKeepsDependenciesOnOtherKeyspaces(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s, k := migrationSite(t, 0, client.KeyspaceConfig{Mode: store.CP})
		c := s.client()
		// Dependencies on a keyspace without fsync do not settle.
		other, err := c.CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: "other", Mode: store.AP, Durability: store.OS})
		s.must(nil, err)
		writer := client.In(c.NewSession())
		cause, err := other.Put(s.ctx(), "cause", nil, writer)
		s.must(nil, err)
		s.must(k.Put(s.ctx(), "effect", nil, writer))
		for _, mode := range []string{"ap", "cp"} {
			s.migrate(mode, 2)
			reader := c.NewSession()
			s.must(k.Get(s.ctx(), "effect", client.In(reader), client.At(store.Causal)))
			if seen := s.parse(reader); seen.For(cause.Proof.Group, store.Causal) == nil {
				t.Errorf("a reader of the effect on %s does not depend on its cause", mode)
			}
		}
	})
}

// n3 is cut off ever later in the pause, until the others switch without its knowledge.
func TestReplicaThatMissesTheSwitchWaitsEvenAfterARestart(t *testing.T) {
	linktest.Large(t)
	for _, mode := range []store.Mode{store.CP, store.AP} {
		t.Run(mode.String(), func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				const latency = 20 * time.Millisecond
				s, k := migrationSite(t, latency, client.KeyspaceConfig{Mode: mode})
				for delay := 10 * latency; ; delay += latency {
					var cut *time.Timer
					_, err := s.migrateAt(within(t, time.Minute), "n2", &kvpb.MigrateRequest{Groups: 2}, func(p kvpb.MigrateResponse_Phase) {
						if p == kvpb.MigrateResponse_PHASE_PAUSE && cut == nil {
							cut = time.AfterFunc(delay, func() { s.isolate("n3") })
						}
					})
					if err == nil {
						break
					}
					if delay > 40*latency {
						t.Fatal(err)
					}
					s.must(nil, s.SetFaults(s.ctx(), nil))
					time.Sleep(5 * time.Second)
				}
				s.must(nil, s.Kill(s.ctx(), "n3"))
				at, heal := s.restartCutOff("n3")
				_, readErr := at.Keyspace("jobs").Get(within(t, 3*time.Second), "k", client.At(store.Eventual))
				_, writeErr := at.Keyspace("jobs").Put(within(t, 3*time.Second), "k", nil)
				if !errors.Is(readErr, store.Unavailable) || !errors.Is(writeErr, store.Unavailable) {
					t.Errorf("the old replica at n3 serves: get: %v; put: %v", readErr, writeErr)
				}
				s.must(k.Put(s.ctx(), "k", nil))
				heal()
				s.must(at.Keyspace("jobs").Put(s.ctx(), "k", nil))
			})
		})
	}
}

// While the later groups open, the test takes the number of the import that would bring the right value.
func TestMigrationDoesNotSwitchToAWrongCopy(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &site{Memory: memory(t, 1), t: t}
		k, err := s.client().CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: "jobs", Mode: store.CP})
		s.must(nil, err)
		key, to := "k", shard.Keyspace{Groups: 32}
		for to.Shard(key) != 0 {
			key += "k"
		}
		put, err := k.Put(s.ctx(), key, []byte("right"))
		s.must(nil, err)
		wrong := &kvpb.ImportKeysRequest{KeyspaceId: put.Proof.Group.Keyspace + 1, Import: &logpb.Import{
			Number: 2, Keys: []*logpb.KeyCopy{{Key: key, Values: []*logpb.Sibling{{Value: []byte("wrong")}}}},
		}}
		conn, err := protocol.Dial("n1", s.Knock)
		s.must(nil, err)
		defer conn.Close()
		node := kvpb.NewMigrationClient(conn)
		defer keepWriting(10*time.Millisecond, func(int) error { _, err := node.ImportKeys(s.ctx(), wrong); return err })()
		if _, err := s.migrateAt(s.ctx(), "n1", &kvpb.MigrateRequest{Mode: "ap", Groups: to.Groups}, nil); !errors.Is(err, store.Corrupt) {
			t.Errorf("the migration: %v", err)
		}
		if item, err := k.Get(s.ctx(), key); string(item.Value) != "right" {
			t.Errorf("the key has %q: %v", item.Value, err)
		}
	})
}

func TestMigrationCatchesUpWithLargeHotKeys(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		s := &site{Memory: memory(t, 1), t: t}
		k, err := s.client().CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: "jobs", Mode: store.CP})
		s.must(nil, err)
		s.must(nil, s.SlowDisk(s.ctx(), "n1", 20*time.Millisecond))
		for _, key := range []string{"a", "b", "c", "d"} {
			s.must(k.Put(s.ctx(), key, make([]byte, store.MaxValue)))
			defer keepWriting(time.Millisecond, func(int) error { _, err := k.SetTTL(s.ctx(), key, time.Hour); return err })()
		}
		s.must(s.migrateAt(s.ctx(), "n1", &kvpb.MigrateRequest{Mode: "ap"}, nil))
	})
}

func TestConversionKeepsTTLsDespiteOneWrongClock(t *testing.T) {
	for _, skew := range []time.Duration{-time.Hour, time.Hour} {
		linktest.Bubble(t, func(t *testing.T) {
			s, k := migrationSite(t, 0, client.KeyspaceConfig{Mode: store.CP})
			s.must(k.Put(s.ctx(), "k", nil, client.WithTTL(time.Minute)))
			expires := time.Now().Add(time.Minute)
			s.must(nil, s.Skew(s.ctx(), "n2", skew))
			for _, mode := range []string{"ap", "cp"} {
				s.migrate(mode, 1)
				time.Sleep(2 * time.Second)
				if item, err := k.Get(s.ctx(), "k"); (item.TTL() - time.Until(expires)).Abs() > time.Second {
					t.Errorf("with a skew of %v, the key has %v left on %s, want %v: %v", skew, item.TTL(), mode, time.Until(expires), err)
				}
			}
		})
	}
}

// One old group loses its keys of a prefix after they were copied, and gets one of them back.
func TestMigrationFollowsALargePrefixDelete(t *testing.T) {
	for _, mode := range []string{"cp", "ap"} {
		linktest.Bubble(t, func(t *testing.T) {
			s, k := migrationSite(t, 20*time.Millisecond, client.KeyspaceConfig{Mode: store.CP, Groups: 2, Replicas: 1})
			var puts []store.Step
			for i := range 270 { // more than 1 MiB of keys
				puts = append(puts, client.PutStep(fmt.Sprintf("p/{a}%04000d", i), nil))
			}
			s.must(k.Txn(s.ctx(), store.Txn{Then: puts}))
			layout, other := shard.Keyspace{Groups: 2}, "p/"
			for layout.Shard(other) == layout.Shard("{a}") {
				other += "x"
			}
			want := []string{other, puts[7].Key, "q{a}"}
			for _, key := range want {
				s.must(k.Put(s.ctx(), key, nil))
			}
			deletePrefix := sync.OnceFunc(func() {
				s.must(k.Write(s.ctx(), store.Command{Op: store.DeletePrefix, Prefix: "p/"}, client.InGroup(layout.Shard("{a}"))))
				s.must(k.Put(s.ctx(), puts[7].Key, nil))
			})
			s.must(s.migrateAt(s.ctx(), "n2", &kvpb.MigrateRequest{Mode: mode, Groups: 3}, func(p kvpb.MigrateResponse_Phase) {
				if p == kvpb.MigrateResponse_PHASE_VERIFY {
					deletePrefix()
				}
			}))
			if got := slices.Sorted(maps.Keys(s.contentsAt(""))); !slices.Equal(got, want) {
				t.Errorf("on %s the keys are %.8q, want %.8q", mode, got, want)
			}
		})
	}
}

func TestKeyspacesWithSimilarNamesMigrateTogether(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s, _ := migrationSite(t, 20*time.Millisecond, client.KeyspaceConfig{Mode: store.AP})
		names := []string{strings.Repeat("k", 63) + "1", strings.Repeat("k", 63) + "2"}
		for _, name := range names {
			s.must(s.client().CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: name, Mode: store.CP}))
		}
		second := sync.OnceFunc(func() { s.must(s.migrateAt(s.ctx(), "n2", &kvpb.MigrateRequest{Name: names[1], Groups: 2}, nil)) })
		s.must(s.migrateAt(s.ctx(), "n2", &kvpb.MigrateRequest{Name: names[0], Groups: 2}, func(p kvpb.MigrateResponse_Phase) {
			if p == kvpb.MigrateResponse_PHASE_VERIFY {
				second()
			}
		}))
	})
}
