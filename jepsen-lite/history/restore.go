package history

import (
	"errors"
	"fmt"
	"time"
)

// Restore is what a command announced when it set groups of a keyspace back: the restore of a snapshot or a
// backup, a recovery, or a deletion that a creation followed. It is recorded after the command has ended.
type Restore struct {
	Keyspace string `json:"keyspace"`
	// Mode is ap, or empty for cp.
	Mode string `json:"mode,omitempty"`
	// NewID is the ID of the keyspace, if the command has replaced a keyspace with a lower one.
	NewID uint64 `json:"new_id,omitempty"`
	// Migrates means that the keyspace may be resharded during the run. The restore must not be Partial.
	Migrates bool `json:"migrates,omitempty"`
	// Groups has every group of the keyspace, or with Partial those that were set back. It is empty if the
	// outcome of the command is unknown.
	Groups  []RestoredGroup `json:"groups,omitempty"`
	Partial bool            `json:"partial,omitempty"`
	// Since is the seq of the last line before the command began.
	Since int64 `json:"since"`
	// Copied is set for a recovery, which also applies the entries of a log that were not known to be
	// committed. Writes that were called up to this seq may remain, even if their revisions are above Kept.
	Copied int64 `json:"copied,omitempty"`
	// Estimated means that Next of each group is only a lower bound.
	Estimated bool `json:"estimated,omitempty"`
	// Volatile means that ap groups do not sync their writes, so they may lose their Values again.
	Volatile bool `json:"volatile,omitempty"`
	// Saved says when the state from which the groups go on was saved. It is nil if they begin empty, or if that
	// state may lack writes that were acknowledged before.
	Saved *Save `json:"saved,omitempty"`

	Seq int64         `json:"-"`
	T   time.Duration `json:"-"`
}

// RestoredGroup says how one group goes on after a Restore.
type RestoredGroup struct {
	Shard uint32 `json:"shard"`
	Kept  uint64 `json:"kept"` // cp: the revision of the state from which it goes on
	Next  uint64 `json:"next"` // cp: the revision that this state has afterwards

	*APStart // nil on cp; a pointer, so that a RestoredGroup can be compared
}

// Start returns how an ap group begins. It is zero if the history does not say.
func (g RestoredGroup) Start() APStart {
	if g.APStart == nil {
		return APStart{}
	}
	return *g.APStart
}

// APStart says how an ap group begins after a Restore.
type APStart struct {
	// Values has the values with which an ap group begins. Of the values of a key, the one that wins is last.
	Values []SavedValue `json:"values,omitempty"`
	// Outsiders has the nodes that had no replica of an ap group when the command began.
	Outsiders []string `json:"outsiders,omitempty"`
}

// Save says when a state was saved, and the ID that its keyspace had.
type Save struct {
	Since int64  `json:"since"` // the seq of the last line before it began
	Until int64  `json:"until"` // the seq of the last line before it had ended
	ID    uint64 `json:"id,omitempty"`
}

// SavedValue is one value of an ap key in a backup, or the sum of a counter.
type SavedValue struct {
	Key   string `json:"key"`
	Field string `json:"field,omitempty"` // of a set its member, of a map the field
	Value string `json:"value,omitempty"`
	// Expires is the time in the history at which its TTL ends, in milliseconds. It is 0 without a TTL.
	Expires int64 `json:"expires_ms,omitempty"`
}

func (r *Restore) check() error {
	switch {
	case r.Keyspace == "":
		return errors.New("a restore without keyspace")
	case r.Mode != "" && r.Mode != "cp" && r.Mode != "ap":
		return fmt.Errorf("mode %q is neither cp nor ap", r.Mode)
	}
	for i, g := range r.Groups {
		if !r.Partial && int(g.Shard) != i || i > 0 && g.Shard <= r.Groups[i-1].Shard {
			return fmt.Errorf("the groups of a restore must be in the order of their shards; shard %d is in place %d", g.Shard, i)
		}
	}
	return nil
}

// String describes the restore in a sentence.
func (r Restore) String() string {
	if len(r.Groups) == 0 {
		return r.Keyspace + " may have been rolled back"
	}
	text := r.Keyspace + " was rolled back"
	for _, g := range r.Groups {
		if r.Mode == "ap" {
			text += fmt.Sprintf("; group %d begins with %d values", g.Shard, len(g.Start().Values))
		} else {
			text += fmt.Sprintf("; group %d keeps revision %d and continues at %d", g.Shard, g.Kept, g.Next)
		}
	}
	return text
}

// Loss announces that nodes are given up with their disks. The ap writes that no other node holds may be lost.
type Loss struct {
	Nodes []string `json:"nodes"`
	// Remaining has the replicas of ap groups that serve on the other nodes.
	Remaining []RemainingReplica `json:"remaining,omitempty"`

	Seq int64 `json:"-"`
}

// RemainingReplica is a replica of an ap group that outlasts a Loss.
type RemainingReplica struct {
	Node     string `json:"node"`
	Keyspace string `json:"keyspace"`
	Shard    uint32 `json:"shard"`
	Vector   string `json:"vector,omitempty"`  // of the writes that it holds
	Members  int    `json:"members,omitempty"` // of its group, including the lost ones
}

func (l *Loss) check() error {
	if len(l.Nodes) == 0 {
		return errors.New("a loss without nodes")
	}
	return nil
}
