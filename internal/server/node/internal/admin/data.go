package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// Dump returns this node's replica of a group as it is, without asking others.
func (a *Server) Dump(ctx context.Context, r *kvpb.DumpRequest) (*kvpb.DumpResponse, error) {
	id := store.GroupID{Keyspace: r.KeyspaceId, Shard: r.Shard}
	held, ok := a.cfg.Replicas.Find(id)
	if !ok {
		return nil, &store.Error{Code: store.Unavailable, Op: "dump", Node: a.cfg.Node, Group: id, Msg: "this node holds no replica of the group"}
	}
	limit := cmp.Or(int(r.Limit), store.MaxPage)
	page, err := held.Read(ctx, store.Query{Page: r.From, Level: store.Eventual, Limit: limit, Siblings: true})
	if err != nil {
		return nil, err
	}
	if held.Status().Mode == store.CP {
		for i := range page.Items {
			page.Items[i].Remaining = nil // it depends on the replica's clock, and dumps are compared
		}
	}
	full := protocol.ToPage(page)
	return &kvpb.DumpResponse{
		Items: full.Items, Next: page.Next, Mode: held.Status().Mode.String(),
		Entry: page.Entry, Revision: page.Revision, Vector: page.Proof.Vector,
	}, nil
}

// Inspect describes this node's replica of the group of a key, without asking others.
func (a *Server) Inspect(_ context.Context, r *kvpb.InspectRequest) (*kvpb.InspectResponse, error) {
	if err := contract.CheckKey(r.Key); err != nil {
		return nil, err
	}
	k, known := a.cfg.Catalog.Topology().KeyspaceByID(r.KeyspaceId)
	if !known {
		return nil, &store.Error{Code: store.NoSuchKeyspace, Op: "inspect", Node: a.cfg.Node, Msg: fmt.Sprintf("there is no keyspace with the ID %d", r.KeyspaceId)}
	}
	return a.cfg.Replicas.Inspect(k, r.Key)
}

// Digest returns the digests of this node's replica of an ap group.
func (a *Server) Digest(ctx context.Context, r *kvpb.DigestRequest) (*kvpb.DigestResponse, error) {
	id := store.GroupID{Keyspace: r.KeyspaceId, Shard: r.Shard}
	held, ok := a.cfg.Replicas.Find(id)
	if !ok {
		return nil, &store.Error{Code: store.Unavailable, Op: "scrub", Node: a.cfg.Node, Group: id, Msg: "this node holds no replica of the group"}
	}
	replica, ok := held.(replicas.AP)
	if !ok {
		return nil, &store.Error{Code: store.Unsupported, Op: "scrub", Node: a.cfg.Node, Group: id, Msg: "a replica of a cp group is not digested", Try: "an ap keyspace"}
	}
	if !r.OfBucket {
		d, err := replica.Digests(ctx, r.After)
		if err == nil {
			a.cfg.Counters.Scrubs.Add(1)
			a.cfg.Counters.UnreadableRows.Add(d.Unreadable)
		}
		return &kvpb.DigestResponse{Entry: d.Entry, Vector: d.Vector, Rows: d.Rows[:], Sums: d.Sums[:]}, err
	}
	entry, keys, err := replica.BucketKeys(ctx, r.After, int(r.Bucket))
	resp := &kvpb.DigestResponse{Entry: entry}
	for _, key := range keys {
		resp.Keys = append(resp.Keys, &kvpb.KeyDigest{Key: []byte(key.Key), Sum: key.Sum, Unreadable: key.Unreadable})
	}
	return resp, err
}

// chunkBytes is the size of the parts in which a snapshot is sent.
const chunkBytes = 256 << 10

// SaveSnapshot streams this node's replica of a group, at one revision.
func (a *Server) SaveSnapshot(r *kvpb.SaveSnapshotRequest, stream grpc.ServerStreamingServer[kvpb.SnapshotChunk]) error {
	id := store.GroupID{Keyspace: r.KeyspaceId, Shard: r.Shard}
	replica, err := a.ofCP(id)
	if err != nil {
		return err
	}
	k, known := a.cfg.Catalog.Topology().KeyspaceByID(id.Keyspace)
	if k.Paused || !known { // other groups may have replaced this one
		return &store.Error{Code: store.Unavailable, Node: a.cfg.Node, Group: id, Msg: "the keyspace is being migrated or deleted", Try: "the same command again"}
	}
	send := func(part []byte) error { return stream.Send(&kvpb.SnapshotChunk{Data: part}) }
	return replica.Save(stream.Context(), cp.Origin{Cluster: a.cfg.Cluster, Keyspace: k.Name}, chunks{chunkBytes, send})
}

// ofCP returns this node's replica of a cp group, except for the catalog.
func (a *Server) ofCP(id store.GroupID) (*cp.Replica, error) {
	held, ok := a.cfg.Replicas.Serving(id)
	if !ok || id == contract.CatalogGroup {
		return nil, &store.Error{Code: store.Unavailable, Op: "snapshot", Node: a.cfg.Node, Group: id, Msg: "this node holds no replica of the group", Try: "one of its members"}
	}
	c, ok := held.(replicas.CP)
	if !ok {
		return nil, &store.Error{Code: store.Unsupported, Op: "snapshot", Node: a.cfg.Node, Group: id, Msg: "only cp keyspaces have snapshots"}
	}
	return c.Replica, nil
}

// chunks is a writer that sends its input in parts of at most size bytes.
type chunks struct {
	size int
	send func(part []byte) error
}

func (c chunks) Write(b []byte) (int, error) {
	sent := 0
	for part := range slices.Chunk(b, c.size) {
		if err := c.send(part); err != nil {
			return sent, err
		}
		sent += len(part)
	}
	return sent, nil
}

// RestoreSnapshot replaces a group by the snapshot from the stream.
func (a *Server) RestoreSnapshot(stream grpc.ClientStreamingServer[kvpb.SnapshotChunk, kvpb.RestoreSnapshotResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	id := store.GroupID{Keyspace: first.KeyspaceId, Shard: first.Shard}
	replica, err := a.ofCP(id)
	if err != nil {
		return err
	}
	check := func(h *logpb.SnapshotHeader) error { return a.fits(h, id, first.AnyCluster) }
	advancing := func(began time.Time) bool { return replica.Progress().Advancing(began, stall.Timeout) }
	defer deadline.ExtendWhile(protocol.Reporting(stream.Context()), advancing)()
	out, err := replica.Restore(stream.Context(), check, dataOf(stream.Recv))
	if err != nil {
		return err
	}
	return stream.SendAndClose(&kvpb.RestoreSnapshotResponse{Epoch: out.Epoch, Revision: out.Revision, Keys: out.Keys})
}

// fits returns an error if the snapshot is of another group, because its keys would not be found,
// or of another cluster or keyspace, unless anywhere is set.
func (a *Server) fits(h *logpb.SnapshotHeader, id store.GroupID, anywhere bool) error {
	k, _ := a.cfg.Catalog.Topology().KeyspaceByID(id.Keyspace)
	switch err := checkShard(h, id.Shard); {
	case err != nil || anywhere:
		return err
	case h.Cluster != a.cfg.Cluster:
		return hint.ForeignSnapshot.On(&store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("the snapshot was saved from cluster %s, this is %.8s", format.ID(h.Cluster), a.cfg.Cluster),
		})
	case h.Name != k.Name:
		return hint.ForeignSnapshot.On(&store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("the snapshot was saved from keyspace %s, not %s", format.Quote(h.Name), k.Name),
		})
	}
	return nil
}

// checkShard returns an error if the snapshot is of a group with another number.
func checkShard(h *logpb.SnapshotHeader, shard uint32) error {
	if h.Shard == shard {
		return nil
	}
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the snapshot was saved from group %d, not %d", h.Shard, shard)}
}

// dataOf returns a reader of the data in the messages of a stream.
func dataOf[M interface{ GetData() []byte }](receive func() (M, error)) io.Reader {
	return &backup.Chunks{Next: func() ([]byte, error) {
		m, err := receive()
		return m.GetData(), err
	}}
}
