package store

import (
	"context"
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
	return 0, &Error{Code: Invalid, Msg: fmt.Sprintf("mode %q is not known", name), Try: "the mode cp, where a minority rejects writes, or the mode ap, where every node accepts them"}
}

// CatalogKeyspace is the ID of the system keyspace that holds nodes, keyspaces and placements. All
// others have larger IDs.
const CatalogKeyspace = 1

// CatalogGroup is the one group of the catalog.
var CatalogGroup = GroupID{Keyspace: CatalogKeyspace}

// CatalogName is the catalog's name. No other keyspace can have it: names begin
// with a letter or a digit.
const CatalogName = "_catalog"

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

// Replica is this node's copy of one group. It is safe for concurrent use.
//
// A call returns at the latest when its context is done. Its error is an [*Error]. A Write whose error reports
// MaybeApplied may have been applied, or may still be.
type Replica interface {
	// Read reads from one consistent view of the group: at most one item for a get, a page for a
	// range.
	Read(ctx context.Context, q Query) (Page, error)
	// Write applies a command. On Conflict the Result has the state that the condition saw.
	Write(ctx context.Context, c Command) (Result, error)
	// Watch returns the changes of a key or a range as this replica applies them.
	Watch(ctx context.Context, q WatchQuery) (Changes, error)
	// Status returns the current state of the replica. It never blocks.
	Status() Status
	// Run runs the goroutines of the replica. It returns when ctx is done or the replica can no longer be trusted.
	// Reads and writes are served while it runs.
	Run(ctx context.Context) error
}

// Entry is what a session has seen of one group. Only package token and the replica that made it
// know its format. nil is nothing. A replica covers an entry if it has applied everything that the
// entry names.
type Entry []byte

// Deps holds what the writes of a group depend on in other groups, an entry for each. Only package
// token knows its format. nil is nothing.
type Deps []byte

// Status is the state of a replica as it sees itself.
type Status struct {
	Group    GroupID
	Mode     Mode
	Node     string
	Role     string   // cp: leader, follower, candidate; ap: replica
	Leader   string   // cp: the leader it knows, or ""
	Term     uint64   // cp
	Applied  uint64   // cp: index of the last log entry in the state machine
	Revision uint64   // cp: revision of the last write; ap: number of writes applied
	Vector   string   // ap: the version vector, formatted for display
	Actor    string   // ap: the name of this replica in vectors and dots, since its last start
	Members  []string // the nodes that hold the group, in name order
	// NonVoters are the members without a vote or, on ap, those that do not count yet.
	NonVoters []string
	Epoch     uint64 // cp: restores and forced recoveries since the group began; ap: of the placement
	// Backlog is, on ap, for each other member the number of writes here that it has not confirmed.
	// Members that were not heard since the start are missing.
	Backlog map[string]uint64
	// Emptied is, with durability memory, how often a restart has emptied this replica. Lost is the number of writes
	// that it held and that are gone. It may be too small by the writes of one second, and becomes smaller if a member
	// that has some of them is reached.
	Emptied, Lost uint64
	Ready         bool   // serves reads: caught up since it joined
	Detail        string // why it is not ready, what it waits for, or what is wrong with its clock
}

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
