package challenge

import (
	"cmp"
	"context"
	"encoding/json"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/contract"
)

// Status is the grade of one attempt.
type Status string

// The statuses.
const (
	Solved      Status = "solved"
	NotSolved   Status = "not solved"
	NotTried    Status = "not tried"
	Rejected    Status = "rejected"     // the file or the attempt is not valid
	GraderError Status = "grader error" // the replay failed, which says nothing about the student
	Missing     Status = "missing"      // no file belongs to a student of the roster
)

// Report has the grades of a class.
type Report struct {
	Challenges []string   `json:"challenges"`
	Students   []*Student `json:"students"` // one for each file, and then one for each missing student
	// RosterLines are the lines of the roster that have its first and its last student. They are zero without
	// a roster.
	RosterLines [2]int `json:"roster_lines,omitzero"`
}

// Student has the grades of one file. Its texts can be printed on a terminal.
type Student struct {
	File string `json:"file"`
	Name string `json:"student"`
	// ID is equal for all files of one student. It is empty if the file has no name.
	ID string `json:"-"`
	// Roster is the student as the roster names them. If the roster has no single student with Name, Roster is
	// empty and RosterProblem says why.
	Roster        string `json:"roster,omitempty"`
	RosterProblem string `json:"roster_problem,omitempty"`
	// Rows has a row for each challenge, and then one for each attempt that belongs to none. If the file
	// is missing or cannot be read, it has only one row, without a challenge.
	Rows []*Row `json:"results"`
	// Total is the sum of the points in all files of the student. Only the latest file has it. It is also
	// nil if a grader error leaves it open.
	Total *int `json:"total,omitempty"`

	saved time.Time
}

// Row is the grade of a student for a challenge.
type Row struct {
	Challenge string `json:"challenge"`
	Status    Status `json:"result"`
	Reason    string `json:"reason"`
	// ReplacedBy is another file of the student, whose row counts instead of this one.
	ReplacedBy string `json:"replaced_by,omitempty"`
}

// Count returns the number of rows with a status.
func (s *Student) Count(status Status) (n int) {
	for _, row := range s.Rows {
		if row.Status == status {
			n++
		}
	}
	return n
}

// GradeOptions configure Grade.
type GradeOptions struct {
	Homework Homework               // has no name for practice
	Roster   []RosterRow            // may be empty
	Parallel int                    // the number of replays at the same time; at least 1
	Skip     func(path string) bool // reports whether a file is not from a student; may be nil
	Progress func(done, total int)  // is called after each replay, never concurrently; may be nil
}

// replay is a list of actions, with the rows of all students who have handed it in.
type replay struct {
	challenge *Challenge
	actions   []Action
	rows      []*Row
}

// Grade grades the submissions in a directory and in its folders: it performs their actions again on fresh
// clusters. A problem with one file or one replay is a row of the report. Grade returns an error only if
// the directory cannot be read, if the roster has no students, or if ctx ends.
func Grade(ctx context.Context, dir string, opts GradeOptions) (*Report, error) {
	report, replays := &Report{Challenges: Names(opts.Homework.Challenges)}, map[string]*replay{}
	err := readFiles(dir, opts.Skip, func(f file) { report.Students = append(report.Students, plan(f, opts.Homework, replays)) })
	if err == nil && len(opts.Roster) > 0 {
		err = report.applyRoster(opts.Roster)
	}
	if err != nil {
		return nil, err
	}
	var all errgroup.Group
	all.SetLimit(max(1, opts.Parallel))
	var mu sync.Mutex
	done := 0
	for _, r := range replays {
		all.Go(func() error {
			if ctx.Err() != nil {
				return nil
			}
			r.run(ctx)
			mu.Lock()
			defer mu.Unlock()
			if done++; opts.Progress != nil {
				opts.Progress(done, len(replays))
			}
			return nil
		})
	}
	_ = all.Wait() // no function returns an error
	if ctx.Err() != nil {
		return nil, contract.Expired(ctx, "the replays")
	}
	report.addTotals()
	return report, nil
}

// plan returns the rows of a file. It adds those that need a replay to replays, in which equal attempts
// share an entry.
func plan(f file, h Homework, replays map[string]*replay) *Student {
	s := &Student{File: printable(f.name, maxText), Name: printable(f.Student, maxName), ID: studentID(f.Student), saved: f.savedAt()}
	reject := func(challenge string, err error) Row {
		return Row{Challenge: printable(challenge, maxName), Status: Rejected, Reason: printable(message(err), maxText)}
	}
	if err := cmp.Or(f.err, f.checkHomework(h.Name)); err != nil {
		s.Rows = []*Row{new(reject("", err))}
		return s
	}
	rows, attempts := map[string]*Row{}, map[string]int{}
	for _, c := range h.Challenges {
		rows[c.Name] = &Row{Challenge: c.Name, Status: NotTried}
		s.Rows = append(s.Rows, rows[c.Name])
	}
	for _, a := range f.Attempts {
		attempts[a.Challenge]++
	}
	for _, a := range f.Attempts {
		c, err := Find(h.Challenges, a.Challenge)
		if err != nil {
			s.Rows = append(s.Rows, new(reject(a.Challenge, err)))
			continue
		}
		c, code := h.variantFor(c, f.Student)
		switch {
		case attempts[c.Name] > 1:
			err = invalid("the file has %d attempts at this challenge; only one is allowed", attempts[c.Name])
		case a.Variant != code && h.isOfOtherVersion(a.Variant, c, f.Student):
			err = invalid("the attempt was saved for another version of the homework than %d", h.Version)
		case a.Variant != code:
			err = invalid("the attempt is not for this student's variant; it may be a copy")
		default:
			err = c.checkActions(a.Actions)
		}
		if err != nil {
			*rows[c.Name] = reject(c.Name, err)
		} else if len(a.Actions) > 0 {
			key, _ := json.Marshal([]any{c, a.Actions}) // they have only plain data
			if replays[string(key)] == nil {
				replays[string(key)] = &replay{challenge: c, actions: a.Actions}
			}
			r := replays[string(key)]
			r.rows = append(r.rows, rows[c.Name])
		}
	}
	return s
}

// run performs the actions and fills in the rows.
func (r *replay) run(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	a := attempt{challenge: r.challenge}
	defer a.close(ctx)
	status, reason := NotSolved, ""
	if err := a.replay(ctx, r.actions); err != nil {
		status, reason = GraderError, message(err)
	} else if reason = a.result.Sentence; a.result.Solved {
		status = Solved
	}
	for _, row := range r.rows {
		row.Status, row.Reason = status, printable(reason, maxText)
	}
}
