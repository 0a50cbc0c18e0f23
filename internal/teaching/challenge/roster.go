package challenge

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/dialkv/dialkv/internal/text/format"
)

// RosterRow is a row of the list of a class. It may also be a title or a header.
type RosterRow struct {
	Line  int
	Cells []string
}

// entry is a row of a roster, with the files that belong to it.
type entry struct {
	RosterRow
	parts []part // those with the most words first
	files []*Student
}

// part is a text in a row that a student may have typed.
type part struct {
	column int
	words  []string
	forms  []string // see compactForms
}

// HasRoster reports whether the files were compared with a roster.
func (r *Report) HasRoster() bool { return r.RosterLines[0] > 0 }

// applyRoster gives each file its student of the roster or a RosterProblem, and appends the students without
// a file. It returns Invalid if the roster has only a header.
//
// Rosters have no common layout. A name may therefore come from any columns, and the columns that most
// students have typed name all of them in the report.
func (r *Report) applyRoster(rows []RosterRow) error {
	entries := newEntries(rows)
	columns := assignFiles(r.Students, entries)
	if columns == nil {
		columns = []int{mostDistinctColumn(entries)}
	}
	if entries = entries[countHeadings(entries, columns):]; len(entries) == 0 {
		return invalid("the roster has no students")
	}
	r.RosterLines = [2]int{entries[0].Line, entries[len(entries)-1].Line}
	for _, e := range entries {
		label := printable(cmp.Or(e.text(columns), strings.Join(e.Cells, " ")), maxName)
		if len(e.files) == 0 {
			row := &Row{Status: Missing, Reason: fmt.Sprintf("no file has the student in line %d of the roster", e.Line)}
			e.files = []*Student{{Name: label, Rows: []*Row{row}}}
			r.Students = append(r.Students, e.files[0])
		}
		for _, s := range e.files {
			s.Roster, s.ID = label, fmt.Sprintf("\n%d", e.Line) // no name has a line break
		}
	}
	return nil
}

// newEntries returns the entries of a roster, without comments and rows that have no words. It drops a repeated
// row only if that is a header or has an identifier, because two students can have the same name.
func newEntries(rows []RosterRow) (entries []*entry) {
	seen := map[string]bool{}
	for _, row := range rows {
		e, key := &entry{RosterRow: row}, fmt.Sprintf("%q", row.Cells)
		for column, cell := range row.Cells {
			e.addPart(column, cell)
		}
		if len(row.Cells) == 1 { // a line such as "1001 Ada Lovelace"
			fields := strings.Fields(row.Cells[0])
			for _, field := range fields {
				if isIdentifier(field) {
					e.addPart(0, field)
				}
			}
			e.addPart(0, strings.Join(slices.DeleteFunc(fields, isIdentifier), " "))
		}
		if len(e.parts) == 0 || seen[key] || strings.HasPrefix(row.Cells[0], "# ") {
			continue
		}
		slices.SortStableFunc(e.parts, func(a, b part) int { return len(b.words) - len(a.words) })
		entries, seen[key] = append(entries, e), slices.ContainsFunc(row.Cells, isIdentifier) || e.isHeader(nil)
	}
	return entries
}

func (e *entry) addPart(column int, text string) {
	if words := wordsOf(text); len(words) > 0 {
		e.parts = append(e.parts, part{column, words, compactForms(text)})
	}
}

// groupedNumber matches a number with thousands separators.
var groupedNumber = regexp.MustCompile(`^\d{1,3}([,.' ]\d{3})+$`)

// wordsOf returns the words and numbers in a text. It drops leading zeros and thousands separators, because
// spreadsheets change them.
func wordsOf(text string) (words []string) {
	text = studentID(text)
	fields := strings.FieldsFunc(text, separatesWords)
	if groupedNumber.MatchString(text) {
		fields = []string{strings.Join(fields, "")}
	}
	for _, word := range fields {
		if word = strings.TrimLeft(word, "0"); word != "" {
			words = append(words, word)
		}
	}
	if len(words) == 0 && len(fields) > 0 {
		return []string{"0"}
	}
	return words
}

// isIdentifier reports whether a text looks like a student number, a login or an email address.
func isIdentifier(text string) bool {
	return strings.ContainsFunc(text, func(r rune) bool { return unicode.IsDigit(r) || r == '@' })
}

// assignFiles adds each file that has a name to its entry, or sets its RosterProblem. It returns the columns
// that most of the names come from, or nil if no file has an entry.
func assignFiles(files []*Student, entries []*entry) (usual []int) {
	byWord := map[string][]*entry{}
	for _, e := range entries {
		for _, p := range e.parts {
			for _, word := range p.words {
				if list := byWord[word]; len(list) == 0 || list[len(list)-1] != e {
					byWord[word] = append(list, e)
				}
			}
		}
	}
	uses := map[string]int{}
	for _, s := range files {
		if s.ID == "" {
			continue
		}
		var found []*entry
		words := wordsOf(s.ID)
		match := func(e *entry) []int { return e.match(words) }
		differs := func(e *entry) bool { return match(e) == nil }
		if len(words) > 0 {
			found = slices.DeleteFunc(slices.Clone(byWord[words[0]]), differs)
		}
		if len(found) == 0 { // only now, so that Weiß and Weiss can be two students
			name := compact(s.ID)
			match = func(e *entry) []int { return e.matchCompact(name, nil) }
			found = slices.DeleteFunc(slices.Clone(entries), differs)
		}
		if found = preferExact(found, words); len(found) != 1 {
			s.RosterProblem = rosterProblem(found)
			continue
		}
		found[0].files = append(found[0].files, s)
		columns := match(found[0])
		if uses[fmt.Sprint(columns)]++; uses[fmt.Sprint(columns)] > uses[fmt.Sprint(usual)] {
			usual = columns
		}
	}
	return usual
}

// match returns the columns of the parts that together have exactly the given words, in any order. It returns
// nil if there are none. Only whole parts count, so that Ann Lee is not taken for Mary Ann Lee.
func (e *entry) match(words []string) (columns []int) {
	for _, p := range e.parts {
		if rest, ok := without(words, p.words); ok {
			words, columns = rest, append(columns, p.column)
		}
	}
	if len(words) > 0 {
		return nil
	}
	slices.Sort(columns)
	return slices.Compact(columns)
}

// without removes each element of some from a copy of all, and reports whether all has them.
func without(all, some []string) (rest []string, ok bool) {
	rest = slices.Clone(all)
	for _, word := range some {
		i := slices.Index(rest, word)
		if i < 0 {
			return nil, false
		}
		rest = slices.Delete(rest, i, i+1)
	}
	return rest, true
}

// preferExact returns the entries that have the words in one part and in the same order, or else all entries.
func preferExact(entries []*entry, words []string) []*entry {
	exact := slices.DeleteFunc(slices.Clone(entries), func(e *entry) bool {
		return !slices.ContainsFunc(e.parts, func(p part) bool { return slices.Equal(p.words, words) })
	})
	if len(exact) > 0 {
		return exact
	}
	return entries
}

// rosterProblem returns Student.RosterProblem for a name that matches no entry, or several.
func rosterProblem(found []*entry) string {
	if len(found) == 0 {
		return "is not on the roster"
	}
	return fmt.Sprintf("matches %s of the roster, such as lines %d and %d", format.Count(len(found), "row"), found[0].Line, found[1].Line)
}

// mostDistinctColumn returns the first of the columns that have the most different texts.
func mostDistinctColumn(entries []*entry) (best int) {
	texts := map[int]map[string]bool{best: {}}
	for _, e := range entries[len(entries)/4:] { // a title would favour the first column
		for _, p := range e.parts {
			if texts[p.column] == nil {
				texts[p.column] = map[string]bool{}
			}
			texts[p.column][e.Cells[p.column]] = true
		}
	}
	for column := range texts {
		if cmp.Or(len(texts[column])-len(texts[best]), best-column) > 0 {
			best = column
		}
	}
	return best
}

// text returns the cells in some columns, on one line.
func (e *entry) text(columns []int) string {
	var fields []string
	for _, column := range columns {
		if column < len(e.Cells) {
			fields = append(fields, strings.Fields(e.Cells[column])...)
		}
	}
	return strings.Join(fields, " ")
}
