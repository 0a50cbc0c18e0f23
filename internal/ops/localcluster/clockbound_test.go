package localcluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// skewedSite is a site whose clocks are all wrong by the same time.
type skewedSite struct {
	*site
	stoppedAhead atomic.Int64 // a Skew ends with its process, so this is the error of the clock of kvctl cluster recover
}

func newSkewedSite(t *testing.T, replicas uint32) *skewedSite {
	s := new(skewedSite)
	clock := func() time.Time { return time.Now().Add(time.Duration(s.stoppedAhead.Load())) }
	s.site = &site{t: t, Memory: memoryOf(t, localcluster.MemoryConfig{Nodes: 3, Clock: func(string) func() time.Time { return clock }})}
	s.operator = s.client()
	s.must(s.operator.CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: "jobs", Mode: store.CP, Replicas: replicas}))
	return s
}

// skew sets the clocks of the running nodes, as the fault does.
func (s *skewedSite) skew(ahead time.Duration) {
	for _, name := range s.Nodes() {
		if _, up := s.Replicas(name); up {
			s.must(nil, s.Skew(s.ctx(), name, ahead))
		}
	}
}

// nextRevision returns the revision of a put. Fences, leases and write sessions are revisions, too.
func (s *skewedSite) nextRevision() uint64 {
	put, err := s.jobs().Put(s.ctx(), "next", nil)
	s.must(nil, err)
	return put.Revision
}

// recoverGroup recovers the only group of jobs after the loss of its only replica.
func (s *skewedSite) recoverGroup(cfg client.RecoverConfig) {
	topology, err := s.client().Topology(s.ctx())
	s.must(nil, err)
	k, _ := topology.Keyspace("jobs")
	s.must(nil, s.Kill(s.ctx(), k.Members(0)[0]))
	cfg.Keyspace, cfg.Groups = "jobs", []uint32{0}
	s.must(s.client().RecoverGroups(s.ctx(), cfg))
}

// clockCommand is a command after which a group continues at the clock.
type clockCommand struct {
	name     string
	replicas uint32
	// before saves the state that do restores. It runs before the revisions first skip to the clock.
	before func(*skewedSite)
	do     func(s *skewedSite, ahead time.Duration)
	// knowsSkip means that the group knows the earlier skip, so that any clock will do.
	knowsSkip bool
}

func saveBackup(s *skewedSite) {
	s.must(s.operator.SaveBackup(s.ctx(), &s.backup, client.BackupConfig{}))
}

func recoverCluster(s *skewedSite, ahead time.Duration) {
	_ = s.Kill(s.ctx(), "n1") // it may be down already
	s.must(nil, errors.Join(s.Kill(s.ctx(), "n2"), s.Kill(s.ctx(), "n3")))
	s.stoppedAhead.Store(int64(ahead))
	s.must(nil, s.Recover("n1"))
	s.stoppedAhead.Store(0)
	s.must(nil, s.Restart(s.ctx(), "n1"))
}

func recoverEmpty(s *skewedSite, _ time.Duration) { s.recoverGroup(client.RecoverConfig{}) }

var clockCommands = []clockCommand{
	{name: "snapshot restore", do: func(s *skewedSite, _ time.Duration) { s.restoreSnapshot() }, knowsSkip: true},
	{name: "backup restore", before: saveBackup, do: func(s *skewedSite, _ time.Duration) { s.restoreBackup(0) }},
	{name: "keyspace create", do: func(s *skewedSite, _ time.Duration) { s.delete(); s.create() }},
	{name: "cluster recover", do: recoverCluster, knowsSkip: true},
	{name: "cluster recover from a node that lags", before: func(s *skewedSite) { s.must(nil, s.Stop(s.ctx(), "n1")) }, do: recoverCluster},
	{name: "keyspace recover --empty", replicas: 1, do: recoverEmpty},
	{name: "keyspace recover --from", replicas: 1, before: saveBackup, do: func(s *skewedSite, _ time.Duration) {
		s.recoverGroup(client.RecoverConfig{Backup: bytes.NewReader(s.backup.Bytes())})
	}},
}

// TestBoundOnTheClock checks "Revisions after a restore" in docs/disaster-recovery.md: "The clock must not be behind by more
// than the time since the keyspace was last restored, recovered or created again."
func TestBoundOnTheClock(t *testing.T) {
	linktest.Large(t)
	const since, beyond = 3 * time.Second, 20 * time.Second // a command takes up to 10 s
	for _, clocks := range []struct {
		first, second time.Duration // how far the clocks are ahead at the two skips
		inBound       bool
	}{
		{0, -since + time.Second, true},
		{0, -beyond, false},
		{since - time.Second, 0, true},
		{beyond, 0, false},
	} {
		for _, command := range clockCommands {
			t.Run(fmt.Sprintf("%s/%v, then %v", command.name, clocks.first, clocks.second), func(t *testing.T) {
				if clocks.first != 0 && command.name != "keyspace create" {
					linktest.Long(t)
				}
				linktest.Bubble(t, func(t *testing.T) {
					s := newSkewedSite(t, command.replicas)
					s.must(nil, s.jobs().Save(s.ctx(), &s.snapshot))
					time.Sleep(time.Second)
					if command.before != nil {
						command.before(s)
						time.Sleep(5 * time.Second) // for an election
					}
					s.skew(clocks.first)
					s.restoreSnapshot()
					fence := s.use().lock.Fence().Revision
					time.Sleep(since)

					s.skew(clocks.second)
					command.do(s, clocks.second)

					next := s.nextRevision()
					if want := clocks.inBound || command.knowsSkip; next > fence != want {
						t.Errorf("after the fence %d comes the revision %d; want a higher one: %t", fence, next, want)
					}
				})
			})
		}
	}
}

func TestRecoveredGroupStaysAboveTheFirstRevisionOfItsKeyspace(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSkewedSite(t, 1)
		s.delete()
		s.must(s.operator.CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: "jobs", Mode: store.CP, Replicas: 1}))
		fence := s.use().lock.Fence().Revision

		s.skew(-time.Hour)
		s.recoverGroup(client.RecoverConfig{})

		if next := s.nextRevision(); next <= fence {
			t.Errorf("after the fence %d comes the revision %d", fence, next)
		}
	})
}
