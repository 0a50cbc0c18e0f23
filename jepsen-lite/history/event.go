package history

import (
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/dialkv/dialkv/store"
)

// Type is the type of a line.
type Type string

const (
	Invoke   Type = "invoke"
	Complete Type = "complete"
	FaultAt  Type = "fault"
	DumpKey  Type = "dump"
	DumpEnd  Type = "dump-end"
	WatchAt  Type = "watch-event"
	Restored Type = "restore"
	Lost     Type = "loss"

	NetworkAt Type = "network"
	Seen      Type = "seen"
)

// Kind is the kind of an operation.
type Kind string

const (
	Get    Kind = "get"
	Put    Kind = "put"
	Delete Kind = "delete"
	CAS    Kind = "cas"
	Incr   Kind = "incr"
	Scan   Kind = "scan"
	Txn    Kind = "txn"
	Add    Kind = "add"    // a member to a set; it is the value
	Remove Kind = "remove" // a member from a set
	Lock   Kind = "lock"
	Unlock Kind = "unlock"
	Hold   Kind = "hold" // lasts as long as a client believes that it holds a lock
	Watch  Kind = "watch"
	Append Kind = "append" // an element to a list, in a txn only

	Count        Kind = "count" // of the keys that a scan would return
	DeletePrefix Kind = "delete-prefix"

	Grant     Kind = "lease-grant"
	KeepAlive Kind = "lease-keepalive"
	Revoke    Kind = "lease-revoke"
)

var kinds = map[Kind]bool{
	Get: true, Put: true, Delete: true, CAS: true, Incr: true, Scan: true,
	Txn: true, Add: true, Remove: true, Lock: true, Unlock: true, Hold: true, Watch: true,
	Grant: true, KeepAlive: true, Revoke: true, Count: true, DeletePrefix: true,
}

// keyed has the kinds of operations on a single key.
var keyed = map[Kind]bool{Get: true, Put: true, Delete: true, CAS: true, Incr: true, Add: true, Remove: true, Lock: true, Unlock: true, Hold: true}

// Call is the request of an operation.
type Call struct {
	Process  int    `json:"process"`
	Session  string `json:"session,omitempty"`
	Node     string `json:"node,omitempty"` // the node the client went to
	Kind     Kind   `json:"op"`
	Keyspace string `json:"keyspace"`
	Mode     string `json:"mode"`               // cp or ap
	Conflict string `json:"conflict,omitempty"` // ap: the keyspace's policy: lww, siblings, counter, set or map
	Key      string `json:"key,omitempty"`
	Field    string `json:"field,omitempty"` // of a map: what is put or removed
	Expect   string `json:"expect,omitempty"`
	Value    string `json:"value,omitempty"` // written; a delete's is its id
	Level    string `json:"level,omitempty"` // bounded with its bound: bounded:2s
	W        string `json:"w,omitempty"`     // ap: how many replicas the write was to be held by, if it said so
	// Request identifies the request to the store. Two operations with the same Request are one
	// request that was sent twice.
	Request string `json:"request_id,omitempty"`
	Delta   int64  `json:"delta,omitempty"` // of an incr
	Atomic
	Span
	Tenure
	// Covers has the values that the context of an ap write covered. It is nil if the write had no
	// context, and empty if the context covered no value.
	Covers []string `json:"covers,omitzero"`
	// Forbidden means that the client has no right to the operation, so the store must refuse it.
	Forbidden bool `json:"forbidden,omitempty"`
	// Client names the client of a call that has no Session. The calls of one client are a session,
	// except that those with Volatile or Unordered are ordered only with calls on the same key.
	Client string `json:"client,omitempty"`
	// Volatile means that the faults of the run may lose acknowledged writes of the keyspace. A client
	// drops such writes from its session at a time that the history does not show.
	Volatile bool `json:"volatile,omitempty"`
	// NoFloor means that the Client uses more groups than cluster version 1 could order. Only histories of releases up
	// to 0.9.0 have it.
	NoFloor bool `json:"no_floor,omitempty"`
	// Via is watch, scan or count if a get began with such a call in its session, which may have shown the value.
	Via string `json:"via,omitempty"`
	// Region is where the client is in the liveness phase: see Network.Cut.
	Region string `json:"from_region,omitempty"`
	// Near is the node that a client of the liveness phase was configured to prefer.
	Near string `json:"near,omitempty"`
}

// Answer is the answer to an operation.
type Answer struct {
	Outcome  store.Outcome `json:"outcome"`
	Code     store.Code    `json:"code,omitempty"`
	Message  string        `json:"error_text,omitempty"` // of the error, in the liveness phase
	Found    *bool         `json:"found,omitempty"`
	Value    string        `json:"value,omitempty"`
	Values   []string      `json:"values,omitempty"` // ap: all siblings; of a set its members, of a map the values of Fields
	Fields   []string      `json:"fields,omitempty"` // of a map
	Revision *uint64       `json:"revision,omitempty"`
	Replaced *uint64       `json:"replaced,omitempty"`
	Context  string        `json:"context,omitempty"`
	Dot      string        `json:"dot,omitempty"` // ap: the name of the write
	Served   string        `json:"level_served,omitempty"`
	ServedBy string        `json:"served_by,omitempty"`
	Server
	// Unordered means that the client gave up the order across keys for this call: see Call.Client.
	Unordered bool `json:"unordered,omitempty"`
	// GaveUp has the writes that the session gave up because of this refusal. It then goes on under a new name.
	GaveUp []GivenUp `json:"gave_up,omitempty"`

	Held  *bool      `json:"held,omitempty"` // of a txn: Then was done
	Steps []StepSeen `json:"steps,omitempty"`
	Items []Item     `json:"items,omitempty"` // of a scan, over all its pages
	Pages []uint64   `json:"pages,omitempty"` // of a scan: the revision of each page
	// Vectors has, on ap, the vector of each page of a scan.
	Vectors []string `json:"vectors,omitempty"`
	Fence   uint64   `json:"fence,omitempty"` // of a lock
	Lease   uint64   `json:"granted,omitempty"`
	Count   uint64   `json:"count,omitempty"` // the keys that a count has found, or a delete-prefix has deleted
}

// Fault is the beginning or the end of a fault. The beginning is recorded before the fault is in
// force, and the end after the heal was verified. The end may name the lines between which the
// whole fault was certainly in force, and the times at which it came into force and its heal began.
type Fault struct {
	Name   string `json:"fault"`
	Phase  string `json:"phase"` // begin or end
	Detail string `json:"detail,omitempty"`
	Since  int64  `json:"since,omitempty"`
	Until  int64  `json:"until,omitempty"`

	SinceTime time.Duration `json:"since_ns,omitempty"`
	UntilTime time.Duration `json:"until_ns,omitempty"`
}

// Phases of a fault.
const (
	Begin = "begin"
	End   = "end"
)

// Dump is the contents of one key on one replica, or the end of a replica's dump. Group may be
// empty if the keyspace has only one group. The end may name the last line that was written before
// the replica was read.
type Dump struct {
	Node     string    `json:"node"`
	Keyspace string    `json:"keyspace"`
	Group    string    `json:"group,omitempty"`
	Key      string    `json:"key,omitempty"`
	Siblings []Sibling `json:"siblings,omitempty"`
	Value    *string   `json:"value,omitempty"`  // served, if it is one value
	Values   []string  `json:"values,omitempty"` // served, if there are several
	Fields   []string  `json:"fields,omitempty"` // of a map: the field of each served value
	Revision *uint64   `json:"revision,omitempty"`
	Vector   string    `json:"vector,omitempty"` // of a dump-end
	Since    int64     `json:"since,omitempty"`  // of a dump-end
	// ServedOnly, on a dump-end, means that the replica has only the values that it serves, and no siblings.
	ServedOnly bool `json:"served_only,omitempty"`
}

// SetServed sets the values that a read of the key returns and, for a map, their fields.
func (d *Dump) SetServed(values [][]byte, fields []string) {
	if d.Fields = fields; len(values) == 1 {
		d.Value = new(string(values[0]))
		return
	}
	for _, v := range values {
		d.Values = append(d.Values, string(v))
	}
}

// Sibling is one value of a key, with the dot and the stamp of its write.
type Sibling struct {
	Dot   string `json:"dot"`
	Stamp string `json:"stamp,omitempty"`
	Field string `json:"field,omitempty"` // of a set its member, of a map the field
	Value string `json:"value"`
}

// Event is one line. Depending on Type, exactly one of its pointers is set.
// Line is the original line, including unknown fields.
type Event struct {
	Seq  int64
	T    time.Duration
	Type Type
	OpID int64

	Call   *Call
	Answer *Answer
	Change *Change
	Fault  *Fault
	Dump   *Dump

	Restore *Restore
	Loss    *Loss

	Network  *Network
	Sighting *Sighting

	Line []byte
}

// head has the common fields of all lines. Pointers distinguish missing fields from zero.
type head struct {
	Seq  *int64 `json:"seq"`
	T    int64  `json:"t_ns"`
	Type Type   `json:"type"`
	OpID *int64 `json:"op_id,omitempty"`
}

// encode returns the line of the event, with the common fields first.
func (e Event) encode() ([]byte, error) {
	h := head{Seq: &e.Seq, T: e.T.Nanoseconds(), Type: e.Type}
	var body any
	switch e.Type {
	case Invoke:
		h.OpID, body = &e.OpID, e.Call
	case Complete:
		h.OpID, body = &e.OpID, e.Answer
	case WatchAt:
		h.OpID, body = &e.OpID, e.Change
	case FaultAt:
		body = e.Fault
	case Restored:
		body = e.Restore
	case Lost:
		body = e.Loss
	case NetworkAt:
		body = e.Network
	case Seen:
		body = e.Sighting
	default:
		body = e.Dump
	}
	line, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	rest, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	line[len(line)-1] = ',' // both are objects with at least one field
	return append(line, rest[1:]...), nil
}

// Open is the End of an operation without a second line.
const Open = math.MaxInt64

// Op is one operation: its call and its answer, if there is one.
type Op struct {
	ID          int64
	Call        `json:"-"`
	Answer      `json:"-"`
	Begin, End  int64         // seq of the two lines; End is Open if there is no answer
	Start, Stop time.Duration // times of the two lines; Stop is the end of the history if there is no answer
	Changes     []Change      // changes that a watch returned, in order
}

// OK reports whether the operation certainly happened.
func (o *Op) OK() bool { return o.Outcome == store.OK }

// Failed reports whether the operation certainly did not happen.
func (o *Op) Failed() bool { return o.Outcome == store.Failed }

// Unclear reports whether it is unknown if the operation happened.
func (o *Op) Unclear() bool { return !o.OK() && !o.Failed() }

// Write reports whether the operation changes state if it happens.
func (o *Op) Write() bool {
	switch o.Kind {
	case Get, Scan, Count, Watch, Hold:
		return false
	case Txn:
		return slices.ContainsFunc(slices.Concat(o.Then, o.Else), func(s Step) bool { return s.Kind != Get })
	}
	return true
}

// Seen returns the values that the operation found under its key, or none if the key was absent. ok
// is false if the answer does not show this: for reads without an answer, for writes, and for
// failed conditions without a value.
func (o *Op) Seen() (values []string, ok bool) {
	read := o.Kind == Get && o.OK()
	refused := o.Kind == CAS && o.Failed() && o.Code == store.Conflict
	if !read && !refused || o.Found == nil {
		return nil, false
	}
	switch {
	case !*o.Found:
		return nil, true
	case len(o.Values) > 0:
		return o.Values, true
	default:
		return []string{o.Answer.Value}, true
	}
}

// Window is the time during which a fault may have had an effect: from before its injection until its heal
// was verified. End is Open if it was never healed. [History.InForce] returns the part in which it was in force.
type Window struct {
	Fault, Detail string
	Begin, End    int64
	Since, Until  int64 // see Fault; 0 if not recorded
	Start, Stop   time.Duration

	SinceTime, UntilTime time.Duration // see Fault; 0 if not recorded
}

// Replica is the last complete dump of a keyspace or group on one node.
type Replica struct {
	Node, Keyspace, Group string
	Vector                string
	Revision              *uint64
	Keys                  []Dump
	Since                 int64 // the last line before it was read
	Seq                   int64 // seq of the first line of the dump
	Whole                 bool  // the dump has its dump-end line
	ServedOnly            bool  // see Dump
	Backup                bool  // it is a backup, which may be saved during a fault
}

// ReadOnly is the name of the Fault during which the keyspace in its Detail must reject writes.
const ReadOnly = "read-only"
