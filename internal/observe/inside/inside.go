// Package inside describes the state of a replica for people who learn how replication works: the end of a
// Raft log, or a version vector and the dots of siblings. A replica is read only when somebody asks.
//
// web/src/inside.ts has the same types for the page.
package inside

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/text/format"
)

// Limits of a Replica.
const (
	MaxEntries  = 6
	MaxSiblings = 16
	maxText     = 80 // bytes of a key or a value
)

// Replica is the state of one node's replica of the group of a key.
type Replica struct {
	Node    string `json:"node"`
	Problem string `json:"problem,omitempty"` // why the state is not known; the fields below are empty then
	Mode    string `json:"mode,omitempty"`    // cp or ap

	// On cp.
	Role     string  `json:"role,omitempty"`
	PreVote  bool    `json:"pre_vote,omitempty"` // the candidate asks for pre-votes, and has not begun a term of its own
	Term     uint64  `json:"term,omitempty"`
	VotedFor string  `json:"voted_for,omitempty"` // the candidate that has the replica's vote in Term
	Commit   uint64  `json:"commit,omitempty"`    // the last entry that the replica knows to be committed
	Log      []Entry `json:"log,omitempty"`       // the last entries, oldest first

	// On ap. Actors have the names that Actors gives them.
	Actor        string            `json:"actor,omitempty"`         // that numbers the writes which this replica accepts
	Vector       map[string]uint64 `json:"vector,omitempty"`        // by actor; it counts the writes to all keys of the group
	Closed       bool              `json:"closed,omitempty"`        // Vector leaves out closed actors
	Siblings     []Sibling         `json:"siblings,omitempty"`      // of the key, by dot
	MoreSiblings int               `json:"more_siblings,omitempty"` // that are left out
}

// Entry is an entry of a Raft log. It describes one of the entry's commands.
type Entry struct {
	Index     uint64 `json:"index"`
	Term      uint64 `json:"term"`
	Committed bool   `json:"committed"` // as far as the replica knows
	Op        string `json:"op"`        // such as put, cas or no-op
	Key       string `json:"key,omitempty"`
	Value     string `json:"value,omitempty"`
	More      int    `json:"more,omitempty"` // further commands
}

// Sibling is a value of a key that no write has replaced.
type Sibling struct {
	Dot   string `json:"dot"` // ACTOR:NUMBER of its write
	Value string `json:"value"`
}

// Shorten returns a key or a value as a Replica has it.
func Shorten[Text string | []byte](text Text) string { return format.Shorten(text, maxText) }

// FromAnswer returns the replicas in the answer of an experiment's function inside, by node. The answer has the
// types of encoding/json. FromAnswer returns none for other answers.
func FromAnswer(answer any) []Replica {
	var byNode map[string]Replica
	if text, err := json.Marshal(answer); err != nil || json.Unmarshal(text, &byNode) != nil {
		return nil
	}
	return slices.SortedFunc(maps.Values(byNode), func(a, b Replica) int { return strings.Compare(a.Node, b.Node) })
}
