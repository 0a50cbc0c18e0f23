package history

import (
	"errors"
	"fmt"
	"time"
)

// Restore is what a command announced when it set a cp keyspace back: the restore of a snapshot or a
// backup, or a recovery. It is recorded after the command has ended.
type Restore struct {
	Keyspace string `json:"keyspace"`
	// Groups has every group of the keyspace. It is empty if the outcome of the command is unknown.
	Groups []RestoredGroup `json:"groups,omitempty"`
	// Since is the seq of the last line before the command began.
	Since int64 `json:"since"`
	// Copied is set for a recovery, which also applies the entries of a log that were not known to be
	// committed. Writes that were called up to this seq may remain, even if their revisions are above Kept.
	Copied int64 `json:"copied,omitempty"`

	Seq int64         `json:"-"`
	T   time.Duration `json:"-"`
}

// RestoredGroup says how one group goes on after a Restore.
type RestoredGroup struct {
	Shard uint32 `json:"shard"`
	Kept  uint64 `json:"kept"` // the revision of the state from which it goes on
	Next  uint64 `json:"next"` // the revision that this state has afterwards
}

func (r *Restore) check() error {
	if r.Keyspace == "" {
		return errors.New("a restore without keyspace")
	}
	for i, g := range r.Groups {
		if int(g.Shard) != i {
			return fmt.Errorf("the groups of a restore must be in the order of their shards; shard %d is in place %d", g.Shard, i)
		}
	}
	return nil
}

// String describes the restore in a sentence.
func (r Restore) String() string {
	if len(r.Groups) == 0 {
		return r.Keyspace + " may have been set back"
	}
	text := r.Keyspace + " was set back"
	for _, g := range r.Groups {
		text += fmt.Sprintf("; group %d keeps revision %d and goes on at %d", g.Shard, g.Kept, g.Next)
	}
	return text
}
