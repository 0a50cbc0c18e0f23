package raftnet

import (
	"errors"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
)

// askOften returns once the questions of a transport to n2 use the shared connection.
func (n *twoNodes) askOften(trans *Transport) {
	n.t.Helper()
	replies := make(chan TermReply, 1)
	for range 4 * manyQuestions {
		if <-time.After(10 * oneWay); trans.AskTerm("n2", replies) {
			<-replies
			return
		}
	}
	n.t.Fatal("there is no shared connection")
}

func TestGroupsAskForTermsTogether(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		n.askOften(n.open(0, nil))
		n.openAt("n2", 1, 5, nil)
		otherLineage, onlyHere, shared := n.openAt("n1", 1, 6, nil), n.openAt("n1", 2, 0, nil), n.open(3, nil)
		asked := map[*Transport]chan TermReply{}
		began := time.Now()

		for _, trans := range []*Transport{otherLineage, shared, onlyHere} {
			if asked[trans] = make(chan TermReply, 1); !trans.AskTerm("n2", asked[trans]) {
				t.Fatal("the question is not shared")
			}
		}

		for trans, replies := range asked {
			if reply := <-replies; (reply == TermReply{Group: trans.cfg.Group, Voter: "n2", Term: 7}) != (trans == shared) || (reply.Err == nil) != (trans == shared) {
				t.Errorf("group %v gets %+v", trans.cfg.Group, reply)
			}
		}
		if took := time.Since(began); took > 2*oneWay+maxHold {
			t.Errorf("the answers took %v", took)
		}
	})
}

func TestSilentConnectionTakesNoFurtherQuestions(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		trans, replies := n.open(0, nil), make(chan TermReply, 2)
		n.askOften(trans)
		rules, err := link.ParsePartition("n1|n2", []string{"n1", "n2"})
		if err := errors.Join(err, n.network.Rules().Set(rules)); err != nil {
			t.Fatal(err)
		}

		if !trans.AskTerm("n2", replies) {
			t.Fatal("the first question is not shared")
		}
		if <-time.After(RequestTimeout / 2); trans.AskTerm("n2", replies) {
			t.Error("the second question is shared")
		}
		if reply := <-replies; reply.Err == nil {
			t.Errorf("the reply is %+v", reply)
		}
	})
}
