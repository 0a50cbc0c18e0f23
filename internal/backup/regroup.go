package backup

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// rowAttached is the first byte of a row in the index from leases to keys. The ID of the lease and
// the key follow.
const rowAttached = 'a'

// Regrouper distributes the saved groups of a keyspace over another number of groups. It keeps the
// rows in temporary files, and only the leases and the queue keys of one saved group in memory.
//
// cp keys keep their revisions, and each new group continues above the revisions of all saved groups.
// Leases get new IDs, because those of different groups collide. A lease
// is copied to each group that gets one of its keys, and a lease without keys is dropped. The waiters of locks are
// left out, because only the old IDs tell them from other keys: see SplitWaiters.
type Regrouper struct {
	to       shard.Keyspace
	spools   []*spool // by shard
	revision uint64   // the highest one that is in use
}

// spool holds the rows of a new group.
type spool struct {
	file   *os.File
	rows   *Writer
	leases uint64
	ended  bool
}

// NewRegrouper returns a Regrouper for the mode and the number of groups of a keyspace. revision must
// be above all that the saved groups have used, also after they were saved. The caller must close it.
func NewRegrouper(to shard.Keyspace, revision uint64) (*Regrouper, error) {
	r := &Regrouper{to: to, revision: revision}
	for range to.Groups {
		f, err := os.CreateTemp("", "dialkv-restore-")
		if err != nil {
			r.Close()
			return nil, err
		}
		_ = os.Remove(f.Name()) // so that a crash leaves no data behind; on Windows, Close does it
		r.spools = append(r.spools, &spool{file: f, rows: NewWriter(f)})
	}
	return r, nil
}

// Close deletes the temporary files.
func (r *Regrouper) Close() {
	for _, s := range r.spools {
		_ = s.file.Close() // its contents are not needed any more
		_ = os.Remove(s.file.Name())
	}
}

// Add distributes the rows of a saved group.
func (r *Regrouper) Add(saved io.Reader) error {
	in := NewReader(saved)
	if _, err := in.ReadHeader(); err != nil {
		return err
	}
	leases := make(map[uint64]*splitLease)
	var queued []QueueKey
	for {
		key, value, err := in.pair()
		switch {
		case err == io.EOF:
			return cmp.Or(r.addQueued(queued, leases), r.addLeases(leases))
		case err != nil:
		case key[0] == rowLease: // they precede the records
			err = r.readLease(value, leases)
		case key[0] == rowRecord && r.to.Mode == store.CP && IsQueueKey(key[1:]):
			k := QueueKey{Key: string(key[1:]), Record: new(logpb.Record)}
			err = readRecord(key, value, k.Record)
			l := leases[k.Record.Lease]
			k.Granted = l != nil && !l.Own
			queued = append(queued, k)
		case key[0] == rowRecord:
			err = r.addRecord(key, value, leases)
		}
		if err != nil {
			return err
		}
	}
}

// splitLease is a saved lease under its new ID, with the number of its keys in each new group.
type splitLease struct {
	*logpb.Lease
	keys map[*spool]uint64
}

func (r *Regrouper) readLease(row []byte, leases map[uint64]*splitLease) error {
	l := &splitLease{new(logpb.Lease), make(map[*spool]uint64, 1)}
	if err := proto.Unmarshal(row, l.Lease); err != nil {
		return fmt.Errorf("%w: a lease: %w", ErrDamaged, err)
	}
	r.revision++
	leases[l.Id] = l
	l.Id, l.RenewedMs = r.revision, 0
	return nil
}

func readRecord(key, row []byte, rec *logpb.Record) error {
	if err := proto.Unmarshal(row, rec); err != nil {
		return fmt.Errorf("%w: row %.40q: %w", ErrDamaged, key, err)
	}
	return nil
}

// addQueued adds the queue keys of a saved group, except for the waiters.
func (r *Regrouper) addQueued(keys []QueueKey, leases map[uint64]*splitLease) error {
	kept, _ := SplitWaiters(keys)
	for _, k := range kept {
		row, err := proto.Marshal(k.Record)
		if err == nil {
			err = r.addRecord(append([]byte{rowRecord}, k.Key...), row, leases)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addRecord adds the row of a key to its new group, and attaches it to the new ID of its lease.
func (r *Regrouper) addRecord(key, row []byte, leases map[uint64]*splitLease) error {
	s, rec := r.spools[r.to.Shard(string(key[1:]))], new(logpb.Record)
	if r.to.Mode == store.CP && len(leases) > 0 {
		if err := readRecord(key, row, rec); err != nil {
			return err
		}
	}
	s.rows.Part(key)
	if rec.Lease == 0 {
		s.rows.Part(row)
		return s.rows.Err()
	}
	l := leases[rec.Lease]
	if l == nil {
		return fmt.Errorf("%w: row %.40q has a lease that was not saved", ErrDamaged, key)
	}
	rec.Lease = l.Id
	l.keys[s]++
	s.rows.message(rec)
	s.rows.Part(append(binary.BigEndian.AppendUint64([]byte{rowAttached}, l.Id), key[1:]...))
	s.rows.Part(nil)
	return s.rows.Err()
}

func (r *Regrouper) addLeases(leases map[uint64]*splitLease) error {
	for _, l := range leases {
		for s, keys := range l.keys {
			l.Keys = keys
			s.leases++
			s.rows.Part(binary.BigEndian.AppendUint64([]byte{rowLease}, l.Id))
			if s.rows.message(l.Lease); s.rows.Err() != nil {
				return s.rows.Err()
			}
		}
	}
	return nil
}

// WriteGroup writes the stream of a new group, whose rows are not in order. It may be called again
// for the same group. Add must not be called afterwards.
func (r *Regrouper) WriteGroup(out io.Writer, number uint32) error {
	s := r.spools[number]
	if !s.ended {
		s.ended = true
		if err := s.rows.Close(); err != nil {
			return err
		}
	}
	in, w := NewReader(io.NewSectionReader(s.file, 0, math.MaxInt64)), NewWriter(out)
	w.WriteHeader(&logpb.SnapshotHeader{Shard: number, State: &logpb.State{Version: Format, Revision: r.revision, Leases: s.leases}})
	for w.Err() == nil {
		part, err := in.Part()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		w.Part(part)
	}
	return w.Close()
}
