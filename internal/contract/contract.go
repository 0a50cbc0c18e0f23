// Package contract defines what a node requires of a replica of either mode, and the checks of requests that clients
// and nodes share. Package storetest tests both kinds of replica against it.
package contract

import (
	"context"

	"github.com/dialkv/dialkv/store"
)

// CatalogKeyspace is the ID of the system keyspace that holds nodes, keyspaces and placements. All
// others have larger IDs.
const CatalogKeyspace = 1

// CatalogGroup is the one group of the catalog.
var CatalogGroup = store.GroupID{Keyspace: CatalogKeyspace}

// CatalogName is the catalog's name. No other keyspace can have it: names begin
// with a letter or a digit.
const CatalogName = "_catalog"

// Replica is this node's copy of one group. It is safe for concurrent use.
//
// A call returns at the latest when its context is done. Its error is an [*store.Error]. A Write whose error reports
// MaybeApplied may have been applied, or may still be.
type Replica interface {
	// Read reads from one consistent view of the group: at most one item for a get, a page for a
	// range.
	Read(ctx context.Context, q store.Query) (store.Page, error)
	// Write applies a command. On Conflict the Result has the state that the condition saw.
	Write(ctx context.Context, c store.Command) (store.Result, error)
	// Watch returns the changes of a key or a range as this replica applies them.
	Watch(ctx context.Context, q store.WatchQuery) (Changes, error)
	// Status returns the current state of the replica. It never blocks.
	Status() Status
	// Run runs the goroutines of the replica. It returns when ctx is done or the replica can no longer be trusted.
	// Reads and writes are served while it runs.
	Run(ctx context.Context) error
}

// Status is the state of a replica as it sees itself.
type Status struct {
	Group    store.GroupID
	Mode     store.Mode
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

// Changes is a watch in progress. It belongs to one goroutine.
type Changes interface {
	// Next returns the next change. On cp each revision is returned exactly once and in order, with all its events. On
	// ap each write is returned once, in the order in which this replica has applied them. After a while without
	// changes it returns a progress notice, which has no events: everything up to its Revision, or on ap its Entry, was
	// returned. An error stops the watch: Unavailable, if the replica can no longer prove that it learns of changes;
	// Compacted, if the watcher is too far behind, or the group was restored, or the replica has received a snapshot,
	// or a DeletePrefix that overlaps the watch has removed too many keys for one change.
	Next(ctx context.Context) (Change, error)
	Close()
}

// Change holds the events of one revision, or of one write on ap, that match the watch.
type Change struct {
	Revision uint64        // ap: the number of writes that the watch has passed
	Events   []store.Event // empty in a progress notice
	// Entry is what a session must remember after this change. On ap it covers all that the watch
	// has returned, and is the Since of a watch that continues it.
	Entry store.Entry
	Deps  store.Deps // what a session must remember of other groups; nil also if nothing is new
	// AllDeps is set if the group has dropped dependencies of earlier changes. Deps then has all that are left.
	AllDeps bool
}

// Expired returns the error of a call whose context was done before it had any effect.
func Expired(ctx context.Context, waitedFor string) *store.Error {
	return &store.Error{Code: store.Unavailable, Msg: "timed out waiting for " + waitedFor, Cause: context.Cause(ctx)}
}
