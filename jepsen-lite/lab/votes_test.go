package lab_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

// A node that restarts must not vote again in the same term (Raft, figure 2), so its vote is still counted.
func TestVotesAreReadFromTheNodes(t *testing.T) {
	runMethod(t, `
  - transfer-leader: {keyspace: orders, to: n1}
  - converged: orders
  - kill: n3
  - transfer-leader: {keyspace: orders, to: n2}
  - name: counted
    votes: {key: orders/1, at-least: 3, within: 1s}
    tolerance: {leader: n2, votes: {n2: [n1, n2]}, majority: 2, unreachable: [n3]}
  - start: n3
  - restart: n1
  - converged: orders
  - votes: orders/1
    tolerance: {leader: n2, votes: {n2: [n1, n2]}, unreachable: null}
  - inside: orders/1
    tolerance: {n1: {voted_for: n2}, n3: {voted_for: null}}
`, func(t *testing.T, j *lab.Journal) {
		allHeld(t, j)
		want := regexp.MustCompile(`^Term \d+: n2 has 2 votes \(n1, n2\)\. n2 has won\. n3 is unreachable\.$`)
		if got := j.Run[4].Describe(); !want.MatchString(got) {
			t.Errorf("the votes are described as %q", got)
		}
	})
}

func TestOnlyCPKeyspacesHaveVotes(t *testing.T) {
	runMethod(t, "  - votes: notes/1", func(t *testing.T, j *lab.Journal) {
		if r := j.Run[0]; r.Held() || !strings.Contains(r.Exception, "only cp keyspaces have elections") {
			t.Errorf("%+v", r)
		}
	})
}
