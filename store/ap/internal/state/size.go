package state

import (
	"slices"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// Size returns the bytes of the current keys and their rows.
func (a *Applier) Size() uint64 { return a.state.size.Bytes() }

// countKeys counts the keys between commits if their size is unknown. It ends early if the applier stops.
func (a *Applier) countKeys() {
	done := false
	step := func() (err error) {
		if done, err = a.state.size.Count(); err != nil {
			return storageError{err}
		}
		return nil
	}
	for !done {
		if a.run(step) != nil {
			return
		}
	}
}

// liveBytes returns how much a key adds to Applier.Size. The row of a deleted counter adds nothing.
func (c cached) liveBytes(keyLength int) int {
	if !slices.ContainsFunc(c.siblings, func(s causal.Sibling) bool { return !s.Gone() }) {
		return 0
	}
	return keyLength + c.size
}

// storedLiveBytes is liveBytes for the row of a key. It ignores damage, which reads and scrubs report.
func storedLiveBytes(key, stored []byte) int {
	var c cached
	_ = engine.Peek(stored, func(row []byte, _ []engine.Link) (err error) {
		c.size = len(row)
		c.siblings, err = codec.DecodeNames(row)
		return err
	})
	return c.liveBytes(len(key))
}
