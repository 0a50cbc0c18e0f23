package protocol

import (
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// ToProblems converts the problems of a node for its status.
func ToProblems(list []problem.Problem) (out []*kvpb.Problem) {
	for _, p := range list {
		out = append(out, &kvpb.Problem{Kind: string(p.Kind), Keyspace: p.Keyspace, Group: p.Group, Text: p.Text, Try: p.Try})
	}
	return out
}

// ProblemsOf returns the problems in the status of a node.
func ProblemsOf(s *kvpb.StatusResponse) (list []problem.Problem) {
	if len(s.GetProblems()) == 0 {
		return problem.Plain(s.GetReasons()...) // nodes of 0.9.0 send only these
	}
	for _, p := range s.Problems {
		list = append(list, problem.Problem{Kind: problem.Kind(p.Kind), Keyspace: p.Keyspace, Group: p.Group, Text: p.Text, Try: p.Try})
	}
	return list
}
