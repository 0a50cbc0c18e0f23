package store

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Op is the kind of a command. store/cp/DESIGN.md lists the places that a new one touches.
type Op uint8

const (
	// Put sets Key to Value. On a set keyspace it adds the member Field, without a value; on a map
	// keyspace it sets Field of the map.
	Put Op = iota + 1
	// Delete removes Key or, with a Field, that member or field. Only a counter leaves something
	// until all members know of the delete (ADR 0009).
	Delete
	// OpenSession begins a write session, in which a cp group applies a repeated write exactly once. Its ID is
	// Result.Revision.
	OpenSession
	// Increment adds Delta to the decimal integer of Key; an absent key counts as 0. Result.Value
	// is the sum. If the value is no integer, or the sum has more than 64 bits, it is Invalid and
	// changes nothing. The key keeps its TTL or lease, unless the command has a TTL. For cp and counter
	// keyspaces.
	Increment
	// Transact applies Txn at one revision. cp only.
	Transact
	// Grant creates a lease that lives for TTL. Result.Lease is its ID. cp only.
	Grant
	// KeepAlive renews Lease for another TTL. It is NotFound if the lease has expired or was revoked, and its keys were
	// deleted. cp only.
	KeepAlive
	// Revoke deletes Lease and the attached keys, at one revision. cp only.
	Revoke
	// Get reads Key as a step of a Txn. It is no command by itself.
	Get
	// CloseSession closes the write session Request.Session. cp only.
	CloseSession
	// DeletePrefix removes the keys of the group that begin with Prefix, at one revision. It may stop
	// at a limit, after the first keys in order, and then sets Result.More. If it has a Txn, that has
	// only comparisons, and unless all of them hold the command is Conflict. cp only.
	DeletePrefix
	// SetTTL makes Key expire after TTL, in place of its TTL or lease. It is a write of the value that
	// the key has, so the key gets a new revision and version. If the key is absent, nothing changes,
	// and Result.Found is false. cp only.
	SetTTL
	// RemoveTTL removes the TTL or the lease of Key, and is a write like SetTTL. If the key has
	// neither, nothing changes, and Result.Replaced is 0. cp only.
	RemoveTTL
)

var opNames = names[Op]{
	Get:          "get",
	Put:          "put",
	Increment:    "incr",
	Delete:       "delete",
	SetTTL:       "set-ttl",
	RemoveTTL:    "remove-ttl",
	DeletePrefix: "delete-prefix",
	Transact:     "txn",
	Grant:        "lease-grant",
	KeepAlive:    "lease-keepalive",
	Revoke:       "lease-revoke",
	OpenSession:  "open-session",
	CloseSession: "close-session",
}

func (o Op) String() string { return opNames.format(o, "op") }

// Command is one write to one group.
type Command struct {
	Op    Op
	Key   string
	Field string // ap: the member of a set, or the field of a map
	Value []byte
	If    Condition // cp only
	After Entry     // the session's entry: the write is ordered after it, wherever it is read
	Deps  Deps      // what the session has seen of other groups; readers of this write inherit it

	// Context covers the values of this key that the writer has read (ap); the write supersedes
	// exactly those. If it is nil, the conflict policy decides.
	Context Entry
	Blind   bool // ap, siblings: add the value without replacing any other
	W       W    // ap: how many replicas must hold it; the zero W is the keyspace's

	Delta int64 // of Increment
	// TTL is the lifetime of the lease of a Grant, or of the key of a Put, a SetTTL or, on cp, an Increment; 0 is none.
	// It is rounded up to milliseconds. On cp the group creates a lease for the key, and deletes it once no key is
	// attached. On ap only the value of this Put expires. The node that accepted the Put deletes it, or any other
	// member does ten seconds later. It expires early by no more than that node's clock is ahead.
	TTL time.Duration
	// KeepTTL makes a Put or an Increment leave the TTL or lease of an existing key as it is, even if the key has none.
	// TTL then applies only if the command creates the key. cp only.
	KeepTTL bool
	Lease   uint64 // the lease to renew or revoke, or to which a Put attaches its key; 0 for none
	Txn     *Txn   // of Transact, and optional for DeletePrefix
	// Prefix selects the keys of a DeletePrefix. It is not empty.
	Prefix string
	// Enqueue makes a Put with IfAbsent ask for Result.Ahead. The keys that differ from Key only after its last slash
	// form a queue, in the order in which they were created. The caller needs permission to read them. The lease for TTL
	// outlives the key, like one of a Grant.
	Enqueue bool
	// InheritExpiry makes a Put keep the expiry time of the values that it supersedes, or of the key's other values
	// if those are gone. It is Conflict if the key is absent. TTL is then ignored. For lww and siblings keyspaces.
	InheritExpiry bool
	// Owner is the user to whom the session or the lease of the command belongs; nodes set it. cp only.
	Owner string

	Request Request
}

// Name returns the name of the operation in errors: that of Op, or "cas" for a Put that compares
// the value.
func (c Command) Name() string {
	if c.Op == Put && c.If.Kind == IfValue {
		return "cas"
	}
	return c.Op.String()
}

// OnlyReads reports whether the command is a transaction whose steps are all gets. Like a read, it may be
// repeated, and its outcome is never Unknown.
func (c Command) OnlyReads() bool {
	writes := func(s Step) bool { return s.Op != Get }
	return c.Op == Transact && c.Txn != nil && !slices.ContainsFunc(c.Txn.Then, writes) && !slices.ContainsFunc(c.Txn.Else, writes)
}

// Keys calls f with every key that the command names until f returns false. A prefix is no key.
func (c Command) Keys(f func(key string) bool) {
	if c.Txn == nil {
		if c.Key != "" {
			f(c.Key)
		}
		return
	}
	for _, x := range c.Txn.If {
		if !f(x.Key) {
			return
		}
	}
	for _, steps := range [][]Step{c.Txn.Then, c.Txn.Else} {
		for _, s := range steps {
			if !f(s.Key) {
				return
			}
		}
	}
}

// QueuePrefix returns Key up to and including its last slash, or "" if it has none: see Enqueue.
func (c Command) QueuePrefix() string { return c.Key[:strings.LastIndexByte(c.Key, '/')+1] }

// Txn is a transaction on one group: if every comparison holds, all steps of Then are done, and
// otherwise all of Else, at one revision. A step sees the changes of earlier ones. If a step cannot
// be done, nothing is.
//
// The ID of a lease is a revision, so a branch with several TTLs takes a revision for each, and is done
// at the last. The values that SetTTL and RemoveTTL write again count toward MaxRequest. MaxTxnRead and
// MaxTxnCompared limit the stored values that it reads.
type Txn struct {
	If         []Compare
	Then, Else []Step
}

// Compare compares a property of a key with a value or a number. The numbers of an absent key are
// 0, and no comparison of its value holds, not even NotEqual.
type Compare struct {
	Key      string
	Target   Target
	Relation Relation
	Value    []byte // with TargetValue, compared byte by byte: "10" is less than "9"; otherwise nil
	Number   uint64 // with all other targets; must be 0 with TargetValue
}

// Target is the property that a Compare uses.
type Target uint8

const (
	TargetValue   Target = iota + 1 // the value, as bytes
	TargetVersion                   // writes since the key was created; 0 if it is absent
	TargetCreated                   // revision that created the key
	TargetChanged                   // revision that wrote it last
	TargetLease                     // the lease it is attached to

	// TargetDeleted is the revision that deleted an absent key last, and takes only Less. So a key that was
	// absent at revision R has not been written since if this is less than R+1. The comparison does not hold
	// if the key exists, or if the group's history of changes cannot tell.
	TargetDeleted
)

var targetNames = names[Target]{
	TargetValue: "value", TargetVersion: "version", TargetCreated: "created", TargetChanged: "changed", TargetLease: "lease",
	TargetDeleted: "deleted",
}

func (t Target) String() string { return targetNames.format(t, "target") }

// Relation is the operator of a Compare.
type Relation uint8

const (
	Equal Relation = iota + 1
	NotEqual
	Less
	Greater
)

var relationNames = names[Relation]{Equal: "=", NotEqual: "!=", Less: "<", Greater: ">"}

func (r Relation) String() string { return relationNames.format(r, "relation") }

// Step is one operation of a Txn: Get, Put, Delete, Increment, SetTTL or RemoveTTL. Its fields mean
// the same as those of a Command.
type Step struct {
	Op      Op
	Key     string
	Value   []byte
	Delta   int64
	Lease   uint64
	TTL     time.Duration
	KeepTTL bool
}

// StepResult is the result of a Step.
type StepResult struct {
	Found    bool   // the key was there before the step
	Value    []byte // of a Get; of an Increment, the sum
	Revision uint64 // the key's last write for a Get, and the transaction's revision for a write
	Replaced uint64 // of a write: the revision it replaced, 0 if there was none
	// Remaining is, of a Get, how long the key has left: 0 without a TTL or a lease, else at least a
	// millisecond.
	Remaining time.Duration
}

// Condition must hold for a command to be applied. Otherwise the command returns Conflict with the
// current state. The zero Condition always holds.
type Condition struct {
	Kind     ConditionKind
	Value    []byte // of IfValue
	Revision uint64 // of IfRevision
}

// ConditionKind is what a condition compares.
type ConditionKind uint8

const (
	Always     ConditionKind = iota
	IfValue                  // the key is there with this value (compare and set)
	IfRevision               // the key was last written at this revision
	IfAbsent                 // the key is not there (create)
)

// Request identifies a call, so that a repetition is recognized. On cp, Session is the ID of an
// OpenSession; on ap the client draws it at random. A call with the zero Request must not be
// repeated once it may have arrived.
type Request struct {
	Session uint64
	Number  uint64 // from 1, one for each call of the session
	// Lowest is the lowest number of a call in progress. The group forgets responses to lower ones, and rejects them.
	Lowest uint64
	// Retry reports that an earlier attempt may have arrived. An ap replica that does not know the
	// number then returns Unknown instead of writing again.
	Retry bool
}

// Named reports whether a repetition of the request can be recognized.
func (r Request) Named() bool { return r.Number != 0 }

// W is the number of replicas that must hold an ap write, at the keyspace's durability, before it
// is acknowledged.
type W uint8

const (
	WDefault  W = iota // the keyspace's default
	WLocal             // the replica that received the write
	WMajority          // a majority of the group's replicas
	WAll               // all of the group's replicas
)

var wNames = names[W]{WDefault: "default", WLocal: "local", WMajority: "majority", WAll: "all"}

func (w W) String() string { return wNames.format(w, "w") }

// ParseW parses "local", "majority", "all", or "" for the keyspace's default.
func ParseW(name string) (W, error) {
	if name == "" {
		return WDefault, nil
	}
	if w, ok := wNames.parse(name); ok && w != WDefault {
		return w, nil
	}
	return 0, &Error{Code: Invalid, Msg: fmt.Sprintf("w %q is not known", clip(name)), Try: "local, majority or all"}
}

// Of returns the number of replicas that w means in a group of n.
func (w W) Of(n int) int {
	switch w {
	case WMajority:
		return n/2 + 1
	case WAll:
		return n
	default:
		return 1
	}
}

// Policy is the conflict policy of an ap keyspace.
type Policy uint8

const (
	// LWW shows one value: the last in causal order, and among concurrent writes the one with the
	// later hybrid time. Reads select it; replicas keep all.
	LWW Policy = iota + 1
	// Siblings shows every concurrent value. The next writer merges them.
	Siblings
	// Counter shows a decimal integer: the sum of all increments, except those that a delete has
	// removed. Concurrent increments all count.
	Counter
	// Set shows the members that were added and not removed. An add wins over a concurrent remove.
	Set
	// Map is a Set of fields with values. One of several concurrent puts of a field is shown, as by
	// LWW, and a put wins over a concurrent remove.
	Map
)

var policyNames = names[Policy]{LWW: "lww", Siblings: "siblings", Counter: "counter", Set: "set", Map: "map"}

// PolicyNames lists the names ParsePolicy accepts.
var PolicyNames = []string{"lww", "siblings", "counter", "set", "map"}

// Fields reports whether keys of the keyspace have members or fields.
func (p Policy) Fields() bool { return p == Set || p == Map }

func (p Policy) String() string { return policyNames.format(p, "policy") }

// ParsePolicy parses the name of a policy, or "" for lww.
func ParsePolicy(name string) (Policy, error) {
	if name == "" {
		return LWW, nil
	}
	if p, ok := policyNames.parse(name); ok {
		return p, nil
	}
	known := strings.Join(PolicyNames, ", ")
	return 0, &Error{
		Code: Invalid, Msg: fmt.Sprintf("conflict policy %q is not known", clip(name)),
		Try: "one of the policies " + known, Hint: &Hint{ID: "UnknownPolicy", Args: []string{known}},
	}
}

// Durability is what an ap replica does with a write before it counts as held.
type Durability uint8

const (
	// Fsync writes it to disk, where it survives a power failure. Writes that wait together share one sync.
	Fsync Durability = iota + 1
	// OS passes it to the operating system. A crash of the machine may lose the last moments, which
	// are counted and reported.
	OS
	// Memory applies it, and writes nothing to disk. When the process exits, the replica is empty, and other members
	// fill it before it serves. Writes that none of them had are lost, counted and reported.
	Memory
)

var durabilityNames = names[Durability]{Fsync: "fsync", OS: "os", Memory: "memory"}

func (d Durability) String() string { return durabilityNames.format(d, "durability") }

// DurabilityNames are the names that ParseDurability accepts.
var DurabilityNames = []string{"fsync", "os", "memory"}

// ParseDurability parses "fsync", "os", "memory", or "" for fsync.
func ParseDurability(name string) (Durability, error) {
	if name == "" {
		return Fsync, nil
	}
	if d, ok := durabilityNames.parse(name); ok {
		return d, nil
	}
	known := strings.Join(DurabilityNames, ", ")
	return 0, &Error{
		Code: Invalid, Msg: fmt.Sprintf("durability %q is not known", clip(name)),
		Try: "one of the durabilities " + known, Hint: &Hint{ID: "UnknownDurability", Args: []string{known}},
	}
}

// Result is the result of a command.
type Result struct {
	Revision   uint64 // cp: of this write; on Conflict, of what the condition saw
	Replaced   uint64 // cp: the revision this write replaced, 0 if there was none
	Found      bool   // the key, or its field, was there before; on Conflict, when the condition looked
	Value      []byte // on Conflict: the value the condition saw; of an Increment, the sum
	Context    Entry  // ap: covers this write and what it superseded
	Acked      int    // ap: replicas known to hold it, this one included
	Wanted     int    // ap: replicas that w asked for
	Entry      Entry  // what a session must remember of having written this
	Deps       Deps   // what a session must remember of other groups
	Signatures []byte `json:"-"` // as in Page
	Proof      Proof

	Lease uint64        // of a Grant, or the last one that the command made for the TTL of a key
	TTL   time.Duration // Grant, KeepAlive: the lease's lifetime, counted from the start of the call
	Held  bool          // of a Txn: the comparisons held, and Then was done
	Steps []StepResult  // of a Txn: one for each step that was done

	Deleted uint64 // of a DeletePrefix: the number of keys
	More    bool   // of a DeletePrefix: keys are left, and another command must delete them

	// Queued reports that Ahead is known. It is false unless the command has Enqueue, and also if the key is
	// gone already, or if its queue has more than about 80,000 keys.
	Queued bool
	// Ahead is the key just before the new one in its queue, at some time after the write. It is "" if the new
	// key was the first.
	Ahead string
}
