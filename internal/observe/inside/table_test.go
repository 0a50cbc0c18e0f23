package inside

import "testing"

func TestTableAlignsLogsByIndex(t *testing.T) {
	old := Entry{Index: 7, Term: 2, Committed: true, Op: "put", Key: "other", Value: "a\tb\x1b[2J"}
	got, _ := Table("k", []Replica{
		{Node: "n1", Mode: "cp", Role: "candidate", Term: 2, Log: []Entry{old, {Index: 8, Term: 2, Op: "cas", Key: "k", Value: "a value that is long"}}},
		{Node: "n2", Mode: "cp", Role: "leader", Term: 3, Log: []Entry{
			{Index: 8, Term: 3, Committed: true, Op: "no-op"}, {Index: 9, Term: 3, Committed: true, Op: "delete", Key: "x", More: 2},
		}},
		{Node: "n3", Problem: "does not answer"},
	})
	const want = `    entry      7              8              9
n1  candidate  t2 put         [t2 cas]       -
    term 2     other=a?b?[2J  a value that…
n2  leader     -              t3 no-op       t3 delete +2
    term 3                                   x
n3 does not answer
`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestTableGivesAllVectorsTheSameActors(t *testing.T) {
	got, _ := Table("k", []Replica{
		{Node: "n1", Mode: "ap", Actor: "n1 (2)", Vector: map[string]uint64{"n1": 2}, Siblings: []Sibling{{"n1:2", "jam"}}, MoreSiblings: 3},
		{Node: "n2", Mode: "ap", Actor: "n2"},
	})
	const want = `    version vector             values with their dots
n1  {n1: 2, n1 (2): 0, n2: 0}  “jam” n1:2, 3 more
n2  {n1: 0, n1 (2): 0, n2: 0}  no value
`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestExpandReplacesAKnownClosure(t *testing.T) {
	var a Actors
	a.LearnClosure("2/0", 7, "closed:3,aa:1,bb:2")
	a.LearnClosure("2/0", 8, "")
	for vector, want := range map[string]string{
		"closed:7,cc:1": "cc:1,closed:3,aa:1,bb:2",
		"closed:7,bb:5": "bb:5,closed:3,aa:1",
		"closed:8,cc:1": "cc:1",
		"closed:9,cc:1": "closed:9,cc:1",
		"":              "",
	} {
		if got := a.Expand("2/0", vector); got != want {
			t.Errorf("%q becomes %q, want %q", vector, got, want)
		}
	}
	if got := a.Expand("3/0", "closed:7"); got != "closed:7" {
		t.Errorf("the closure of another group becomes %q", got)
	}
}
