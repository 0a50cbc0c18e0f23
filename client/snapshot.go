package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/client/internal/call"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/backup/filekind"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// snapshotTimeout is how long a save or a restore without a deadline may make no progress.
const snapshotTimeout = 10 * time.Minute

// chunkBytes is how much of a group goes into one message.
const chunkBytes = 256 << 10

// Snapshot describes a file that Save wrote: its cluster and keyspace, and the size, revision and time of each group.
type Snapshot = backup.File

// Save writes a snapshot of a cp keyspace to out while the keyspace is in use. Each group is saved at one revision,
// which includes every write acknowledged before the call. Different groups are saved at different times. The snapshot
// omits sessions and the history that watches resume from. The only option is WithTimeout. Without it or a deadline,
// Save fails after ten minutes without progress.
//
// If a node fails, another member sends the group again, provided that out has Seek and Truncate like an *os.File.
// Otherwise the error is Unavailable. It is Denied if out cannot be written, and Unsupported for an ap keyspace, which
// needs Client.SaveBackup. After an error out holds a partial file, which VerifySnapshot rejects.
func (k *Keyspace) Save(ctx context.Context, out io.Writer, opts ...Option) error {
	o, err := k.c.snapshotOptions(opts)
	if err == nil && o.anywhere {
		err = invalidWith(hint.GoCall, "FromAnywhere does not apply to saving a snapshot", "client.FromAnywhere with a Restore")
	}
	if err != nil {
		return err
	}
	timed := usualTimeout{length: snapshotTimeout, soft: true}.limit(ctx, o.timeout)
	defer timed.End()
	ctx = timed
	ks, _, err := k.savable(ctx)
	if err != nil {
		return k.explain(err)
	}
	for n := range ks.Groups {
		if err := k.c.saveGroup(ctx, ks, n, out); err != nil {
			return k.explain(err)
		}
	}
	if err := backup.End(out, int(ks.Groups)); err != nil {
		return k.explain(fileError("the snapshot cannot be written", err))
	}
	return nil
}

// VerifySnapshot checks every checksum of a snapshot, and describes it. It needs no cluster. It returns Corrupt, with
// the group, if data is damaged or missing, Invalid if in is another kind of file, such as a backup, and Denied if in
// cannot be read.
func VerifySnapshot(in io.Reader) (Snapshot, error) {
	var head filekind.Head
	saved, err := backup.Inspect(io.TeeReader(in, &head))
	switch {
	case errors.Is(err, backup.ErrDamaged):
		if other := filekind.Of(head).InsteadOf(filekind.Snapshot); other != nil {
			return saved, other
		}
		return saved, &store.Error{Code: store.Corrupt, Msg: "the snapshot is damaged", Cause: err, Try: "another one; this one is not restored, not even in part"}
	case err != nil:
		return saved, fileError("the snapshot cannot be read", err)
	}
	return saved, nil
}

// Restored is the result of Restore, for each group.
type Restored struct {
	Keys   uint64
	Groups []RestoredGroup
}

// RestoredGroup is a group that was replaced.
type RestoredGroup struct {
	Group    store.GroupID
	Keys     uint64
	Revision uint64 // higher than the snapshot's revision, and than any that the group has used
	Epoch    uint64 // the new epoch, which invalidates earlier tokens, watches and sessions
}

// Restore replaces the contents of a cp keyspace with a snapshot from Save. Writes since the snapshot are lost. Leases
// restart with their full TTL. Each group begins a new epoch: earlier sessions fail with TokenMismatch, watches with
// Compacted, and writes in progress with SessionExpired. Continue in a new session; the client replaces its own after
// that error. Revisions continue above all earlier ones, so fencing tokens keep increasing.
//
// The error is Invalid unless the keyspace has as many groups as the snapshot and, without FromAnywhere, is the one
// that was saved. Restore verifies all of in, and then replaces the groups one at a time, each atomically. If it is
// interrupted, the error is Unknown, and Restored lists the groups that were certainly replaced. After any other error
// nothing was changed. A restore may be repeated. The options are FromAnywhere and WithTimeout. Without a timeout or a
// deadline, it fails after ten minutes without progress.
func (k *Keyspace) Restore(ctx context.Context, in io.ReadSeeker, opts ...Option) (Restored, error) {
	o, err := k.c.snapshotOptions(opts)
	if err != nil {
		return Restored{}, err
	}
	timed := usualTimeout{length: snapshotTimeout, soft: true}.limit(ctx, o.timeout)
	defer timed.End()
	ctx = timed
	k.recorder.Untrack(k.name, "", "Restore")
	if _, err := in.Seek(0, io.SeekStart); err != nil {
		return Restored{}, k.explain(fileError("the snapshot cannot be read", err))
	}
	file, err := VerifySnapshot(in)
	if err != nil {
		return Restored{}, k.explain(err)
	}
	ks, cluster, err := k.savable(ctx)
	if err == nil {
		err = checkSnapshot(file, ks, cluster, o.anywhere)
	}
	if err != nil {
		return Restored{}, k.explain(withoutKeyspace(file, err))
	}
	var out Restored
	for n, g := range file.Groups {
		done, err := k.c.restoreGroup(ctx, ks, uint32(n), &restoring{file: in, group: g, anywhere: o.anywhere})
		if err != nil {
			return out, k.explain(incomplete(n, len(file.Groups), err))
		}
		out.Keys += done.Keys
		out.Groups = append(out.Groups, done)
	}
	return out, nil
}

// savable is the keyspace as a node knows it now, if it is one that can be saved, and the
// cluster it is in.
func (k *Keyspace) savable(ctx context.Context) (ks *shard.Keyspace, cluster string, err error) {
	if k.c.cfg.At != "" {
		return ks, "", &store.Error{Code: store.Unsupported, Msg: "a snapshot needs direct connections, and cannot be routed by an entry node", Try: "a client without At"}
	}
	if ks, err = k.c.lookUp(ctx, k.name); err != nil {
		return ks, "", err
	}
	if err := k.required.check(ks); err != nil {
		return ks, "", err
	}
	if ks.Mode != store.CP {
		return ks, "", &store.Error{
			Code: store.Unsupported, Msg: "only cp keyspaces have snapshots, and " + k.name + " is ap",
			Try: "kvctl backup, which saves and restores both modes",
		}
	}
	return ks, k.c.router.Cluster(), nil
}

// forTransfer returns the context of a stream that carries a group. The node does not get a soft deadline.
func forTransfer(ctx context.Context, cc *transport.Conn) (context.Context, context.CancelFunc) {
	if deadline.IsSoft(ctx) {
		ctx = deadline.Unbounded{Context: ctx}
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := deadline.ExtendWhile(ctx, cc.Transfers.Delays)
	return ctx, func() { stop(); cancel() }
}

// saveGroup asks the group's members, one after the other, until one has sent all.
func (c *Client) saveGroup(ctx context.Context, ks *shard.Keyspace, n uint32, out io.Writer) error {
	id := store.GroupID{Keyspace: ks.ID, Shard: n}
	s, whole := &saving{out: out}, ctx
	k := c.newCall(call.Transfer, "save", ks, id)
	k.Send = func(ctx context.Context, cc *transport.Conn) (transport.Reach, error) {
		ctx, cancel := forTransfer(ctx, cc)
		defer cancel()
		stream, err := kvpb.NewAdminClient(cc).SaveSnapshot(ctx, &kvpb.SaveSnapshotRequest{KeyspaceId: id.Keyspace, Shard: n})
		if err != nil {
			return transport.Unsent, cc.Unreachable(err)
		}
		err = s.receive(stream)
		k.Renewed(whole) // each chunk has renewed it
		if err != nil && !s.discard(err) {
			return transport.Unanswered, err
		}
		return transport.Answered, err
	}
	err := k.Run(ctx)
	if s.err != nil {
		return c.forCaller(ctx, s.err)
	}
	return err
}

// saving is a group on its way into out.
type saving struct {
	out io.Writer
	n   int64 // bytes of it that are in out
	err error // why no other node is asked
}

func (s *saving) receive(stream grpc.ServerStreamingClient[kvpb.SnapshotChunk]) error {
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return transport.AsRead(protocol.FromStatus(err))
		}
		deadline.Renew(stream.Context())
		n, err := s.out.Write(chunk.GetData())
		s.n += int64(n)
		if err != nil {
			s.err = fileError("the snapshot cannot be written", err)
			return s.err
		}
	}
}

// discard makes room in out for what another node will send.
func (s *saving) discard(why error) bool {
	if s.n == 0 || s.err != nil {
		return s.err == nil
	}
	out, ok := s.out.(interface {
		io.Seeker
		Truncate(size int64) error
	})
	if !ok {
		s.err = &store.Error{
			Code: store.Unavailable, Op: "save", Msg: "the transfer from a node was interrupted after part of the snapshot was written", Cause: why,
			Try: "the save once more, into an empty file",
		}
		return false
	}
	at, err := out.Seek(-s.n, io.SeekCurrent)
	if err == nil {
		err = out.Truncate(at)
	}
	if err != nil {
		s.err = fileError("the snapshot cannot be written", err)
	}
	s.n = 0
	return err == nil
}

// restoreGroup hands one group to whoever leads it, as long as it is certain that nothing
// was changed.
func (c *Client) restoreGroup(ctx context.Context, ks *shard.Keyspace, n uint32, p *restoring) (RestoredGroup, error) {
	p.id = store.GroupID{Keyspace: ks.ID, Shard: n}
	var done *kvpb.RestoreSnapshotResponse
	k := c.newCall(call.Transfer.AtLeader(), "restore", ks, p.id)
	k.Send = func(ctx context.Context, cc *transport.Conn) (transport.Reach, error) {
		ctx, cancel := forTransfer(ctx, cc)
		defer cancel()
		stream, err := kvpb.NewAdminClient(cc).RestoreSnapshot(ctx)
		if err != nil {
			return transport.Unsent, cc.Unreachable(err)
		}
		done, err = p.send(stream)
		return call.ReachOf(err), err
	}
	err := k.Run(ctx)
	if p.err != nil {
		err = p.err
	}
	if err != nil {
		return RestoredGroup{}, err
	}
	return RestoredGroup{Group: p.id, Keys: done.GetKeys(), Revision: done.GetRevision(), Epoch: done.GetEpoch()}, nil
}

// restoring is a group of a file on its way to a node.
type restoring struct {
	file     io.ReadSeeker
	group    backup.Group
	id       store.GroupID
	anywhere bool
	err      error // of the file; another node would not do better
}

func (p *restoring) send(stream grpc.ClientStreamingClient[kvpb.SnapshotChunk, kvpb.RestoreSnapshotResponse]) (*kvpb.RestoreSnapshotResponse, error) {
	if _, err := p.file.Seek(p.group.Offset, io.SeekStart); err != nil {
		p.err = fileError("the snapshot cannot be read", err)
		return nil, p.err
	}
	ended := stream.Send(&kvpb.SnapshotChunk{KeyspaceId: p.id.Keyspace, Shard: p.id.Shard, AnyCluster: p.anywhere})
	out := writerFunc(func(b []byte) error {
		if ended == nil {
			ended = stream.Send(&kvpb.SnapshotChunk{Data: b})
			deadline.Renew(stream.Context())
		}
		return ended
	})
	_, err := io.CopyBuffer(out, io.LimitReader(p.file, p.group.Bytes), make([]byte, chunkBytes))
	if err != nil && ended == nil {
		p.err = fileError("the snapshot cannot be read", err)
		return nil, p.err
	}
	// That a Send failed says only that the node has answered.
	done, err := stream.CloseAndRecv()
	return done, protocol.FromStatus(err)
}

// checkSnapshot refuses a snapshot of something else before the first group is touched.
func checkSnapshot(file Snapshot, ks *shard.Keyspace, cluster string, anywhere bool) error {
	switch groups := len(file.Groups); {
	case groups != int(ks.Groups):
		return invalidWith(hint.SnapshotGroups,
			fmt.Sprintf("the number of groups is %d in the snapshot and %d in keyspace %s: in which group a key is depends on it", groups, ks.Groups, ks.Name),
			strconv.Itoa(groups))
	case anywhere:
		return nil
	case file.Cluster != cluster:
		return invalidWith(hint.ForeignSnapshot, fmt.Sprintf("the snapshot was saved from cluster %s, this is %.8s", format.ID(file.Cluster), cluster))
	case file.Keyspace != ks.Name:
		return invalidWith(hint.ForeignSnapshot, fmt.Sprintf("the snapshot was saved from keyspace %s, not %s", format.Quote(file.Keyspace), ks.Name))
	}
	return nil
}

// withoutKeyspace says how to make the keyspace if there is none.
func withoutKeyspace(file Snapshot, err error) error {
	if !errors.Is(err, store.NoSuchKeyspace) {
		return err
	}
	e := storeerr.Copy(err)
	return hint.SnapshotKeyspace.On(e, e.Keyspace, strconv.Itoa(len(file.Groups)))
}

// incomplete says of a restore that broke off how many groups it has replaced.
func incomplete(done, groups int, err error) error {
	e := storeerr.Copy(err)
	switch {
	case done > 0:
		e = &store.Error{
			Code: store.Unknown, Op: "restore", Cause: err,
			Msg: fmt.Sprintf("%d of %d groups were replaced, the others were not, or it is not known", done, groups),
		}
	case !e.MaybeApplied():
		e.Msg = strings.TrimPrefix(e.Msg+"; nothing was changed", "; ")
		return e
	}
	e.Try = "the same once more: a restore can be repeated"
	return e
}

// fileError is an error of the caller's own reader or writer, not of the cluster.
func fileError(msg string, err error) error {
	return &store.Error{Code: store.Denied, Msg: msg, Cause: err, Try: "another file; the disk and its permissions"}
}
