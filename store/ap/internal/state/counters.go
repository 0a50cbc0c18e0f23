package state

import (
	"slices"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// sweepKeys limits the keys that one commit sweeps, so that writes need not wait for all of them.
const sweepKeys = 1024

// NeedsStable reports whether counters could shrink after a call of Stabilize.
func (a *Applier) NeedsStable() (needs bool, err error) {
	err = a.run(func() error {
		s := a.state
		needs = s.remains || s.foldable != s.closures
		return nil
	})
	return needs, err
}

// Stabilize lets increments fold the sums of closed actors if the state allows that, and removes what counters keep
// of stable deletes. The replica must cover stable.Any. Stabilize reports whether the newest closure has all its effect.
func (a *Applier) Stabilize(stable causal.Stable) (current bool, err error) {
	s := a.state
	err = a.run(func() error {
		s.remains = false
		if stable.AllowsFold(s.closures) {
			s.foldable = s.closures
		}
		current = s.foldable == s.closures
		return nil
	})
	for from := []byte{rowGone}; from != nil && err == nil; {
		err = a.run(func() (err error) {
			if from, err = s.sweep(from, stable.All); err != nil {
				return storageError{err}
			}
			a.publish()
			return nil
		})
	}
	return current, err
}

// fold returns the fold that an increment of these siblings carries, or nil.
func (s *state) fold(siblings []causal.Sibling) *causal.Fold {
	if s.foldable != s.closures {
		return nil
	}
	return causal.NewFold(siblings, s.closures)
}

// sweep removes the remains of stable deletes from a limited number of keys. It returns the row at which to continue,
// or nil after the last one.
func (s *state) sweep(from []byte, stable *causal.History) (next []byte, err error) {
	view := s.space.View()
	defer view.Close()
	s.begin()
	left, swept := sweepKeys, false
	for row := range view.Scan(from, []byte{rowGone + 1}, &err) {
		left--
		if left < 0 || s.work() >= batchWork {
			next = slices.Clone(row)
			break
		}
		key := string(row[1:])
		siblings, err := s.siblings(key)
		if err != nil {
			s.drop()
			return nil, err
		}
		kept := causal.Settled(siblings, stable.Has)
		if len(kept) == len(siblings) && slices.ContainsFunc(kept, causal.Sibling.Gone) {
			s.remains = true
			continue
		}
		swept = true
		s.batch.Delete(row)
		s.store(key, siblings, kept, engine.ValueID{})
	}
	if err != nil || !swept {
		s.drop()
		return next, err
	}
	return next, s.commit(false)
}
