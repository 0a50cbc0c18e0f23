package lessons_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/observe/inside"
	"github.com/dialkv/dialkv/internal/teaching/lessons"
)

// insideKeys has what the replicas hold at the end of each scene. For a log, that is the bids of Ada and Bob, in
// brackets if they are not committed. Terms and indexes are left out, because elections decide them.
var insideKeys = map[string][]string{
	"raft-log": {
		"n1; n2; n3",
		"n1 [Ada 70]; n2; n3",
		"n1 [Ada 70]; n2 Bob 65; n3 Bob 65",
		"n1 Bob 65; n2 Bob 65; n3 Bob 65",
		"n1 [Ada 75]; n2 Bob 65; n3 Bob 65",
		"n1 Ada 75; n2 Ada 75; n3 Bob 65",
		"n1 Ada 75; n2 Ada 75; n3 Ada 75",
	},
	"version-vectors": {
		"n1 1,0 tea; n2 1,0 tea; n3 1,0 tea",
		"n1 1,1 milk; n2 1,1 milk; n3 1,1 milk",
		"n1 2,1 jam; n2 1,2 rice; n3 1,2 rice",
		"n1 2,1 jam; n2 1,2 rice; n3 1,2 rice",
		"n1 2,1 jam; n2 1,2 rice; n3 1,2 rice",
		"n1 2,2 jam rice; n2 2,2 jam rice; n3 2,2 jam rice",
		"n1 3,2 jam+rice; n2 3,2 jam+rice; n3 3,2 jam+rice",
	},
}

// Each run has another seed, and the teacher talks for another time before each scene.
func TestLessonsShowTheSameInsideInEveryRun(t *testing.T) {
	linktest.Bulk(t)
	for name, want := range insideKeys {
		for run := range linktest.Repeats(uint64(5)) {
			t.Run(fmt.Sprint(name, "/", run), func(t *testing.T) {
				talk := []time.Duration{0, 300 * time.Millisecond, 2 * time.Second, 5 * time.Second, 45 * time.Second}[run]
				r := teach(t, name, run+1, talk)
				if name == "raft-log" {
					checkElections(t, r)
				} else {
					checkVectorsOfClients(t, r)
				}
				if got := insidesOf(r); !slices.Equal(got, want) {
					t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
				}
			})
		}
	}
}

// checkElections checks that Ada's second bid leaves n1 only after n1 has won a later term, and is committed only
// with an entry of that term (Raft, section 5.4.2). A node that is cut off asks for pre-votes, and a winner for votes.
func checkElections(t *testing.T, r *lessons.Recording) {
	t.Helper()
	var led uint64 // the latest term of n1 as the leader
	var cutOff inside.Replica
	for _, s := range r.Run.Inside {
		if s.Node == "n1" && s.Role == "leader" {
			led = s.Term
		}
		if s.Node == "n1" && s.T <= r.Scenes[4].End {
			cutOff = s.Replica
		}
		for _, e := range s.Log {
			if e.Value == "Ada 75" && (s.Node != "n1" && led <= e.Term || s.Node == "n1" && (s.Commit == e.Index || s.PreVote && s.Term > e.Term)) {
				t.Errorf("after n1 has led term %d: %+v", led, s)
			}
		}
	}
	if !cutOff.PreVote {
		t.Errorf("n1 is cut off, and is no pre-candidate: %+v", cutOff)
	}
}

func checkVectorsOfClients(t *testing.T, r *lessons.Recording) {
	t.Helper()
	var seen []string
	for _, op := range r.Run.Ops {
		if op.Client == "Ada" {
			seen = append(seen, fmt.Sprintf("%s %d,%d", op.Do, op.Seen["n1"], op.Seen["n2"]))
		}
	}
	if got, want := strings.Join(seen, "; "), "put 1,0; get 1,1; put 2,0; get 2,1; get 0,0; get 2,2; put 3,0"; got != want {
		t.Errorf("Ada has seen %s, want %s", got, want)
	}
}

// insidesOf describes the scenes of a recording as insideKeys does.
func insidesOf(r *lessons.Recording) (lines []string) {
	for _, scene := range r.Scenes {
		nodes := slices.Clone(r.Run.Nodes)
		for _, s := range r.Run.Inside {
			if s.T <= scene.End {
				nodes[slices.Index(r.Run.Nodes, s.Node)] = strings.Join(wordsOf(s.Replica), " ")
			}
		}
		lines = append(lines, strings.Join(nodes, "; "))
	}
	return lines
}

func wordsOf(r inside.Replica) []string {
	words := []string{r.Node}
	if r.Mode == "ap" {
		words = append(words, fmt.Sprintf("%d,%d", r.Vector["n1"], r.Vector["n2"]))
	}
	for _, s := range r.Siblings {
		words = append(words, s.Value)
	}
	for _, e := range r.Log {
		if e.Value == "Ada 75" { // the number of no-ops decides whether Bob's bid is still among the last entries
			words = words[:1]
		}
		switch {
		case e.Op != "cas":
		case e.Committed:
			words = append(words, e.Value)
		default:
			words = append(words, "["+e.Value+"]")
		}
	}
	return words
}
