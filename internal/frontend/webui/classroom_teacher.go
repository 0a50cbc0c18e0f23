package webui

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// The commands of a teacher for the current question.
const (
	ShowVotes = "show"  // ends the round, and shows the tallies of all rounds
	VoteAgain = "again" // begins a second round, and hides the tallies
)

// poll is a question with its votes.
type poll struct {
	lesson, ask string
	choices     []string
	answer      string  // empty until the lesson has shown it
	rounds      [][]int // the number of votes for each choice, in each round
}

// teacherView is the current question as the teacher's page gets it.
type teacherView struct {
	ballot
	Voters int     `json:"voters"`          // in this round
	Again  bool    `json:"again"`           // another round is possible
	Votes  [][]int `json:"votes,omitempty"` // for each choice in each round, once the teacher has shown them
}

// Ask opens a question of a lesson, which replaces the one before. show is called with each change
// of the votes until the next question.
func (c *Classroom) Ask(lesson, ask string, choices []string, show func(topic string, value any)) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.close()
	c.polls = append(c.polls[max(0, len(c.polls)+1-maxPolls):], poll{lesson: lesson, ask: ask, choices: slices.Clone(choices)})
	c.show, c.asking = show, true
	c.beginRound()
}

// poll returns the current question. The caller holds c.mu, and a question has been asked.
func (c *Classroom) poll() *poll { return &c.polls[len(c.polls)-1] }

// beginRound opens a new round of the current question. The caller holds c.mu.
func (c *Classroom) beginRound() {
	p := c.poll()
	p.rounds = append(p.rounds, make([]int, len(p.choices)))
	c.ballot = ballot{ID: c.ballot.ID + 1, Round: len(p.rounds), Ask: p.ask, Choices: p.choices, Open: true}
	c.votes, c.shown = make(map[string]vote), false
	c.showVotes()
}

// Command applies ShowVotes or VoteAgain to a question. It returns Invalid if that is not the current
// question or can have no further round, and Unsupported without a classroom.
func (c *Classroom) Command(ask, command string) error {
	if c == nil {
		return &store.Error{Code: store.Unsupported, Msg: "there is no classroom", Try: "kvctl demo --classroom"}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.ballot.ID == 0 || c.ballot.Ask != ask:
		return &store.Error{Code: store.Invalid, Msg: "this question is not open for voting"}
	case command == ShowVotes:
		c.ballot.Open, c.shown = false, true // students who see the tally must not change it
		c.showVotes()
	case command != VoteAgain:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the classroom has no command %.40q", command), Try: ShowVotes + " or " + VoteAgain}
	case !c.mayVoteAgain():
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("a question has at most %d rounds, and none after its answer", maxRounds)}
	default:
		c.beginRound()
	}
	return nil
}

// mayVoteAgain reports whether another round is possible. The caller holds c.mu.
func (c *Classroom) mayVoteAgain() bool { return c.asking && c.ballot.Round < maxRounds }

// Close ends the vote on a question, if it is the current one.
func (c *Classroom) Close(ask string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ballot.Ask == ask {
		c.close()
	}
}

// close ends the current vote. The caller holds c.mu.
func (c *Classroom) close() {
	if c.asking {
		c.asking, c.ballot.Open = false, false
		c.showVotes()
	}
}

// Solve shows the answer to a question, if it is the current one.
func (c *Classroom) Solve(ask, answer, why string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ballot.ID > 0 && c.ballot.Ask == ask {
		c.asking, c.poll().answer = false, answer
		c.ballot.Open, c.ballot.Answer, c.ballot.Why = false, answer, why
		c.showVotes()
	}
}

// showVotes sends the current question to the teacher's page. The caller holds c.mu.
func (c *Classroom) showVotes() {
	view := teacherView{ballot: c.ballot, Voters: len(c.votes), Again: c.mayVoteAgain()}
	if c.shown {
		view.Votes = c.poll().rounds
	}
	c.show("votes", view)
}

// CSV returns the votes on all questions so far, with a row for each choice in each round that has
// votes. The column correct is empty until the lesson has shown the answer.
func (c *Classroom) CSV() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	rows := [][]string{{"lesson", "question", "round", "choice", "votes", "correct"}}
	for _, p := range c.polls {
		for round, tally := range p.rounds {
			if slices.Max(tally) == 0 {
				continue
			}
			for i, choice := range p.choices {
				rows = append(rows, []string{format.Cell(p.lesson), format.Cell(p.ask), strconv.Itoa(round + 1), format.Cell(choice), strconv.Itoa(tally[i]), p.correct(choice)})
			}
		}
	}
	var out bytes.Buffer
	_ = csv.NewWriter(&out).WriteAll(rows) // writing to a buffer cannot fail
	return out.Bytes()
}

func (p poll) correct(choice string) string {
	switch p.answer {
	case "":
		return ""
	case choice:
		return "yes"
	}
	return "no"
}
