package migration

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/store"
)

// FollowGate makes the gate of a cp group that of the catalog while this node leads it, until ctx ends. An ap
// replica reads its gate from the catalog.
func (s *Service) FollowGate(ctx context.Context, id store.GroupID, replica replicas.Replica) {
	for r, isCP := replica.(replicas.CP); isCP && ctx.Err() == nil; {
		catalogChanged, leaderChanged := s.cfg.Catalog.Next(), r.LeaderChanged()
		have, gateChanged := r.Gate()
		var retry <-chan time.Time
		if want, revision, exists := s.cfg.Catalog.Gate(id.Keyspace); exists && have != want && r.Status().Role == "leader" {
			k, _ := s.cfg.Catalog.Topology().KeyspaceByID(id.Keyspace)
			if !k.Move(id.Shard).Recovering && r.SetGate(ctx, want, revision) != nil { // a lost group must accept its backup
				retry = time.After(maxRetryPause)
			}
		}
		select {
		case <-catalogChanged:
		case <-leaderChanged:
		case <-gateChanged:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// replica returns the node's replica of a group once it holds the entries.
func (s *Service) replica(ctx context.Context, keyspace uint64, shard uint32, entries ...[]byte) (replicas.Replica, error) {
	id := store.GroupID{Keyspace: keyspace, Shard: shard}
	r, ok := s.cfg.Replicas.Serving(id)
	if !ok || id == contract.CatalogGroup {
		return nil, &store.Error{Code: store.Unavailable, Group: id, Msg: "this node has no open replica of group " + id.String()}
	}
	for _, e := range entries {
		if err := r.Await(ctx, e); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// Barrier returns when the node has a state of the catalog, and of one group, on disk.
func (s *Service) Barrier(ctx context.Context, r *kvpb.BarrierRequest) (*kvpb.BarrierResponse, error) {
	defer s.serve(r)()
	if _, ok := s.cfg.Catalog.AwaitFloor(ctx, func(*catalog.Floor) bool { return s.cfg.Catalog.Topology().Revision >= r.Revision }); !ok {
		return nil, contract.Expired(ctx, "the catalog")
	}
	response := new(kvpb.BarrierResponse)
	k, exists := s.cfg.Catalog.Topology().KeyspaceByID(r.KeyspaceId)
	switch member := slices.Contains(k.Members(r.Shard), s.cfg.Node); {
	case !exists:
		return nil, &store.Error{Code: store.NoSuchKeyspace, Msg: "the keyspace was deleted or replaced"}
	case !member && r.Apply:
		return nil, errMoved
	case !member:
		return response, s.cfg.Sync()
	}
	replica, err := s.replica(ctx, r.KeyspaceId, r.Shard, r.Entries...)
	if err == nil && r.Apply {
		response.HeldLeases, err = s.apply(ctx, replica, r)
	}
	if err != nil {
		return nil, err
	}
	held, serves := replica.Holding(nil)
	if !serves {
		return nil, &store.Error{Code: store.Unavailable, Msg: "this replica is catching up"}
	}
	response.Entry, response.Deps, response.SizeBytes = held.Current, replica.Deps().Encode(), replica.Size()
	return response, s.cfg.Sync()
}

// apply puts the gate of the catalog into effect, and records the dependencies of the request.
func (s *Service) apply(ctx context.Context, replica replicas.Replica, r *kvpb.BarrierRequest) (heldLeases uint64, err error) {
	deps, err := token.DecodeDeps(r.Deps)
	if err == nil && !deps.Empty() {
		err = replica.Replace(ctx, token.Deps{}, deps)
	}
	if err != nil {
		return 0, err
	}
	switch replica := replica.(type) {
	case replicas.CP:
		gate, revision, _ := s.cfg.Catalog.Gate(r.KeyspaceId)
		if err = replica.SetGate(ctx, gate, revision); err == nil {
			heldLeases = replica.HeldLeases()
		}
	case replicas.AP:
		err = replica.Flush()
	}
	return heldLeases, err
}

// ImportKeys writes to a group of a staging keyspace.
func (s *Service) ImportKeys(ctx context.Context, r *kvpb.ImportKeysRequest) (*kvpb.ImportKeysResponse, error) {
	defer s.serve(r)()
	replica, err := s.replica(ctx, r.KeyspaceId, r.Shard)
	if err != nil {
		return nil, err
	}
	if k, _ := s.cfg.Catalog.Topology().KeyspaceByID(r.KeyspaceId); k.Migration == nil {
		return nil, errAborted
	}
	entry, err := replica.Import(ctx, r.Import)
	return &kvpb.ImportKeysResponse{Entry: entry}, err
}

// ExportKeys reads from one view of the node's replica.
func (s *Service) ExportKeys(ctx context.Context, r *kvpb.ExportKeysRequest) (*kvpb.ExportKeysResponse, error) {
	defer s.serve(r)()
	replica, err := s.replica(ctx, r.KeyspaceId, r.Shard, r.Entry)
	if err != nil {
		return nil, err
	}
	out := &kvpb.ExportKeysResponse{Cleared: make(map[string][]byte)}
	return out, replica.Export(r.Convert, func(v keycopy.View) (err error) {
		out.History, out.Position = v.Position()
		if r.Position != nil {
			err = exportChanges(v, r, out)
		}
		if err == nil && r.Page != nil {
			err = exportPage(v, r, out)
		}
		if err == nil && r.DigestFrom != nil && !out.Behind {
			err = v.Keys(scan.Range{From: r.GetDigestFrom(), To: r.DigestTo}, func(k *logpb.KeyCopy) bool {
				out.Digest, out.DigestKeys = out.Digest+hashOf(k), out.DigestKeys+1
				return true
			})
		}
		return err
	})
}

// exportChanges adds the current state of the keys that have changed. It skips those that a page has yet to reach.
func exportChanges(v keycopy.View, r *kvpb.ExportKeysRequest, out *kvpb.ExportKeysResponse) (failed error) {
	seen, size := make(map[string]bool), 0
	err := v.Changes(r.GetPosition(), func(position uint64, cleared *scan.Range, keys ...string) bool {
		if size >= int(r.ChangedBytes) {
			out.Position, out.Behind = position-1, true
			return false
		}
		if cleared != nil {
			out.Cleared[cleared.From] = []byte(max(cleared.To, string(out.Cleared[cleared.From])))
		}
		for _, key := range keys {
			if seen[key] || r.Page != nil && key >= r.GetPage() {
				continue
			}
			current := &logpb.KeyCopy{Key: key}
			if failed = v.Keys(scan.Range{From: key, To: key + "\x00"}, func(k *logpb.KeyCopy) bool { current = k; return false }); failed != nil {
				return false
			}
			seen[key], size, out.Changed = true, size+costOf(current), append(out.Changed, current)
		}
		return true
	})
	return cmp.Or(err, failed)
}

func exportPage(v keycopy.View, r *kvpb.ExportKeysRequest, out *kvpb.ExportKeysResponse) error {
	size := 0
	return v.Keys(scan.Range{From: r.GetPage()}, func(k *logpb.KeyCopy) bool {
		if size >= int(r.PageBytes) {
			out.NextPage = &k.Key
			return false
		}
		size, out.Page = size+costOf(k), append(out.Page, k)
		return true
	})
}

// hashOf hashes all that a copy must preserve. The remaining TTL depends on when it is read, so only its presence counts.
func hashOf(k *logpb.KeyCopy) uint64 {
	b := make([]byte, 0, 128)
	add := func(numbers ...uint64) {
		for _, n := range numbers {
			b = binary.LittleEndian.AppendUint64(b, n)
		}
	}
	add(xxhash.Sum64String(k.Key), k.CreateRevision, k.ModifyRevision, k.Version, uint64(min(k.TtlMs, 1)))
	for _, v := range k.Values {
		add(xxhash.Sum64String(v.Field), xxhash.Sum64(v.Value), v.Stamp, v.DeadlineMs)
	}
	return xxhash.Sum64(b)
}
