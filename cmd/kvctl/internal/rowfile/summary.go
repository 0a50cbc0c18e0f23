package rowfile

import (
	"fmt"
	"slices"
)

// Summary describes what a pass over a file has found besides its rows.
type Summary struct {
	// Skipped counts the lines of a table or of JSON lines that belong to no row and no header.
	Skipped int

	warnings []string // about the whole file
	notes    []note
	values   base64Census
}

// note is a warning that applies to some rows.
type note struct {
	text  string
	rows  int
	first Position
}

// warn adds a warning about the whole file, unless the summary has it already.
func (s *Summary) warn(text string) {
	if !slices.Contains(s.warnings, text) {
		s.warnings = append(s.warnings, text)
	}
}

// note counts a row to which a warning applies. text must be a constant.
func (s *Summary) note(text string, at Position) {
	for i := range s.notes {
		if s.notes[i].text == text {
			s.notes[i].rows++
			return
		}
	}
	s.notes = append(s.notes, note{text: text, rows: 1, first: at})
}

// Warnings returns a sentence for each way in which the rows may differ from what the user expects.
func (s *Summary) Warnings() []string {
	warnings := slices.Clone(s.warnings)
	for _, n := range s.notes {
		warnings = append(warnings, fmt.Sprintf("%s; rows with it: %d, the first in %s", n.text, n.rows, n.first.Where()))
	}
	if s.values.looksEncoded() {
		warnings = append(warnings, warnBase64)
	}
	return warnings
}
