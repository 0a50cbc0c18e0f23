package lab

import (
	"context"
	"fmt"
	"strings"

	"github.com/dialkv/dialkv/internal/observe/inside"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// election is the answer of the function votes: the state of the latest term of a Raft group.
type election struct {
	Term        uint64              `json:"term"`
	Leader      string              `json:"leader,omitempty"`
	Votes       map[string][]string `json:"votes"`    // the voters, by candidate
	Majority    int                 `json:"majority"` // the number of votes that wins
	Behind      map[string]uint64   `json:"behind"`   // the terms of the nodes that are in an earlier one
	Unreachable []string            `json:"unreachable,omitempty"`

	cast int // the number of votes
}

// countVotes returns the election of the latest term in the group of a key. It first waits for enough votes.
func countVotes(ctx context.Context, c *call) (any, error) {
	name, key := c.splitKey()
	k, err := c.keyspace(name)
	if err != nil {
		return nil, err
	}
	if k.Mode != store.CP {
		return nil, &store.Error{Code: store.Invalid, Op: "votes", Keyspace: name, Msg: "only cp keyspaces have elections"}
	}
	var e election
	c.world.await(ctx, c.time("within", waitLimit), func(context.Context) string {
		// The end of the wait must not interrupt the requests, or every node would seem unreachable.
		e = tally(c.world.inspect(ctx, k, key))
		if e.cast < int(c.number("at-least", 0)) {
			return "too few nodes have voted"
		}
		return ""
	})
	return e, nil
}

// tally returns the election of the latest term that one of the replicas of a group is in.
func tally(replicas []inside.Replica) election {
	e := election{Votes: map[string][]string{}, Majority: len(replicas)/2 + 1, Behind: map[string]uint64{}}
	for _, r := range replicas {
		e.Term = max(e.Term, r.Term)
	}
	for _, r := range replicas {
		switch {
		case r.Problem != "":
			e.Unreachable = append(e.Unreachable, r.Node)
		case r.Term < e.Term:
			e.Behind[r.Node] = r.Term
		case r.VotedFor != "":
			e.Votes[r.VotedFor] = append(e.Votes[r.VotedFor], r.Node)
			e.cast++
		}
		if r.Term == e.Term && r.Role == "leader" {
			e.Leader = r.Node
		}
	}
	return e
}

// describeElection describes the answer of the function votes.
func describeElection(answer values) string {
	votes, _ := answer["votes"].(map[string]any)
	behind, _ := answer["behind"].(map[string]any)
	var sentences []string
	if term := answer.count("term"); term > 0 {
		var counts []string
		for _, candidate := range sortedNames(votes) {
			voters := listed(votes[candidate])
			counts = append(counts, fmt.Sprintf("%s has %s (%s)", candidate, format.Count(len(voters), "vote"), strings.Join(voters, ", ")))
		}
		if len(counts) == 0 {
			counts = []string{"no vote is known"}
		}
		result := answer.text("leader") + " has won."
		if answer["leader"] == nil {
			result = fmt.Sprintf("No winner is known; it takes %s.", format.Count(answer.count("majority"), "vote"))
		}
		sentences = append(sentences, fmt.Sprintf("Term %d: %s.", term, format.List(counts)), result)
	}
	for _, node := range sortedNames(behind) {
		sentences = append(sentences, fmt.Sprintf("%s is still in term %d.", node, values(behind).count(node)))
	}
	if nodes := listed(answer["unreachable"]); len(nodes) > 0 {
		sentences = append(sentences, format.List(nodes)+either(len(nodes) == 1, " is", " are")+" unreachable.")
	}
	return strings.Join(sentences, " ")
}
