// Package spacetime records what happens in a cluster, so that it can be drawn: the operations of
// clients, the messages that these operations cause, the votes of elections, and the values that
// each replica holds.
//
// web/src/run.ts has the same types for the page.
package spacetime

import (
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/store"
)

// Run is a recording. All times are in milliseconds since its beginning.
type Run struct {
	Nodes    []string  `json:"nodes"`
	Ops      []Op      `json:"ops"`              // by Begin
	Messages []Message `json:"messages"`         // by Sent
	States   []State   `json:"states"`           // by T; each differs from the one before
	Inside   []Inside  `json:"inside,omitempty"` // by T
	Now      float64   `json:"now"`              // end of the recording
}

// Op is an operation of a client.
type Op struct {
	ID     int64   `json:"id"` // as in the history
	Client string  `json:"client"`
	Node   string  `json:"node"`            // that received the request
	Do     string  `json:"do"`              // a history.Kind, such as get or put
	Key    string  `json:"key"`             // KEYSPACE/KEY
	Group  string  `json:"group,omitempty"` // of the key, if messages are recorded
	Value  string  `json:"value,omitempty"`
	Level  string  `json:"level,omitempty"`
	W      string  `json:"w,omitempty"`
	Begin  float64 `json:"begin"`

	// The following fields are empty while the operation is in progress.
	End        float64       `json:"end,omitempty"`
	Outcome    store.Outcome `json:"outcome,omitempty"`
	Code       store.Code    `json:"code,omitempty"`
	Values     []string      `json:"values,omitempty"` // that a read returned
	RoundTrips int           `json:"round_trips"`      // between nodes, one after the other, before the answer
	// Seen has, after a success on ap, the version vector of a read or the dot of a write.
	Seen map[string]uint64 `json:"seen,omitempty"`
}

// Message is a message between two nodes that an operation has caused, or one of an election in the group
// of an operation. The request of the client and its answer are not messages: they go to and from Op.Node
// at Op.Begin and Op.End.
//
// A message is recorded once it has arrived or a fault has stopped it. If a stopped message arrives after
// the heal, that is another Message.
type Message struct {
	Op      int64    `json:"op,omitempty"` // 0 in an election
	Kind    tap.Kind `json:"kind"`         // a reply has that of its request
	From    string   `json:"from"`
	To      string   `json:"to"`
	Sent    float64  `json:"sent"`
	Arrived float64  `json:"arrived"`         // if Lost, when it would have arrived
	Lost    bool     `json:"lost,omitempty"`  // a cut link or a stopped node has kept it from arriving
	Reply   bool     `json:"reply,omitempty"` // it answers another message
	Value   string   `json:"value,omitempty"` // that it carries

	Refused   bool `json:"refused,omitempty"`   // it is a reply that says no, or has an error
	Unawaited bool `json:"unawaited,omitempty"` // an operation has caused it, but none has waited for it

	// Only the messages of an election have these.
	Group string `json:"group,omitempty"`
	Term  uint64 `json:"term,omitempty"`
}

// State is the state of the cluster from T until the next state.
type State struct {
	T         float64    `json:"t"`
	Nodes     []Node     `json:"nodes"`
	Links     []Link     `json:"links"` // only those with a fault
	Keyspaces []Keyspace `json:"keyspaces"`
}

// Node is the state of a node.
type Node struct {
	ID   string `json:"id"`
	Down bool   `json:"down,omitempty"` // then Values are the last that it had
	// Values has the values of the replica for each KEYSPACE/KEY that an operation has used. Siblings are
	// sorted. A key without a value is absent. A counter has its sum, a set its members, and a map FIELD=VALUE
	// for each field.
	Values map[string][]string `json:"values"`
}

// Link is a fault of the link from one node to another.
type Link struct {
	From    string  `json:"from"`
	To      string  `json:"to"`
	Cut     bool    `json:"cut,omitempty"`
	DelayMS float64 `json:"delay_ms,omitempty"`
	Slow    bool    `json:"slow,omitempty"` // it delays or loses packets, or has a low bandwidth
}

// Keyspace is the state of a keyspace.
type Keyspace struct {
	Name     string   `json:"name"`
	Mode     string   `json:"mode"`              // cp or ap
	Replicas []string `json:"replicas"`          // nodes that hold it
	Leaders  []string `json:"leaders,omitempty"` // nodes that consider themselves the leader of one of its groups
}
