package challenge

import (
	"cmp"
	"encoding/csv"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/internal/text/format"
)

// addTotals sets Student.Total and Row.ReplacedBy. A file without a name is a student of its own.
func (r *Report) addTotals() {
	byStudent := map[string][]*Student{}
	for _, s := range r.Students {
		if s.ID = foldCase(s.ID); s.ID != "" {
			byStudent[s.ID] = append(byStudent[s.ID], s)
		} else {
			addTotal([]*Student{s}, r.Challenges)
		}
	}
	for _, files := range byStudent {
		addTotal(files, r.Challenges)
	}
}

// addTotal counts the latest attempt at each challenge in the files of one student. If the best attempt
// counted, a student could hand in a file for each level.
func addTotal(files []*Student, challenges []string) {
	slices.SortStableFunc(files, func(a, b *Student) int { return b.saved.Compare(a.saved) })
	total, known := 0, true
	for _, challenge := range challenges {
		switch countOnce(files, challenge) {
		case Solved:
			total++
		case GraderError:
			known = false
		default:
		}
	}
	if known {
		files[0].Total = &total
	}
}

// countOnce returns the status of a challenge in the first file that has tried it, and marks the rows of
// the other files as replaced.
func countOnce(files []*Student, challenge string) Status {
	var rows []*Row
	var names []string
	for _, f := range files {
		if i := slices.IndexFunc(f.Rows, func(row *Row) bool { return row.Challenge == challenge }); i >= 0 {
			rows, names = append(rows, f.Rows[i]), append(names, f.File)
		}
	}
	if len(rows) == 0 {
		return NotTried
	}
	counted := max(0, slices.IndexFunc(rows, func(row *Row) bool { return row.Status != NotTried }))
	for i, row := range rows {
		if i != counted {
			row.ReplacedBy = names[counted]
		}
	}
	return rows[counted].Status
}

// WriteCSV writes a line for each row. It begins with a byte-order mark, without which Excel does not read
// UTF-8. The points of a grader error are empty, and not 0. A total stands in the first line of its file,
// in a column of its own, so that the sum of either column is right. With a roster, a further column names the
// student as the roster does. The last column repeats the student after an apostrophe, so that a spreadsheet does
// not take 0012345 for a number or 2023/04 for a date.
func (r *Report) WriteCSV(out io.Writer) error {
	if _, err := io.WriteString(out, "\uFEFF"); err != nil {
		return err
	}
	pointsOf := map[Status]string{Solved: "1", NotSolved: "0", NotTried: "0", Rejected: "0", Missing: "0"}
	lines := [][]string{{"file", "student", "challenge", "result", "points", "reason", "total", "roster", "student_text"}}
	for _, s := range r.Students {
		for i, row := range s.Rows {
			points, reason, total := pointsOf[row.Status], row.Reason, ""
			if row.ReplacedBy != "" {
				points, reason = "0", strings.TrimSpace(row.ReplacedBy+" counts instead. "+reason)
			}
			if s.RosterProblem != "" {
				reason = strings.TrimSpace("The student " + s.RosterProblem + ". " + reason)
			}
			if i == 0 && s.Total != nil {
				total = strconv.Itoa(*s.Total)
			}
			lines = append(lines, []string{
				format.Cell(s.File), format.Cell(s.Name), format.Cell(row.Challenge),
				string(row.Status), points, format.Cell(reason), total, format.Cell(s.Roster), textCell(cmp.Or(s.Roster, s.Name)),
			})
		}
	}
	if !r.HasRoster() {
		for i, line := range lines {
			lines[i] = slices.Delete(line, len(line)-2, len(line)-1)
		}
	}
	return csv.NewWriter(out).WriteAll(lines)
}

// textCell returns a cell that a spreadsheet keeps as text.
func textCell(text string) string {
	if text == "" {
		return ""
	}
	return format.Cell("'" + text)
}
