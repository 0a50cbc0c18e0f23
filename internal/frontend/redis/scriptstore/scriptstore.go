// Package scriptstore shares the sources of Lua scripts among the nodes of a cluster, because the connections of
// one client may reach different nodes.
//
// The name of a script is the hash of its source, so nodes cannot disagree about it, and need no consensus. Each
// node has a cache in memory, and asks the others for a script that it lacks. Nodes that do not answer are
// skipped: clients of Redis must expect that a server forgets its scripts.
package scriptstore

import (
	"bytes"
	"context"
	"crypto/sha1"
	"encoding/hex"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/script"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/recent"
	"github.com/dialkv/dialkv/store"
)

// peerTimeout is how long other nodes have to answer.
const peerTimeout = 500 * time.Millisecond

// Store has the scripts of one node, and serves them to the others. It keeps the 4 to 8 MiB that were used last.
// The zero value is empty, and it is safe for concurrent use.
type Store struct {
	kvpb.UnimplementedScriptsServer

	// Peers, if set, returns the other nodes.
	Peers func() []kvpb.ScriptsClient

	mu      sync.Mutex
	sources recent.Map[[]byte] // by their hashes

	measured measurement
}

// Add keeps a copy of a script at this node.
func (s *Store) Add(source []byte) {
	sha := script.Hash(source)
	if _, ok := s.local(sha); ok {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sources.Put(sha, bytes.Clone(source), len(source))
}

// Publish adds a script to all nodes that answer, so that it outlives this one.
func (s *Store) Publish(ctx context.Context, source []byte) {
	s.Add(source)
	s.askPeers(ctx, func(ctx context.Context, peer kvpb.ScriptsClient) {
		_, _ = peer.AddScript(ctx, &kvpb.AddScriptRequest{Source: source}) // the node can still ask for it
	})
}

// Find returns the script with a hash, from this node or from another one. The caller must not change it.
func (s *Store) Find(ctx context.Context, sha string) (source []byte, ok bool) {
	if len(sha) != hex.EncodedLen(sha1.Size) {
		return nil, false
	}
	sha = strings.ToLower(sha)
	if source, ok := s.local(sha); ok {
		return source, true
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.askPeers(ctx, func(ctx context.Context, peer kvpb.ScriptsClient) {
		if r, err := peer.GetScript(ctx, &kvpb.GetScriptRequest{Sha: sha}); err == nil {
			s.Add(r.GetSource())
			cancel()
		}
	})
	return s.local(sha)
}

// Flush removes the scripts of all nodes that answer.
func (s *Store) Flush(ctx context.Context) {
	s.askPeers(ctx, func(ctx context.Context, peer kvpb.ScriptsClient) {
		_, _ = peer.FlushScripts(ctx, &kvpb.FlushScriptsRequest{}) // a script that remains does no harm
	})
	s.clear()
}

// local returns a script of this node, and marks it as used.
func (s *Store) local(sha string) (source []byte, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if source, ok = s.sources.Get(sha); ok {
		s.sources.Put(sha, source, len(source))
	}
	return source, ok
}

// clear removes the scripts of this node.
func (s *Store) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sources.Reset()
}

// askPeers calls ask for all other nodes at the same time, with the rights of this node, and waits for the calls.
func (s *Store) askPeers(ctx context.Context, ask func(context.Context, kvpb.ScriptsClient)) {
	if s.Peers == nil || ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(protocol.WithoutUser(ctx), peerTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, peer := range s.Peers() {
		calls.Go(func() { ask(ctx, peer) })
	}
	calls.Wait()
}

// AddScript serves the Publish of another node.
func (s *Store) AddScript(_ context.Context, r *kvpb.AddScriptRequest) (*kvpb.AddScriptResponse, error) {
	if err := contract.CheckValue(r.GetSource()); err != nil {
		return nil, err
	}
	s.Add(r.GetSource())
	return &kvpb.AddScriptResponse{}, nil
}

// GetScript serves the Find of another node.
func (s *Store) GetScript(_ context.Context, r *kvpb.GetScriptRequest) (*kvpb.GetScriptResponse, error) {
	source, ok := s.local(r.GetSha())
	if !ok {
		return nil, &store.Error{Code: store.NotFound, Msg: "this node has no script with that hash"}
	}
	return &kvpb.GetScriptResponse{Source: source}, nil
}

// FlushScripts serves the Flush of another node.
func (s *Store) FlushScripts(context.Context, *kvpb.FlushScriptsRequest) (*kvpb.FlushScriptsResponse, error) {
	s.clear()
	return &kvpb.FlushScriptsResponse{}, nil
}
