package replication

import (
	"context"
	"fmt"
	"hash"
	"hash/crc64"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
)

// patience is how long a source waits before it sends a snapshot. Other members may be sending the
// writes that are missing from this log.
const patience = 2 * time.Second

const (
	// partBytes is the size of the parts in which a larger row is sent. One frame might exceed the
	// limit of a message. A row with a single value is never divided.
	partBytes = store.MaxValue + 1<<10
	// maxRow limits the parts of one row together. All members on different sides of a partition write less
	// than half as much to a key.
	maxRow = 1 << 30
)

// newChecksum returns the hash for the encoded rows of a snapshot, in order.
func newChecksum() hash.Hash64 { return crc64.New(crc64.MakeTable(crc64.ECMA)) }

// snapshot sends the whole state to the peer, and returns the log position from which entries
// continue. For siblings that the peer has already seen, it sends only the names and no values.
func (s *source) snapshot(ctx context.Context) (uint64, error) {
	v, _, err := s.e.views.Acquire()
	if err != nil {
		return 0, err
	}
	defer s.e.views.Release(v)
	first := &logpb.Snapshot{Vector: s.e.compact(v.Vector, s.e.knownTo(s.peer)), Deps: v.EncodedDeps()}
	first.Vector.Stamp = uint64(v.Stamp)
	began, out := time.Now(), &pieces{stream: s.stream, sum: newChecksum(), piece: first, sent: time.Now()}
	have := s.confirmed()
	// The first piece has no rows. A peer that is merging the snapshot of another member then ends the
	// stream before much has been read for it.
	if err := out.send(); err != nil {
		return 0, err
	}
	var failed error
	for key, row := range v.Rows(scan.Range{})(&failed) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		siblings, err := codec.DecodeSiblings(row)
		if err != nil {
			return 0, err
		}
		if err := out.addInParts(snapshotRow(string(key), row, siblings, have)); err != nil {
			return 0, err
		}
	}
	if failed != nil {
		return 0, failed
	}
	if err := out.end(); err != nil {
		return 0, err
	}
	s.e.cfg.Sent(s.peer, out.count, time.Since(began))
	return v.Position, nil
}

func snapshotRow(key string, row []byte, siblings []causal.Sibling, have *causal.History) *logpb.SnapshotRow {
	var held []*logpb.Dot
	for _, sibling := range siblings {
		if sibling.Sum != nil || !have.Has(sibling.Dot) { // the dot of a sum does not show which part is deleted
			return &logpb.SnapshotRow{Key: key, Siblings: append([]byte(nil), row...)}
		}
		held = append(held, codec.ProtoDot(sibling.Dot))
	}
	return &logpb.SnapshotRow{Key: key, Held: held}
}

// pieces sends rows in frames of limited size, and at least one frame per heartbeat. Rows whose values the
// peer has are small to send and slow to read, so the peer might give up before a frame is full.
type pieces struct {
	stream Stream
	sum    hash.Hash64
	piece  *logpb.Snapshot
	size   int
	count  int
	sent   time.Time // when the last frame was sent
}

func (p *pieces) add(row *logpb.SnapshotRow) error {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(row)
	if err != nil {
		return fmt.Errorf("encode a row of a snapshot: %w", err)
	}
	_, _ = p.sum.Write(b)
	p.piece.Rows = append(p.piece.Rows, row)
	p.count++
	if p.size += len(b); p.size < frameBytes && time.Since(p.sent) < heartbeat {
		return nil
	}
	return p.send()
}

// addInParts adds a row in parts of at most partBytes.
func (p *pieces) addInParts(row *logpb.SnapshotRow) error {
	for len(row.Siblings) > partBytes {
		if err := p.add(&logpb.SnapshotRow{Key: row.Key, Siblings: row.Siblings[:partBytes], Continued: true}); err != nil {
			return err
		}
		row.Siblings = row.Siblings[partBytes:]
	}
	return p.add(row)
}

func (p *pieces) send() error {
	err := send(p.stream, &logpb.Frame{Kind: &logpb.Frame_Snapshot{Snapshot: p.piece}})
	p.piece, p.size, p.sent = &logpb.Snapshot{}, 0, time.Now()
	return err
}

func (p *pieces) end() error {
	p.piece.Last, p.piece.Count, p.piece.Checksum = true, uint64(p.count), p.sum.Sum64()
	return p.send()
}

// incoming is a snapshot that is arriving from a peer.
type incoming struct {
	merger *state.Merger
	theirs *causal.History
	policy store.Policy
	sum    hash.Hash64
	count  uint64
	last   string   // the last key received
	parts  [][]byte // of the row of that key, while it is incomplete
	size   int      // of parts, in bytes
	began  time.Time
}

// takeSnapshot merges a piece of a peer's state. The state of this replica does not change before
// the last piece has arrived and the checksum is right.
func (p *puller) takeSnapshot(piece *logpb.Snapshot) error {
	if p.incoming == nil {
		of := state.Summary{Stamp: causal.Stamp(piece.Vector.GetStamp())}
		var err error
		if of.Vector, err = p.e.recvVector(piece.Vector); err != nil || of.Vector.Sum() == 0 {
			return codec.Garbage("a snapshot begins without the writes it includes: %v", err)
		}
		if of.Deps, err = token.DecodeDeps(piece.Deps); err != nil {
			return codec.GarbageError{Cause: err}
		}
		m, err := p.e.applier.Merge(of)
		if err != nil {
			return err
		}
		p.incoming = &incoming{merger: m, theirs: of.Vector, policy: p.e.cfg.Policy, sum: newChecksum(), began: time.Now()}
	}
	in := p.incoming
	for _, row := range piece.Rows {
		if err := in.take(row); err != nil {
			return err
		}
	}
	if !piece.Last {
		return nil
	}
	if len(in.parts) > 0 {
		return codec.Garbage("a snapshot ends within a row")
	}
	if piece.Count != in.count || piece.Checksum != in.sum.Sum64() {
		return codec.Garbage("a snapshot ends after %d rows with the sum %x; it says %d and %x", in.count, in.sum.Sum64(), piece.Count, piece.Checksum)
	}
	if err := in.merger.Install(p.peer); err != nil {
		return err
	}
	p.dropSnapshot()
	p.e.cfg.Installed(p.peer, int(in.count), in.merger.Staged, time.Since(in.began))
	return nil
}

// dropSnapshot abandons the snapshot that is arriving, if there is one.
func (p *puller) dropSnapshot() {
	if p.incoming != nil {
		p.incoming.merger.Close()
		p.incoming = nil
	}
}

// take checks a row, and passes it to the merger once it is complete.
func (in *incoming) take(row *logpb.SnapshotRow) error {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(row)
	if err != nil {
		return codec.GarbageError{Cause: err}
	}
	_, _ = in.sum.Write(b)
	if err := contract.CheckKey(row.Key); err != nil {
		return codec.GarbageError{Cause: err}
	}
	continues := len(in.parts) > 0
	if continues && row.Key != in.last || !continues && in.count > 0 && row.Key <= in.last {
		return codec.Garbage("the rows of a snapshot are out of order")
	}
	in.count, in.last = in.count+1, row.Key
	if continues || row.Continued {
		if complete, err := in.join(row); !complete {
			return err
		}
	}
	siblings, err := in.siblings(row)
	if err != nil {
		return err
	}
	return in.merger.Add(row.Key, siblings)
}

// join collects a part of a row, and reports whether it was the last. That one gets the siblings of all parts.
func (in *incoming) join(part *logpb.SnapshotRow) (complete bool, err error) {
	if len(part.Siblings) == 0 || len(part.Siblings) > maxRow-in.size {
		return false, codec.Garbage("a part of a row has %d bytes after %d, the limit is %d together",
			len(part.Siblings), in.size, maxRow)
	}
	in.parts, in.size = append(in.parts, part.Siblings), in.size+len(part.Siblings)
	if part.Continued {
		return false, nil
	}
	part.Siblings = slices.Concat(in.parts...)
	in.parts, in.size = nil, 0
	return true, nil
}

func (in *incoming) siblings(row *logpb.SnapshotRow) ([]causal.Sibling, error) {
	siblings, err := codec.DecodeSiblings(row.Siblings)
	if err != nil {
		return nil, codec.GarbageError{Cause: err}
	}
	for _, d := range row.Held {
		dot := causal.Dot{Actor: causal.Actor(d.GetActor()), N: d.GetNumber()}
		if !in.merger.Had(dot) {
			return nil, codec.Garbage("a snapshot names %s without its value, which this replica never had", dot)
		}
		siblings = append(siblings, causal.Sibling{Dot: dot})
	}
	if !fits(in.policy, siblings) {
		return nil, codec.Garbage("a row of a snapshot does not match the policy %v", in.policy)
	}
	for i, sibling := range siblings {
		if !in.theirs.Has(sibling.Dot) || i > 0 && siblings[i-1].Dot.Compare(sibling.Dot) >= 0 {
			return nil, codec.Garbage("the siblings of a snapshot's row are out of order at %s", sibling.Dot)
		}
	}
	return siblings, nil
}
