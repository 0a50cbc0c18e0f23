package store

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Mode is what a keyspace preserves during a partition: consistency or availability.
type Mode uint8

const (
	CP Mode = iota + 1 // Raft: linearizable; the minority rejects writes
	AP                 // causal replication: every side that holds a replica takes writes
)

var modeNames = names[Mode]{CP: "cp", AP: "ap"}

func (m Mode) String() string { return modeNames.format(m, "mode") }

// ParseMode parses "cp" or "ap".
func ParseMode(name string) (Mode, error) {
	if m, ok := modeNames.parse(name); ok {
		return m, nil
	}
	return 0, &Error{
		Code: Invalid, Msg: fmt.Sprintf("mode %q is not known", name),
		Try: "the mode cp, where a minority rejects writes, or the mode ap, where every node accepts them", Hint: &Hint{ID: "UnknownMode"},
	}
}

// GroupID identifies a group by the ID of its keyspace, which is never used again, and the number
// of its shard.
type GroupID struct {
	Keyspace uint64
	Shard    uint32
}

func (g GroupID) String() string {
	return strconv.FormatUint(g.Keyspace, 10) + "/" + strconv.FormatUint(uint64(g.Shard), 10)
}

// ParseGroupID parses the result of String.
func ParseGroupID(s string) (GroupID, error) {
	keyspace, shard, ok := strings.Cut(s, "/")
	k, err1 := strconv.ParseUint(keyspace, 10, 64)
	n, err2 := strconv.ParseUint(shard, 10, 32)
	if !ok || err1 != nil || err2 != nil {
		return GroupID{}, &Error{Code: Invalid, Msg: fmt.Sprintf("group %q is not KEYSPACE/SHARD", s)}
	}
	return GroupID{Keyspace: k, Shard: uint32(n)}, nil
}

// Entry is what a session has seen of one group. Only package token and the replica that made it
// know its format. nil is nothing. A replica covers an entry if it has applied everything that the
// entry names.
type Entry []byte

// Deps holds what the writes of a group depend on in other groups, an entry for each. Only package
// token knows its format. nil is nothing.
type Deps []byte

// Proof describes how a response was produced, and what it guarantees.
type Proof struct {
	Node      string
	Group     GroupID
	Role      string
	Term      uint64        // cp
	Vector    string        // ap: the version vector, formatted for display
	Asked     Level         // the requested level, or the keyspace's default
	Served    Level         // the level that was served; weaker than Asked only with Degraded
	Waited    time.Duration // the time that the call waited at the replica
	WaitedFor string        // read index, session, acknowledgements; "" if nothing
	Staleness time.Duration // an upper bound on the data's age when the node received the read
	Fresh     bool          // true if Staleness is known
	Degraded  bool          // one of the caller's fallbacks was used
	// Unordered reports that a call without a session gave up the order across keys, because something
	// that its client had seen could not be reached. The level still holds for the keys of the call.
	Unordered bool
}
