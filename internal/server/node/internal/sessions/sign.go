package sessions

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// A session hears of a cp commit before the followers do, so it carries the proof itself. Entries of ap groups are
// not signed: their writes may exist on one unreachable node only, and would then block all who inherit them.

// createKey returns once the catalog has a signing key, or ctx ends.
func (s *Service) createKey(ctx context.Context) error {
	c := s.cfg.Catalog
	for c.Await(ctx, func() bool { return c.Recorded() > 0 }) && c.SigningKey() == nil {
		if _, leads := s.cfg.Replicas.Leader(contract.CatalogGroup); leads {
			limited, cancel := context.WithTimeout(ctx, floorWait)
			_ = c.CreateSigningKey(limited) // the loop tries again
			cancel()
		}
		if sleep.For(ctx, time.Second) != nil {
			break
		}
	}
	return nil
}

// Sign returns the signatures for the entry and the dependencies of a response to the session.
func (s *Service) Sign(group store.GroupID, entry store.Entry, others token.Entries, session token.Token) []byte {
	key := s.cfg.Catalog.SigningKey()
	if key == nil {
		return nil
	}
	own, _ := token.DepsOf(group, entry) // it was encoded by this node
	now := s.cfg.Clock()
	return key.Sign(key.Sign(nil, own.Entries, &session, now), others, &session, now)
}

// signed returns the part of d that the signatures of the session prove. A node in a minority accepts none, because
// its other sessions could not get these writes.
func (s *Service) signed(d token.Entries, session *token.Token) token.Entries {
	key := s.cfg.Catalog.SigningKey()
	if d.Empty() || key == nil || s.cfg.Topology.Get().Leaders[contract.CatalogGroup] == "" {
		return token.Entries{}
	}
	return key.Verify(d, session, s.cfg.Clock())
}
