package state

import (
	"bytes"
	"cmp"
	"fmt"
	"math/big"
	"time"

	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// Import logs the writes that give keys the state of their copies, and returns the last dot of this replica.
// Only its memory has the number of the last import, so it accepts no later one after a restart.
func (a *Applier) Import(batch *logpb.Import) (last causal.Dot, err error) {
	if err := a.space.Engine().Admit(); err != nil {
		return last, err
	}
	err = a.run(func() error {
		switch number := batch.GetNumber(); {
		case !a.Tracker.Current().TakesWrites():
			return notTaken()
		case number > a.imports+1:
			return keycopy.ErrGap
		case number == a.imports+1:
			if err := a.importKeys(batch); err != nil {
				return err
			}
			a.imports = number
		}
		last = causal.Dot{Actor: a.state.own, N: a.state.vector.Get(a.state.own)}
		return nil
	})
	return last, err
}

// importKeys applies a batch in which no key occurs twice.
func (a *Applier) importKeys(batch *logpb.Import) error {
	// This delete changes nothing, but gives even an empty group a vector. So the position of a watch has no entry
	// for the group only if it is from before the migration.
	entries := []codec.Entry{{Key: "-", Write: causal.Write{Delete: true}}}
	if a.cfg.Policy == store.Counter {
		entries[0].Count = new(causal.Count)
	}
	now := a.Tracker.Clocks.Now()
	for _, k := range batch.Keys {
		have, err := a.state.committed(k.Key)
		if err != nil {
			return storageError{err}
		}
		var writes []causal.Write
		if a.cfg.Policy != store.Counter {
			writes = writesToMatch(have, k, now)
		} else if writes, err = a.countToMatch(have, k); err != nil {
			return err
		}
		for _, w := range writes {
			entries = append(entries, codec.Entry{Key: k.Key, Write: w})
		}
	}
	stamp := a.state.clock.Next(now)
	for i := range entries {
		entries[i].Stamp = cmp.Or(entries[i].Stamp, stamp)
	}
	for len(entries) > 0 {
		var err error
		if _, entries, err = a.commitOwn(entries); err != nil {
			return err
		}
	}
	return nil
}

// writesToMatch returns the writes that turn siblings into the values of a copy, in the same order, because that
// breaks ties between stamps. It keeps siblings where it can, so that a change of a large set costs little.
func writesToMatch(have []causal.Sibling, k *logpb.KeyCopy, now time.Time) (writes []causal.Write) {
	want := k.Values
	var obsolete []causal.Dot
	for _, s := range have {
		switch {
		case k.Continued:
		case len(want) > 0 && sameValue(s, want[0]):
			want = want[1:]
		default:
			obsolete = append(obsolete, s.Dot)
		}
	}
	if len(obsolete) > 0 {
		writes = append(writes, causal.Write{Delete: true, Supersedes: obsolete})
	}
	deadline := deadlineOf(now, time.Duration(k.TtlMs)*time.Millisecond)
	for _, s := range want {
		writes = append(writes, causal.Write{Stamp: causal.Stamp(s.Stamp), Field: s.Field, Value: s.Value, Deadline: cmp.Or(s.DeadlineMs, deadline)})
	}
	return writes
}

func sameValue(s causal.Sibling, copied *logpb.Sibling) bool {
	return uint64(s.Stamp) == copied.Stamp && s.Field == copied.Field && s.Deadline == copied.DeadlineMs && bytes.Equal(s.Value, copied.Value)
}

// countToMatch is writesToMatch for a counter.
func (a *Applier) countToMatch(have []causal.Sibling, k *logpb.KeyCopy) ([]causal.Write, error) {
	c := store.Command{Op: store.Delete}
	if len(k.Values) > 0 {
		delta, ok := new(big.Int).SetString(string(k.Values[0].Value), 10)
		if !ok || !delta.Sub(delta, causal.Total(causal.Alive(have))).IsInt64() {
			return nil, &store.Error{
				Code: store.Invalid, Reason: store.Overflow, Msg: fmt.Sprintf("the counter %.60q has more than 64 bits", k.Key),
				Try: "decrement or delete it first",
			}
		}
		c = store.Command{Op: store.Increment, Delta: delta.Int64()}
	}
	write, _, err := a.count(&Write{Cmd: c}, have)
	return []causal.Write{write}, err
}
