// Package problem describes why a node is not ready, and the warnings of a node that is.
package problem

// Kind identifies the problems that programs treat specially. Other problems have none.
type Kind string

// The kinds.
const (
	DiskFull   Kind = "disk_full"
	NoLeader   Kind = "no_leader"
	WrongClock Kind = "wrong_clock"
)

// Problem is one reason or warning.
type Problem struct {
	Kind Kind `json:"kind,omitempty"`
	// Keyspace and Group name the group that the problem is about, if there is one.
	Keyspace string `json:"keyspace,omitempty"`
	Group    string `json:"group,omitempty"`
	// Text is a sentence or, for a group, what follows its name: " has no leader", or ": it has stopped".
	Text string `json:"text"`
	Try  string `json:"try,omitempty"` // a next step
}

// Plain returns a problem for each sentence.
func Plain(sentences ...string) (list []Problem) {
	for _, s := range sentences {
		list = append(list, Problem{Text: s})
	}
	return list
}

// String returns the problem as a sentence, with its next step.
func (p Problem) String() string {
	s := p.Text
	if p.Group != "" {
		s = p.Keyspace + " group " + p.Group + s
	}
	if p.Try != "" {
		s += "; try: " + p.Try
	}
	return s
}

// Sentences returns each problem as a sentence. The result is not nil.
func Sentences(list []Problem) []string {
	sentences := make([]string, len(list))
	for i, p := range list {
		sentences[i] = p.String()
	}
	return sentences
}
