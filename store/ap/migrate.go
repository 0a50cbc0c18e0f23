package ap

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
)

// Flush returns when all writes that have passed Config.Gate are visible.
func (r *Replica) Flush() error { return r.annotate("alter", r.applier.Flush()) }

// Import replaces the state of keys, and returns an entry that includes the change. It waits for all members, so
// that the log is not cut before they have read it. All imports of a group must go to the same replica.
func (r *Replica) Import(ctx context.Context, batch *logpb.Import) (store.Entry, error) {
	if batch.GetNumber() == 1 { // the responses have the members' clocks, by whose median deadlines are set
		if err := r.bounded(ctx, time.Now(), 0, new(store.Proof)); err != nil {
			return nil, r.annotate("import", err)
		}
	}
	r.tracker.Acks.Awaited.Add(1)
	defer r.tracker.Acks.Awaited.Add(-1)
	last, err := r.applier.Import(batch)
	if err != nil {
		return nil, r.annotate("import", err)
	}
	return codec.EncodeDots([]causal.Dot{last}), r.replicated(ctx, "import", last, store.WAll, new(store.Result))
}

// Export calls read with the latest view. With convert, its keys have only the value that lww shows.
func (r *Replica) Export(convert bool, read func(keycopy.View) error) error {
	if err := r.tracker.CheckServing(); err != nil {
		return r.annotate("export", err)
	}
	v, _, err := r.views.Acquire()
	if err != nil {
		return r.annotate("export", err)
	}
	defer r.views.Release(v)
	return r.annotate("export", codec.Unreadable(read(exportView{r, v, convert})))
}

// exportView is a keycopy.View. A restart may lose the end of the log, so each actor has its own history.
type exportView struct {
	r       *Replica
	view    *state.View
	convert bool
}

func (e exportView) Position() (string, uint64) {
	return e.r.tracker.Actors.Own().String(), e.view.Position
}

func (e exportView) Changes(after uint64, yield func(uint64, *scan.Range, ...string) bool) (failed error) {
	for position, outline := range e.view.Outlines(after+1, &failed) {
		_, merged, err := codec.NameOf(outline.Raw, e.view.Closures)
		if err != nil {
			return err
		}
		if after++; position != after || merged != nil {
			return keycopy.ErrGap
		}
		entry, err := codec.DecodeEntry(outline.Raw)
		if err != nil || !yield(position, nil, entry.Key) {
			return err
		}
	}
	if failed == nil && after != e.view.Position {
		return keycopy.ErrGap
	}
	return failed
}

func (e exportView) Keys(keys scan.Range, yield func(*logpb.KeyCopy) bool) (failed error) {
	for key, row := range e.view.Rows(keys)(&failed) {
		siblings, err := codec.DecodeSiblings(row)
		if err != nil {
			return err
		}
		if siblings = causal.Alive(siblings); len(siblings) > 0 && !yield(e.copyOf(string(key), siblings)) {
			break
		}
	}
	return failed
}

func (e exportView) copyOf(key string, alive []causal.Sibling) *logpb.KeyCopy {
	k := &logpb.KeyCopy{Key: key}
	if e.convert || e.r.cfg.Policy == store.Counter {
		item := e.r.present.shown(key, alive, false)
		k.Values = []*logpb.Sibling{{Value: item.Values[0]}}
		if item.Remaining != nil {
			k.TtlMs = (item.Remaining[0] + time.Millisecond - 1).Milliseconds()
		}
		return k
	}
	for _, s := range alive {
		k.Values = append(k.Values, &logpb.Sibling{Stamp: uint64(s.Stamp), Field: s.Field, Value: s.Value, DeadlineMs: s.Deadline})
	}
	return k
}
