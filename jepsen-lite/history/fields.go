package history

import (
	"fmt"
	"time"

	"github.com/dialkv/dialkv/store"
)

// Atomic is the request of a transaction. If all comparisons in If hold, the steps in Then are
// executed, and otherwise those in Else, at one revision.
type Atomic struct {
	If   []Compare `json:"if,omitempty"`
	Then []Step    `json:"then,omitempty"`
	Else []Step    `json:"else,omitempty"`
}

// Compare compares one property of a key. For an absent key, all numbers are 0, and no comparison
// of its value holds.
type Compare struct {
	Key      string `json:"key"`
	Target   string `json:"target"`           // value, version, created, changed or lease
	Relation string `json:"rel"`              // =, !=, < or >
	Value    string `json:"value,omitempty"`  // with target value
	Number   uint64 `json:"number,omitempty"` // with all others
}

// Step is one operation of a transaction: get, put, delete, incr or append. If a txn of a keyspace
// appends, its keys hold lists, and a get returns the elements with spaces between them.
type Step struct {
	Kind  Kind   `json:"op"`
	Key   string `json:"key"`
	Value string `json:"value,omitempty"`
	Delta int64  `json:"delta,omitempty"`
}

// StepSeen is the result of a step.
type StepSeen struct {
	Found    bool   `json:"found"`
	Value    string `json:"value,omitempty"`    // of a get; of an incr, the sum
	Revision uint64 `json:"revision,omitempty"` // of a get: that wrote the key last
	Replaced uint64 `json:"replaced,omitempty"` // of a write; 0 if there was none
}

// Span is the range of keys of a scan, a count, a prefix delete or a watch.
type Span struct {
	Prefix string `json:"prefix,omitempty"` // "" is every key, unless a watch has a key
	Limit  int    `json:"limit,omitempty"`  // of a scan: most items; 0 is all
	From   uint64 `json:"from,omitempty"`   // of a watch: the first revision; 0 is behind the present, or behind Since
	Since  string `json:"since,omitempty"`  // of a watch on ap: the vector that it goes on behind

	Reverse bool `json:"reverse,omitempty"` // of a scan: the items are in descending order
}

// Tenure has the lifetime of a key, and the lock that guards the write.
type Tenure struct {
	TTL   int64  `json:"ttl_ms,omitempty"`
	Lease uint64 `json:"lease,omitempty"`
	// Lock is the lock whose fence guards the write, and Guard is that fence. The write must fail
	// once a newer fence was used.
	Lock  string `json:"lock,omitempty"`
	Guard uint64 `json:"fence,omitempty"`
}

// Item is one key in the result of a scan.
type Item struct {
	Key      string    `json:"key"`
	Value    string    `json:"value"`
	Revision uint64    `json:"revision,omitempty"`
	Siblings []Sibling `json:"siblings,omitempty"` // ap: all that is there, with names
}

// GivenUp names the last writes of one writer that a session has given up.
type GivenUp struct {
	Group  string `json:"group"`
	Writer string `json:"writer"`         // an actor on ap, an epoch on cp
	UpTo   uint64 `json:"up_to"`          // the number of the last write
	Lost   bool   `json:"lost,omitempty"` // all members have answered, and none has them
}

// Server identifies the node that answered, for checks within a group.
type Server struct {
	Group string `json:"group,omitempty"`
	Role  string `json:"role,omitempty"`
	Term  uint64 `json:"term,omitempty"`
}

// Change is what a watch returned for one revision: all of its events. Without events, it is a
// notice of progress: all changes up to Revision have been returned. On ap, it is one write, and
// all other writes in Vector have been returned or did not match.
type Change struct {
	Revision uint64        `json:"revision"`
	Vector   string        `json:"vector,omitempty"` // ap
	Events   []Changed     `json:"events,omitempty"`
	Seq      int64         `json:"-"`
	T        time.Duration `json:"-"`
}

// Changed is the change of one key.
type Changed struct {
	Key      string `json:"key"`
	Value    string `json:"value,omitempty"`
	Deleted  bool   `json:"deleted,omitempty"`
	Expired  bool   `json:"expired,omitempty"`
	Replaced uint64 `json:"replaced,omitempty"`

	Dot    string   `json:"dot,omitempty"`    // ap: the name of the write
	Values []string `json:"values,omitempty"` // ap: all that a read showed after it
}

var targets = map[string]bool{"value": true, "version": true, "created": true, "changed": true, "lease": true}
var relations = map[string]bool{"=": true, "!=": true, "<": true, ">": true}
var steps = map[Kind]bool{Get: true, Put: true, Delete: true, Incr: true, Append: true}

func (a *Atomic) check() error {
	if len(a.If)+len(a.Then)+len(a.Else) == 0 {
		return fmt.Errorf("a txn without if, then and else")
	}
	for _, c := range a.If {
		if c.Key == "" || !targets[c.Target] || !relations[c.Relation] {
			return fmt.Errorf("comparison %q %q of key %q is not known", c.Target, c.Relation, c.Key)
		}
	}
	for _, branch := range [][]Step{a.Then, a.Else} {
		for _, s := range branch {
			if s.Key == "" || !steps[s.Kind] {
				return fmt.Errorf("a txn step %q of key %q is not known", s.Kind, s.Key)
			}
		}
	}
	return nil
}

// Branch returns the executed steps of a transaction with their results. ok is false if the
// transaction has no answer or if the answer does not match its steps.
func (o *Op) Branch() (branch []Step, seen []StepSeen, ok bool) {
	if o.Kind != Txn || o.Outcome != store.OK || o.Held == nil {
		return nil, nil, false
	}
	branch = o.Else
	if *o.Held {
		branch = o.Then
	}
	return branch, o.Steps, len(branch) == len(o.Steps)
}
