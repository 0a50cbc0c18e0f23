package ap

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
)

const (
	// memberWait is how long a save or a restore waits for members that it can do without.
	memberWait = 3 * time.Second
	// majorityWait is how long a restore waits for a majority that neither holds a batch nor is receiving it.
	majorityWait = 20 * time.Second
	// A batch of a restore ends at either limit.
	loadEntries, loadBytes = 1024, 1 << 20
)

// SaveOptions say how long Save waits for the writes of other members.
type SaveOptions struct {
	Absent   []string // members that are not waited for while they are silent
	Minority bool     // save even if the writes of a majority of the members may be missing
}

// Save writes one view of the group as a stream of package backup. The view has every write that a
// member held when the call began, except for the members that Save returns: they did not answer
// within a few seconds. If they are a majority, Save returns Unavailable, unless o allows that.
func (r *Replica) Save(ctx context.Context, o SaveOptions, out io.Writer) (lacks []string, err error) {
	if _, err := r.await(ctx, "backup", codec.Need{}); err != nil {
		return nil, err
	}
	if err := r.tracker.CheckServing(); err != nil {
		return nil, r.annotate("backup", err)
	}
	if !mutant.SaveStaleReplica {
		lacks, err = r.collectWrites(ctx, o.Absent)
	}
	if err == nil && !o.Minority && len(lacks) >= store.WMajority.Of(len(r.tracker.Current().Counted)) {
		err = &store.Error{Code: store.Unavailable, Msg: "this replica may lack the writes of " + strings.Join(lacks, ", "), Try: "another replica"}
	}
	if err == nil {
		err = r.sendView(out)
	}
	return lacks, r.annotate("backup", err)
}

// collectWrites waits until the published view has the writes that the other members hold now. It
// returns the members for which that was not proved.
func (r *Replica) collectWrites(ctx context.Context, absent []string) ([]string, error) {
	began := time.Now()
	limit := time.NewTimer(memberWait)
	defer limit.Stop()
	for {
		vector, changed, err := r.views.Peek()
		if err != nil {
			return nil, err
		}
		heard := r.tracker.Fresh.Request(began, 0)
		lacks, _ := r.tracker.Fresh.UnprovedSince(began, vector)
		if r.allAbsent(lacks, absent) {
			return lacks, nil
		}
		select {
		case <-changed:
		case <-heard:
		case <-limit.C:
			return lacks, nil
		case <-ctx.Done():
			return nil, contract.Expired(ctx, "the writes of other members")
		}
	}
}

// allAbsent reports whether all of the members are in absent, and are still silent.
func (r *Replica) allAbsent(members, absent []string) bool {
	_, silent := r.tracker.Fresh.Holders(nil, time.Now())
	return !slices.ContainsFunc(members, func(m string) bool { return !slices.Contains(absent, m) || !slices.Contains(silent, m) })
}

// sendView writes the current view. out may block, which must not delay the end of the replica. So
// another goroutine holds the view, and writes to a pipe that is closed when the replica stops.
func (r *Replica) sendView(out io.Writer) error {
	v, _, err := r.views.Acquire()
	if err != nil {
		return err
	}
	source, sink := io.Pipe()
	defer source.Close()
	released := make(chan struct{})
	go func() {
		defer close(released)
		defer r.views.Release(v)
		sink.CloseWithError(codec.Unreadable(r.writeView(sink, v)))
	}()
	go func() {
		select {
		case <-r.applier.Stopped():
			sink.CloseWithError(state.ErrStopped)
		case <-released:
		}
	}()
	_, err = io.Copy(out, source)
	return err
}

// writeView writes the siblings of all keys. If a row cannot be read, the stream gets no checksum.
func (r *Replica) writeView(out io.Writer, v *state.View) error {
	w := backup.NewWriter(out)
	w.WriteHeader(&logpb.SnapshotHeader{
		Keyspace: r.cfg.Group.Keyspace, Shard: r.cfg.Group.Shard, State: new(logpb.State), Node: r.cfg.Node, SavedMs: r.cfg.Clock().UnixMilli(),
	})
	var failed error
	for key, row := range v.Rows(scan.Range{})(&failed) {
		siblings, err := codec.DecodeSiblings(row)
		if err != nil {
			return fmt.Errorf("key %q: %w", key, err)
		}
		if siblings = causal.Alive(siblings); r.cfg.Policy == store.Counter && len(siblings) > 0 {
			siblings = []causal.Sibling{{Value: []byte(causal.Total(siblings).String())}}
		}
		for _, s := range siblings {
			w.WriteSibling(string(key), &logpb.Sibling{Stamp: uint64(s.Stamp), Field: s.Field, Value: s.Value, DeadlineMs: s.Deadline})
		}
		if w.Err() != nil {
			break
		}
	}
	if failed != nil {
		return failed
	}
	return w.Close()
}

// Restored describes the group after a restore.
type Restored struct {
	Holders []string // members that hold all of the data
	Lagging []string // members that count, and do not hold all of it yet
	Clamped uint64   // counters beyond 64 bits, which got the nearest value within
}

// Restore fills an empty group with a stream that Save wrote, and returns when a majority holds all
// of it. It waits a few seconds for the other members, except for silent ones that are in absent.
// Values whose deadline has passed are left out.
//
// The values become visible as they arrive. After Unknown the group may hold some of them. After
// any other error nothing was changed.
func (r *Replica) Restore(ctx context.Context, absent []string, in io.Reader) (Restored, error) {
	if _, err := r.await(ctx, "restore", codec.Need{}); err != nil {
		return Restored{}, err
	}
	if vector, _, _ := r.views.Peek(); vector.Sum() > 0 {
		return Restored{}, r.fault(store.Conflict, "restore", "the group is not empty", "a new keyspace")
	}
	l := &loader{r: r}
	err := l.load(ctx, backup.NewReader(in))
	if err != nil && l.last.N > 0 {
		err = &store.Error{Code: store.Unknown, Msg: "only a part of the group was restored", Cause: err}
	}
	if err != nil {
		return Restored{}, r.annotate("restore", err)
	}
	done := Restored{Holders: slices.Clone(r.tracker.Current().Members), Clamped: l.clamped}
	if l.last.N > 0 {
		done.Holders, done.Lagging = r.awaitMembers(ctx, l.last, absent)
	}
	return done, nil
}

// awaitMembers waits up to memberWait until all members hold the write. It returns those that do, and those that
// do not.
func (r *Replica) awaitMembers(ctx context.Context, d causal.Dot, absent []string) (holders, lagging []string) {
	ctx, cancel := context.WithTimeout(ctx, memberWait)
	defer cancel()
	for {
		others := r.tracker.Current().Others
		holders, changed := r.tracker.Acks.Holders(others, d)
		lagging = slices.DeleteFunc(slices.Clone(others), func(m string) bool { return slices.Contains(holders, m) })
		if ctx.Err() != nil || r.allAbsent(lagging, absent) {
			return append(holders, r.cfg.Node), lagging
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// loader logs the rows of a saved group in batches.
type loader struct {
	r       *Replica
	batch   []codec.Entry
	bytes   int
	last    causal.Dot // of the last write that may have been applied
	clamped uint64
}

func (l *loader) load(ctx context.Context, in *backup.Reader) error {
	l.r.tracker.Acks.Awaited.Add(1)
	defer l.r.tracker.Acks.Awaited.Add(-1)
	_, err := in.ReadHeader()
	for err == nil {
		if err = l.add(in); err == nil && (len(l.batch) >= loadEntries || l.bytes >= loadBytes) {
			err = l.flush(ctx)
		}
	}
	switch {
	case err == io.EOF:
		return l.flush(ctx)
	case errors.Is(err, backup.ErrDamaged):
		return &store.Error{Code: store.Corrupt, Msg: "the backup cannot be read", Cause: err}
	}
	return err
}

// add reads the next row and adds its write to the batch.
func (l *loader) add(in *backup.Reader) error {
	key, s, err := in.ReadSibling()
	if err != nil {
		return err
	}
	now := l.r.tracker.Clocks.Now()
	if s.DeadlineMs > 0 && s.DeadlineMs <= uint64(max(0, now.UnixMilli())) {
		return nil
	}
	c := store.Command{Op: store.Put, Key: key, Field: s.Field, Value: s.Value}
	w := causal.Write{Stamp: causal.Stamp(s.Stamp), Field: s.Field, Value: s.Value, Deadline: s.DeadlineMs}
	if l.r.cfg.Policy == store.Counter {
		c = store.Command{Op: store.Increment, Key: key}
		c.Delta, err = l.parseSum(s.Value)
		w = causal.Write{Stamp: new(causal.Clock).Next(now), Count: &causal.Count{Delta: c.Delta}}
	}
	// Peers refuse an entry that is not valid, and would never get past it.
	if err := errors.Join(err, l.r.check(c)); err != nil {
		return fmt.Errorf("%w: key %.40q: %w", backup.ErrDamaged, key, err)
	}
	l.batch = append(l.batch, codec.Entry{Key: key, Write: w})
	l.bytes += len(key) + len(w.Field) + len(w.Value)
	return nil
}

// parseSum parses the value of a counter. Concurrent increments may have taken it beyond 64 bits,
// which one write cannot add.
func (l *loader) parseSum(value []byte) (int64, error) {
	sum, err := strconv.ParseInt(string(value), 10, 64)
	if errors.Is(err, strconv.ErrRange) {
		l.clamped++
		return sum, nil
	}
	return sum, err
}

// flush commits the batch.
func (l *loader) flush(ctx context.Context) error {
	for len(l.batch) > 0 {
		if err := l.commit(ctx); err != nil {
			return err
		}
	}
	l.batch, l.bytes = nil, 0
	return nil
}

// commit commits the beginning of the batch, and waits until a majority holds it. So the log is not cut
// before the members have read it.
func (l *loader) commit(ctx context.Context) error {
	last, rest, err := l.r.applier.Load(l.batch)
	if last.N > 0 {
		l.last = last
	}
	if err != nil {
		return err
	}
	l.batch = rest
	for {
		began := time.Now()
		limited, cancel := context.WithTimeout(ctx, majorityWait)
		err := l.r.replicated(limited, "restore", last, store.WMajority, new(store.Result))
		cancel()
		if err == nil || ctx.Err() != nil || !l.r.spreading(last, store.WMajority, began, majorityWait) {
			return err
		}
	}
}
