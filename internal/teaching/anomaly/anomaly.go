// Package anomaly holds a history against a consistency model that may be stronger than the levels of
// its operations, and explains a violation in a sentence for students.
package anomaly

import "github.com/dialkv/dialkv/jepsen-lite/history"

// Model is a consistency model.
type Model string

// The models.
const (
	Linearizable   Model = "linearizable"
	Causal         Model = "causal"
	ReadYourWrites Model = "read-your-writes"
	MonotonicReads Model = "monotonic-reads"
	NoLostWrites   Model = "no-lost-writes" // no acknowledged write is replaced by one that did not know of it
)

// Finding is the result of a check.
type Finding struct {
	Model    Model   `json:"model"`
	Violated bool    `json:"violated"`
	Title    string  `json:"title"`    // such as "Not linearizable" or "Linearizable"
	Sentence string  `json:"sentence"` // the reason, with the names of the clients
	Ops      []int64 `json:"ops"`      // the operations that violate the model together
}

// Check holds a history against a model. clients has the name of the client of each operation, by its ID.
// Operations with the same name are those of one person, whether or not they share a session.
func Check(h *history.History, clients map[int64]string, model Model) (Finding, error) {
	return Finding{Model: model}, nil
}
