package localcluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// thinSite is a cluster with a keyspace of three groups. Each has one replica, and n3 has that of one group.
type thinSite struct {
	*site
	stock *client.Keyspace
	k     shard.Keyspace
	lost  uint32 // the group of n3
}

func newThinSite(t *testing.T, mode store.Mode) *thinSite {
	g := &thinSite{site: newSite(t)}
	g.must(g.operator.CreateKeyspace(g.ctx(), client.KeyspaceConfig{Name: "stock", Mode: mode, Groups: 3, Replicas: 1}))
	topology, err := g.operator.Topology(g.ctx())
	g.must(nil, err)
	g.stock = g.client().Keyspace("stock")
	g.k, _ = topology.Keyspace("stock")
	g.lost = uint32(slices.IndexFunc(g.k.Placement, func(members []string) bool { return members[0] == "n3" }))
	return g
}

func eachThinSite(t *testing.T, test func(*thinSite)) {
	for _, mode := range []store.Mode{store.CP, store.AP} {
		t.Run(mode.String(), func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) { test(newThinSite(t, mode)) })
		})
	}
}

// key returns a key of the shard that begins with the prefix.
func (g *thinSite) key(prefix string, s uint32) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint(prefix, i); g.k.Shard(key) == s {
			return key
		}
	}
}

// putAll writes a key with the prefix to each group.
func (g *thinSite) putAll(prefix string) {
	for s := range g.k.Groups {
		g.must(g.stock.Put(g.ctx(), g.key(prefix, s), []byte("v")))
	}
}

// wantKeys checks that new sessions find the keys with the prefix, that of the lost group only if inLost is set.
func (g *thinSite) wantKeys(prefix string, inLost bool) {
	g.t.Helper()
	stock := g.client().Keyspace("stock")
	for s := range g.k.Groups {
		item, err := stock.Get(g.ctx(), g.key(prefix, s), client.In(g.operator.NewSession()))
		if want := s != g.lost || inLost; err != nil || item.Found != want {
			g.t.Errorf("%s of group %d: found %v, want %v; %v", prefix, s, item.Found, want, err)
		}
	}
}

func (g *thinSite) lostGroups() []uint32 {
	state := clusterstate.Ask(g.ctx(), g, g.Nodes(), time.Second)
	state.AddPlacement(g.ctx(), g, time.Second)
	k, _ := state.Keyspace("stock")
	return k.LostGroups()
}

func (g *thinSite) saveBackup() *bytes.Reader {
	var file bytes.Buffer
	g.must(g.operator.SaveBackup(g.ctx(), &file, client.BackupConfig{}))
	return bytes.NewReader(file.Bytes())
}

func (g *thinSite) recovery() client.RecoverConfig {
	return client.RecoverConfig{Keyspace: "stock", Groups: []uint32{g.lost}}
}

func TestLostGroupIsRecoveredFromABackupAndOthersKeepTheirWrites(t *testing.T) {
	eachThinSite(t, func(g *thinSite) {
		g.putAll("saved")
		cfg := g.recovery()
		cfg.Backup = g.saveBackup()
		g.putAll("later")
		g.must(nil, g.Kill(g.ctx(), "n3"))
		if lost := g.lostGroups(); !slices.Equal(lost, cfg.Groups) {
			g.t.Fatalf("the lost groups are %v, want %v", lost, cfg.Groups)
		}

		g.must(g.operator.RecoverGroups(g.ctx(), cfg))

		g.wantKeys("saved", true)
		g.wantKeys("later", false)
		mustRemove(g.t, g, "n3", true)
	})
}

func TestLostGroupIsRecoveredFromABackupWithAnotherNumberOfGroups(t *testing.T) {
	linktest.Large(t)
	eachThinSite(t, func(g *thinSite) {
		source := newSite(g.t)
		source.must(source.operator.CreateKeyspace(source.ctx(), client.KeyspaceConfig{Name: "stock", Mode: g.k.Mode, Groups: 2}))
		stock := source.client().Keyspace("stock")
		for s := range g.k.Groups {
			source.must(stock.Put(source.ctx(), g.key("saved", s), []byte("v")))
		}
		var file bytes.Buffer
		source.must(source.operator.SaveBackup(source.ctx(), &file, client.BackupConfig{}))
		cfg := g.recovery()
		cfg.Backup = bytes.NewReader(file.Bytes())
		g.must(nil, g.Kill(g.ctx(), "n3"))

		g.must(g.operator.RecoverGroups(g.ctx(), cfg))

		stock = g.client().Keyspace("stock")
		for s := range g.k.Groups {
			item, err := stock.Get(g.ctx(), g.key("saved", s))
			if want := s == g.lost; err != nil || item.Found != want {
				g.t.Errorf("key of group %d: found %v, want %v; %v", s, item.Found, want, err)
			}
		}
	})
}

func TestGroupThatIsNotLostIsNotRecovered(t *testing.T) {
	eachThinSite(t, func(g *thinSite) {
		g.putAll("k")
		g.must(nil, g.Kill(g.ctx(), "n3"))
		cfg := g.recovery()
		for _, other := range []uint32{(g.lost + 1) % 3, 3} {
			cfg.Groups = []uint32{g.lost, other}
			if _, err := g.operator.RecoverGroups(g.ctx(), cfg); !errors.Is(err, store.Invalid) {
				g.t.Errorf("with group %d: %v, want Invalid", other, err)
			}
		}
		g.must(nil, g.Restart(g.ctx(), "n3"))
		g.wantKeys("k", true)
	})
}

func TestInterruptedRecoveryServesNothing(t *testing.T) {
	eachThinSite(t, func(g *thinSite) {
		g.putAll("saved")
		cfg := g.recovery()
		cfg.Backup = g.saveBackup()
		g.must(nil, g.Kill(g.ctx(), "n3"))
		ctx, interrupt := context.WithCancel(g.ctx())
		defer interrupt()
		cfg.Progress = func(client.BackupProgress) { interrupt() }
		if _, err := g.operator.RecoverGroups(ctx, cfg); err == nil {
			g.t.Fatal("the recovery was not interrupted")
		}

		item, err := g.client().Keyspace("stock").Get(g.ctx(), g.key("saved", g.lost), client.WithTimeout(2*time.Second))
		if !errors.Is(err, store.Unavailable) || len(g.lostGroups()) != 1 {
			g.t.Errorf("found %v with %v, and the lost groups are %v", item.Found, err, g.lostGroups())
		}
		cfg.Progress = nil
		g.must(g.operator.RecoverGroups(g.ctx(), cfg))
		g.wantKeys("saved", true)
	})
}

// The former member has more writes than the new one, and closed actors or a later term.
func TestFormerMemberOfARecoveredGroupJoinsWithoutItsData(t *testing.T) {
	linktest.Large(t)
	eachThinSite(t, func(g *thinSite) {
		g.putAll("old")
		g.must(nil, g.Restart(g.ctx(), "n3"))
		time.Sleep(30 * time.Second)
		g.putAll("old")
		g.must(nil, g.Kill(g.ctx(), "n3"))
		g.must(g.operator.RecoverGroups(g.ctx(), g.recovery()))
		g.must(g.client().Keyspace("stock").Put(g.ctx(), g.key("new", g.lost), []byte("v")))

		g.must(nil, g.Restart(g.ctx(), "n3"))
		g.must(clusterstate.Call(g.ctx(), g, "n1", time.Minute, kvpb.AdminClient.AlterKeyspace, &kvpb.AlterKeyspaceRequest{Name: "stock", Replicas: 3}))

		time.Sleep(time.Second)
		for _, node := range g.Nodes() {
			old, _ := g.Peek(node, "stock", g.key("old", g.lost))
			fresh, err := g.Peek(node, "stock", g.key("new", g.lost))
			if len(old) != 0 || len(fresh) != 1 {
				g.t.Errorf("%s has %d old and %d new keys: %v", node, len(old), len(fresh), err)
			}
		}
	})
}

// restartCutOff starts a node that cannot reach the others. It returns a client of that node, and a function that
// heals the links and waits until the node is ready.
func (s *site) restartCutOff(node string) (at *client.Client, heal func()) {
	s.must(nil, s.SetFaults(s.ctx(), link.Isolate(node, s.Nodes())))
	ready := make(chan error, 1)
	go func() { ready <- s.Restart(within(s.t, time.Minute), node) }()
	time.Sleep(3 * time.Second)
	at, err := s.Client(s.t.Context(), node)
	s.must(nil, err)
	s.t.Cleanup(func() { _ = at.Close() })
	return at, func() {
		s.must(nil, s.SetFaults(s.ctx(), nil))
		s.must(nil, <-ready)
	}
}

func TestFormerMemberOfARecoveredGroupServesNothingAfterItsStart(t *testing.T) {
	linktest.Large(t)
	eachThinSite(t, func(g *thinSite) {
		g.putAll("old")
		g.must(nil, g.Kill(g.ctx(), "n3"))
		g.must(g.operator.RecoverGroups(g.ctx(), g.recovery()))

		at, heal := g.restartCutOff("n3")
		defer heal()

		stock, key, briefly := at.Keyspace("stock"), g.key("old", g.lost), client.WithTimeout(time.Second)
		if item, err := stock.Get(g.ctx(), key, briefly); err == nil {
			g.t.Errorf("the former member serves a read: found %v", item.Found)
		}
		if _, err := stock.Put(g.ctx(), key, nil, briefly); err == nil {
			g.t.Error("the former member acknowledges a put")
		}
	})
}

func TestRecoveredGroupRefusesOldSessionsAndUsesNoRevisionAgain(t *testing.T) {
	eachThinSite(t, func(g *thinSite) {
		g.putAll("first")
		g.must(nil, g.Restart(g.ctx(), "n3"))
		time.Sleep(30 * time.Second) // until an ap group has closed its first actor
		key, session := g.key("k", g.lost), g.operator.NewSession()
		stock := g.operator.Keyspace("stock")
		g.must(stock.Get(g.ctx(), key, client.In(session)))
		before, err := stock.Put(g.ctx(), key, []byte("v"), client.In(session))
		g.must(nil, err)
		g.must(stock.Put(g.ctx(), g.key("effect", (g.lost+1)%3), []byte("v"), client.In(session)))
		g.must(nil, g.Kill(g.ctx(), "n3"))

		g.must(g.operator.RecoverGroups(g.ctx(), g.recovery()))

		_, err = stock.Get(g.ctx(), key, client.In(session), client.At(store.Causal), client.WithTimeout(2*time.Second))
		if !slices.Contains([]store.Code{store.TokenMismatch, store.WritesLost, store.SessionUnreachable}, codeOf(err)) {
			g.t.Errorf("the old session reads with %v", err)
		}
		mustRemove(g.t, g, "n3", true)
		time.Sleep(20 * time.Second) // until the other group has dropped its dependency
		stock = g.client().Keyspace("stock")
		g.must(stock.Get(g.ctx(), g.key("effect", (g.lost+1)%3), client.At(store.Causal)))
		g.must(stock.Get(g.ctx(), key, client.At(store.Causal)))
		after, err := stock.Put(g.ctx(), key, []byte("v"))
		if err != nil || g.k.Mode == store.CP && after.Revision <= before.Revision {
			g.t.Errorf("revision %d after %d: %v", after.Revision, before.Revision, err)
		}
	})
}

// The position of the watch names the actor of the lost member or, after a restart, only its closure.
func TestAPWatchAndMirrorLearnOfARecovery(t *testing.T) {
	linktest.Large(t)
	for name, c := range map[string]struct{ backup, closed bool }{
		"empty": {}, "empty, after a closure": {closed: true}, "from a backup": {backup: true},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				g := newThinSite(t, store.AP)
				cfg, inLost, all := g.recovery(), client.InGroup(g.lost), store.WatchQuery{All: true}
				g.putAll("saved")
				if c.backup {
					cfg.Backup = g.saveBackup()
				}
				g.putAll("later")
				if c.closed {
					g.must(nil, g.Restart(g.ctx(), "n3"))
					time.Sleep(15 * time.Second)
				}
				position := func() string {
					session := g.operator.NewSession()
					g.must(g.stock.Read(g.ctx(), store.Query{Limit: 1}, inLost, client.In(session)))
					return session.Token()
				}
				before := position()
				running, err := g.client().Keyspace("stock").Watch(t.Context(), all, inLost)
				g.must(nil, err)
				defer running.Close()
				mirror, err := g.client().Keyspace("stock").Mirror(t.Context(), client.MirrorConfig{})
				g.must(nil, err)
				defer mirror.Close()
				g.must(nil, g.Kill(g.ctx(), "n3"))

				g.must(g.operator.RecoverGroups(g.ctx(), cfg))

				if _, err = running.Next(g.ctx()); errors.Is(err, store.Unavailable) { // it may report the outage first
					_, err = running.Next(g.ctx())
				}
				if !errors.Is(err, store.Compacted) {
					t.Errorf("the running watch gets %v, want Compacted", err)
				}
				after := position()
				mustRemove(t, g, "n3", true)
				time.Sleep(15 * time.Second) // until the dot of the recovery is closed
				closed := position()
				for since, want := range map[string]error{before: store.Compacted, after: nil, closed: nil} {
					w, err := g.client().Keyspace("stock").Watch(g.ctx(), all, inLost, client.Since(since))
					if err == nil {
						w.Close()
					}
					if !errors.Is(err, want) {
						t.Errorf("a watch that resumes gets %v, want %v", err, want)
					}
				}
				if saved, later := mirror.Get(g.key("saved", g.lost)), mirror.Get(g.key("later", g.lost)); saved.Found != c.backup || later.Found {
					t.Errorf("the mirror has the saved key: %v, and the later one: %v; %v", saved.Found, later.Found, mirror.Err())
				}
			})
		})
	}
}

func TestRecoveryPlanNamesLostGroups(t *testing.T) {
	eachThinSite(t, func(g *thinSite) {
		for _, node := range g.Nodes() {
			g.must(nil, g.Stop(g.ctx(), node))
		}
		plans, err := g.PlanRecovery("n1", "n2")
		g.must(nil, err)
		var lost []string
		for _, p := range plans {
			if p.Lost {
				lost = append(lost, fmt.Sprint(p.Keyspace, p.Group.Shard, p.Voters))
			}
		}
		if want := fmt.Sprint("stock", g.lost, []string{"n3"}); !slices.Equal(lost, []string{want}) {
			g.t.Errorf("the plan names %q as lost, want %q", lost, want)
		}
	})
}
