package main

import (
	"errors"
	"fmt"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/store"
)

// reply is the output of an operation with -o json.
type reply struct {
	Key string `json:"key,omitempty"` // of a read
	replies.Reply
	Error *errorJSON `json:"error,omitempty"`
	Trace *traceJSON `json:"trace,omitempty"`
}

// fail sets the outcome and the error, and returns r.
func (r *reply) fail(err error) *reply {
	r.Outcome, r.Error = outcomeOf(err), describe(err)
	var e *store.Error
	if errors.As(err, &e) && r.Node == "" {
		r.Node = e.Node
	}
	return r
}

func readReply(item client.Item, err error) *reply {
	if err != nil {
		r := &reply{Key: item.Key}
		r.Proof = replies.ProofOf(item.Proof)
		return r.fail(err)
	}
	return &reply{Key: item.Key, Reply: replies.Read(item)}
}

func writeReply(result client.Result, err error) *reply {
	r := &reply{Reply: replies.Write(result, err)}
	if err != nil {
		return r.fail(err)
	}
	return r
}

// explain describes in words which replica answered, at which level, and how old the answer may be.
func explain(r replies.Proof) string {
	if r.Node == "" {
		return "no node answered"
	}
	s := fmt.Sprintf("answered by %s, %s of group %s", r.Node, r.Role, r.Group)
	if r.Term > 0 {
		s += fmt.Sprintf(" in term %d", r.Term)
	}
	if r.Vector != "" {
		s += ", which has applied " + r.Vector
	}
	if r.LevelServed != "" {
		s += fmt.Sprintf("\nasked %s, served %s", r.LevelAsked, r.LevelServed)
		if *r.Degraded {
			s += " (degraded)"
		}
	}
	if r.WaitedMS != nil && *r.WaitedMS > 0 {
		s += fmt.Sprintf("\nwaited %.3f ms", *r.WaitedMS)
		if r.WaitedFor != "" {
			s += " for " + r.WaitedFor
		}
	}
	if r.StalenessMS != nil {
		s += fmt.Sprintf("\nat most %.3f ms old when the node took the read", *r.StalenessMS)
	} else if r.LevelServed != "" {
		s += "\nhow old it may be cannot be bounded: no proof of freshness yet"
	}
	return s
}
