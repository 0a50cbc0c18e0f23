package store

import (
	"strings"
	"time"
)

// Query is a read of one group: of Key or, with a Limit, of a range.
type Query struct {
	Key   string
	Level Level
	Bound time.Duration // the maximum staleness of a Bounded read
	After Entry         // the session's entry; every level but eventual covers it

	// Limit above zero reads a range: at most so many items that begin with Prefix, in key order,
	// from Key (included) to To (excluded; empty: no end).
	Limit   int
	Prefix  string
	To      string
	Reverse bool // from the last key down
	// KeysOnly leaves out the values. Count returns only the number of items in the range, whatever
	// the limit.
	KeysOnly, Count bool
	// CountStep above zero divides a count into pages, whose counts add up to that of the range. A
	// page counts at most so many items, and fewer if that takes long.
	CountStep uint32
	// Page is the Next of an earlier page of the same query. The node that served that page continues on the same view.
	// If it no longer has the view, the response is Compacted; a page of another query is Invalid.
	Page string
	// LastPage says that the caller needs no more than Limit items. A page that has so many has no
	// Next, and the node keeps no view for it.
	LastPage bool
	// PageBytes, if it is not 0, lowers the size at which a page ends early from 1 MiB. A page has at least one item.
	// On a first page it also makes the node keep the view for ten minutes between pages, because the caller's link
	// may be slow. A read of one key fails with TooLarge if its item is larger.
	PageBytes uint32
	// Hold, together with Page, renews or releases the view instead of reading items. The Go client's scans use it.
	Hold Hold
	// Reader identifies the client of a first page, so that the scans of one client cannot displace those of all others.
	// The Go client sets it.
	Reader uint64
	// Candidate names a key of the queue that has Prefix: see Command.Enqueue. The page may then omit all keys
	// except this one and the one ahead of it. It requires KeysOnly, a Limit above 1, and no other bounds.
	// An ap keyspace ignores it.
	Candidate string
	// Leases reads the leases of the group in place of keys, in the order of their IDs. cp only.
	Leases bool
	// Siblings returns all siblings of an ap key with their dots, whatever the conflict policy
	// shows. Checkers use it to compare replicas.
	Siblings bool
}

// Scan reports whether the query is of a range.
func (q Query) Scan() bool { return q.Limit > 0 || q.Count }

// Hold says what becomes of the view that a node keeps for a scan. Zero is an ordinary page.
type Hold uint32

// The values of Hold.
const (
	HoldAdvancing Hold = iota + 1 // keep the view; the caller has consumed items since its last request
	HoldStalled                   // keep the view, within the node's limits for a scan without progress
	HoldRelease                   // drop the view
)

// Page is the result of a query, from one consistent view. A get of an absent key has no items;
// Revision or Context is that of the view.
type Page struct {
	Items    []Item
	Leases   []Lease // only if the query asked for them
	Count    uint64  // only if the query asked for it
	Next     string  // pass it as Query.Page to continue; "" on the last page
	Revision uint64  // cp: the group's revision at the view
	Context  Entry   // ap: the causal context of everything in the view
	Entry    Entry   // what a session must remember of having read this
	Deps     Deps    // what a session must remember of other groups
	// Signatures let other nodes trust Entry and Deps. Nodes add them, and replicas do not.
	Signatures []byte `json:"-"`
	Proof      Proof
	// KeyEntry is the part of Entry that a replica must cover to show the key of a get in this state,
	// or a later one. If it is nil, that takes all of Entry.
	KeyEntry Entry
}

// Item is a key with its values: one on cp and lww keyspaces, every concurrent one on siblings
// keyspaces, in the same order on every replica; the sum of a counter in decimal; the members of a
// set in byte order; the values of a map.
type Item struct {
	Key      string
	Values   [][]byte
	Fields   []string  // the field of a map for each of Values, in byte order
	Revision uint64    // cp: revision of the key's last write
	Created  uint64    // cp: revision of the write that created the key
	Version  uint64    // cp: the number of writes to the key, 1 after its creation
	Lease    uint64    // cp: the lease it is attached to, 0 if none
	Siblings []Sibling // only if the query asked for them
	// Remaining is how long each of Values will live, by the clock of the node that responds: 0 without a TTL, else at
	// least a millisecond. It is nil if no value has a TTL. On cp it is the time of the key's lease.
	Remaining []time.Duration
}

// Sibling is one of several values that were written concurrently.
type Sibling struct {
	Dot   string // the write's name: actor and number
	Stamp uint64 // hybrid logical clock: 48 bits of milliseconds, 16 of counter
	Field string // the member of a set, or the field of a map
	Value []byte // for a counter: the sum of its actor's remaining increments, in decimal
}

// Lease deletes the attached keys together when it was not renewed for its TTL: never earlier, and
// later by the time in which the group had no leader, and some more after a restart.
type Lease struct {
	ID        uint64 // the revision that granted it
	TTL       time.Duration
	Remaining time.Duration // as the leader sees it; 0 elsewhere
	Keys      uint64        // attached to it
}

// WatchQuery selects the changes of a key or a range.
type WatchQuery struct {
	// Key selects one key. With Prefix or All it must be empty.
	Key    string
	Prefix string
	All    bool
	// From is the first revision to return. Zero begins after the current state of the replica, once that covers After.
	// If the group no longer has the changes of the revision, the response is Compacted and names the oldest one; a
	// revision of the future is Invalid. An ap group has no revisions: there 1 means everything in the log, and any
	// other number is Invalid.
	From uint64
	// Since is the Entry of a change or a read after which the watch continues, in place of From. A
	// replica that does not cover it waits, and then returns SessionUnreachable; one that no longer
	// has the changes returns Compacted. ap only.
	Since Entry
	After Entry
}

// Matches reports whether the watch includes the key.
func (q WatchQuery) Matches(key string) bool {
	return q.All || q.Key == key && key != "" || q.Prefix != "" && strings.HasPrefix(key, q.Prefix)
}

// Event is the change of one key.
type Event struct {
	Key      string
	Deleted  bool
	Expired  bool   // the key's TTL or lease expired; false if the lease was revoked
	Value    []byte // unless it was deleted; ap: if there is exactly one
	Replaced uint64 // the revision this one replaced, 0 if the key was created
	Version  uint64 // as in Item; 0 if it was deleted
	Lease    uint64

	Values [][]byte // ap: all that a read showed after the write, in the same order
	Fields []string // the field of a map for each of Values, as in Item
	Dot    string   // ap: the write's name
}
