package history

import "github.com/dialkv/dialkv/store"

// AnswerOf returns the parts of an answer that all operations have: outcome, error code, and who
// served the operation.
func AnswerOf(p store.Proof, err error) Answer {
	a := Answer{Outcome: store.OutcomeOf(err), ServedBy: p.Node, Unordered: p.Unordered}
	switch {
	case p.Term > 0:
		a.Server = Server{Group: p.Group.String(), Role: p.Role, Term: p.Term}
	case p.Group != store.GroupID{}:
		a.Group = p.Group.String()
	}
	if err != nil {
		a.Code = store.AsError(err).Code
	}
	if p.Served != store.LevelDefault {
		a.Served = p.Served.String()
	}
	return a
}
