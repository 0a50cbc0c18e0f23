package state

import (
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// Load logs values from a backup as writes of this replica, as many as fit into one commit. It returns the
// dot of the last one, and the entries that are left. The entries must supersede nothing. They keep their
// stamps and deadlines, and the limits on the siblings of a key do not apply, because a partition may have
// exceeded them.
func (a *Applier) Load(entries []codec.Entry) (last causal.Dot, rest []codec.Entry, err error) {
	if err := a.space.Engine().Admit(); err != nil {
		return last, entries, err
	}
	err = a.run(func() (err error) {
		if !a.Tracker.Current().TakesWrites() {
			return notTaken()
		}
		last, entries, err = a.commitOwn(entries)
		return err
	})
	return last, entries, err
}

// commitOwn is the part of Load that runs on the applier.
func (a *Applier) commitOwn(entries []codec.Entry) (last causal.Dot, rest []codec.Entry, err error) {
	a.state.begin()
	for ; len(entries) > 0 && a.state.work() < batchWork; entries = entries[1:] {
		e := &entries[0]
		last = a.nextDot()
		e.Dot = last
		e.Encode()
		if err := a.state.apply(e); err != nil {
			a.state.drop()
			return last, entries, storageError{err}
		}
	}
	if err := a.state.commit(a.syncs()); err != nil {
		return last, entries, storageError{err}
	}
	a.publish()
	a.Tracker.Progress.Note()
	return last, entries, nil
}
