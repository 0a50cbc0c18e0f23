package migration

import (
	"context"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
)

const (
	watchInterval = 500 * time.Millisecond
	// A coordinator may be silent for so long while calls wait for it, and otherwise for stepWait.
	pausedSilence = 1500 * time.Millisecond
)

// AbortOrphans aborts the migrations that have lost their coordinator while this node leads the catalog, until ctx ends.
func (s *Service) AbortOrphans(ctx context.Context) error {
	system := s.cfg.Replicas.System()
	var silentSince sync.Map // by the ID of the staging keyspace
	for ctx.Err() == nil {
		changed, leaderChanged := s.cfg.Catalog.Next(), system.LeaderChanged()
		var again <-chan time.Time
		var checks sync.WaitGroup
		for _, k := range s.cfg.Catalog.Topology().Keyspaces {
			if k.Migration != nil && system.Status().Role == "leader" {
				again = time.After(watchInterval)
				checks.Go(func() { s.abortIfOrphaned(ctx, k, &silentSince) })
			}
		}
		if checks.Wait(); again == nil {
			silentSince.Clear()
		}
		select {
		case <-changed:
		case <-leaderChanged:
		case <-again:
		case <-ctx.Done():
		}
	}
	return nil
}

func (s *Service) abortIfOrphaned(ctx context.Context, k shard.Keyspace, silentSince *sync.Map) {
	since, _ := silentSince.LoadOrStore(k.ID, time.Now())
	limited, cancel := withPatience(ctx, pausedSilence)
	defer cancel()
	r, _, err := call(limited, s, []string{k.Migration.Coordinator}, "", kvpb.MigrationClient.Coordinates, &kvpb.CoordinatesRequest{Name: k.Name})
	switch {
	case r.GetRunning():
		silentSince.Delete(k.ID)
	case err == nil, k.Migration.SourcePaused, time.Since(since.(time.Time)) > stepWait:
		if s.cfg.Catalog.AbortMigration(ctx, k) == nil { // otherwise the next check tries again
			s.cfg.Logger.Info("the coordinator of a migration has stopped", "node", s.cfg.Node, "keyspace", k.Name, "coordinator", k.Migration.Coordinator)
		}
	}
}
