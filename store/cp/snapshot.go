package cp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/backup"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// A snapshot is a stream of package backup: a SnapshotHeader, then the key and the value of every
// row in the generation. The keys lack the prefix of the generation.

// errReplaying is the error for a snapshot during the replay of the log. Raft tries again later.
var errReplaying = errors.New("cp: the log is still being replayed")

// capture is the state at one moment. It can be written while further entries are applied.
type capture struct {
	view   *view
	engine *engine.Engine
	meta   *logpb.State
	group  store.GroupID
	down   <-chan struct{} // Persist gives up when it is closed
}

// Persist writes the capture. Before it returns, it syncs the engine, because Raft will then remove
// entries from the log, and a crash must not bring back a state that still needs them.
func (c *capture) Persist(out raft.SnapshotSink) error {
	// The machine does not see every entry up to the snapshot's index, such as a leader's no-op.
	// These entries change nothing, so the state includes them.
	if sink, ok := out.(*raftlog.Sink); ok {
		if c.meta.AppliedIndex > sink.Meta().Index {
			// After a start, Raft replays entries that the state already includes. If a snapshot
			// had an index below its content, a follower would apply entries twice.
			return errors.Join(errReplaying, out.Cancel())
		}
		c.meta.AppliedIndex, c.meta.AppliedTerm = sink.Meta().Index, sink.Meta().Term
		c.meta.LeaseClockIndex = sink.Meta().Index
	}
	err := c.write(&paced{sink: out, down: c.down, began: time.Now()}, c.header(), func(kind byte) bool { return !mutant.M7 || kind != keySession && kind != keyAnswer })
	if err == nil {
		err = c.engine.Sync()
	}
	if err != nil {
		return errors.Join(err, out.Cancel())
	}
	return out.Close()
}

// A snapshot is written in pieces of pace bytes. Each piece is synced, and then the writer rests
// for restShare times as long as the piece took, but at most mostRest. At full speed a snapshot
// would take the disk and a processor away from concurrent writes, and a single sync at the end
// would delay theirs.
const (
	pace      = 1 << 20
	restShare = 3
	mostRest  = 50 * time.Millisecond
)

// paced writes to a sink at this speed.
type paced struct {
	sink    io.Writer
	down    <-chan struct{}
	written int
	began   time.Time // when the current piece was begun
}

func (p *paced) Write(b []byte) (int, error) {
	n, err := p.sink.Write(b)
	if p.written += n; err != nil || p.written < pace {
		return n, err
	}
	if s, ok := p.sink.(*raftlog.Sink); ok {
		err = s.Sync()
	}
	if err == nil {
		err = p.rest(min(restShare*time.Since(p.began), mostRest))
	}
	p.written, p.began = 0, time.Now()
	return n, err
}

func (p *paced) rest(d time.Duration) error {
	if p.down == nil {
		return nil // no writes happen at the same time
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-p.down:
		return errStopped
	}
}

func (c *capture) header() *logpb.SnapshotHeader {
	return &logpb.SnapshotHeader{Version: formatVersion, Keyspace: c.group.Keyspace, Shard: c.group.Shard, State: c.meta}
}

func (c *capture) write(out io.Writer, header *logpb.SnapshotHeader, wanted func(kind byte) bool) error {
	w := backup.NewWriter(out)
	w.Part(encode(header))
	prefix := c.view.key(keyRecord, "")
	prefix = prefix[:len(prefix)-1]
	var failed error
	for key, value := range c.view.Scan(prefix, binary.BigEndian.AppendUint64([]byte{generations}, c.view.gen+1), &failed) {
		if kind := key[len(prefix)]; kind == keyState || !wanted(kind) {
			continue // the header has the state
		}
		w.Part(key[len(prefix):])
		w.Part(value)
		if w.Err() != nil {
			break
		}
	}
	return errors.Join(failed, w.Close())
}

// readPair reads the key and value of a row. It returns io.EOF at the end of an intact snapshot.
func readPair(in *backup.Reader) (key, value []byte, err error) {
	if key, err = in.Part(); err != nil {
		return nil, nil, err
	}
	if len(key) == 0 {
		return nil, nil, fmt.Errorf("%w: a row without a key", backup.ErrDamaged)
	}
	if value, err = in.Part(); err == io.EOF {
		err = fmt.Errorf("%w: a key without a value", backup.ErrDamaged)
	}
	return key, value, err
}

// Release closes the view.
func (c *capture) Release() { c.view.Close() }

// restore writes a snapshot into the next generation, and then makes that generation the current
// one with a single synced write. Until then, readers see no change.
func (s *state) restore(source io.Reader) error {
	r := backup.NewReader(source)
	header, err := s.readHeader(r)
	if err != nil {
		return err
	}
	next := &state{group: s.group, space: s.space, gen: s.gen + 1}
	if err := next.fill(r); err != nil {
		return fmt.Errorf("cp: restore: %w", err)
	}
	flip := s.space.Batch()
	flip.Set(next.key(keyState, nil), encode(header.State))
	flip.Set([]byte(keyGeneration), binary.BigEndian.AppendUint64(nil, next.gen))
	flip.DeleteRange(s.prefix(s.gen), s.prefix(s.gen+1))
	if err := flip.Commit(true); err != nil {
		return err
	}
	s.gen = next.gen
	return s.load()
}

// readHeader reads the header. It returns an error if this release does not know the snapshot's
// format.
func readHeader(r *backup.Reader) (*logpb.SnapshotHeader, error) {
	b, err := r.Part()
	if err != nil {
		return nil, fmt.Errorf("cp: snapshot header: %w", err)
	}
	header := new(logpb.SnapshotHeader)
	if err := proto.Unmarshal(b, header); err != nil {
		return nil, fmt.Errorf("%w: cp snapshot header: %w", engine.ErrCorrupt, err)
	}
	if header.Version != formatVersion || header.State == nil {
		return nil, fmt.Errorf("cp: the snapshot has format %d, this release knows %d", header.Version, formatVersion)
	}
	return header, nil
}

func (s *state) readHeader(r *backup.Reader) (*logpb.SnapshotHeader, error) {
	header, err := readHeader(r)
	if err != nil {
		return nil, err
	}
	if from := (store.GroupID{Keyspace: header.Keyspace, Shard: header.Shard}); from != s.group {
		return nil, fmt.Errorf("cp: the snapshot is of group %v, not %v", from, s.group)
	}
	return header, nil
}

// fill replaces the rows of this generation by those of a snapshot, about a megabyte at a time.
func (s *state) fill(r *backup.Reader) error {
	clear := s.space.Batch()
	clear.DeleteRange(s.prefix(s.gen), s.prefix(s.gen+1))
	if err := clear.Commit(false); err != nil {
		return err
	}
	b := s.space.Batch()
	defer func() { b.Close() }()
	for {
		key, value, err := readPair(r)
		if err == io.EOF {
			return b.Commit(false)
		}
		if err != nil {
			return err
		}
		b.Set(append(s.prefix(s.gen), key...), value)
		if b.Len() > batchBytes {
			if err := b.Commit(false); err != nil {
				return err
			}
			b = s.space.Batch()
		}
	}
}
