package rowfile

import (
	"bufio"
	"bytes"
	"slices"
	"strings"
	"unicode/utf8"
)

// table reads the rows of a CSV or TSV file whose layout is known.
type table struct {
	kind       Kind
	delimiter  byte
	quoting    Quoting
	skipLines  int  // lines at the top that are not read
	dataAbove  bool // other rows above the header are data, and not titles
	padded     bool // the header has a space after each delimiter, and so have the rows
	headerLine int  // 0 if there is no header
	width      int  // cells beyond it must be blank
	columns    []Column
	warning    string // about the titles, or empty
}

// scanner returns a scanner for the text of the file, from its beginning.
func (t *table) scanner(text *bufio.Reader) *scanner {
	s := &scanner{in: text, delimiter: t.delimiter, padded: t.padded, noQuotes: t.quoting == NoQuotes}
	s.skipLines(t.skipLines)
	return s
}

// next returns the next row, a *BadRow, or io.EOF. It adds warnings about the row to the summary.
func (t *table) next(s *scanner, summary *Summary) (Row, error) {
	r, err := t.nextRecord(s)
	if err != nil {
		return Row{}, err
	}
	if err := t.checkQuotes(r, summary); err != nil {
		return Row{}, err
	}
	row, err := t.row(r)
	if row.Key != strings.TrimSpace(row.Key) {
		summary.note("white space around a key is part of the key", row.Position)
	}
	return row, err
}

// nextRecord returns the next record that is neither a title nor the header, a *BadRow, or io.EOF.
func (t *table) nextRecord(s *scanner) (record, error) {
	for {
		r, err := s.next()
		switch {
		case err != nil && !isBadRow(err):
			return r, err
		case r.line < t.headerLine && !t.dataAbove:
			s.skipped += r.lines
		case r.line == t.headerLine:
		case err != nil || !r.marked || !t.namesAColumn(r):
			return r, err
		case t.repeatsHeader(r):
			s.skipped += r.lines
		default:
			return r, badLine(r.line, invalid("a separate import for each file", "a file with other columns was appended here"))
		}
	}
}

// namesAColumn reports whether a cell of the record has the name of a column that is used.
func (t *table) namesAColumn(r record) bool {
	return slices.ContainsFunc(t.columns, func(c Column) bool {
		return c.Name != "" && slices.ContainsFunc(r.cells, c.isNamed)
	})
}

// repeatsHeader reports whether the record has the names of all columns that are used, in their places.
func (t *table) repeatsHeader(r record) bool {
	differs := func(c Column) bool { return c.Number > len(r.cells) || !c.isNamed(r.cells[c.Number-1]) }
	return t.headerLine > 0 && !slices.ContainsFunc(t.columns, differs)
}

func (c Column) isNamed(cell []byte) bool { return strings.EqualFold(columnName(cell), c.Name) }

// row returns the row of a record, or a *BadRow.
func (t *table) row(r record) (Row, error) {
	if err := t.check(r); err != nil {
		return Row{}, err
	}
	cell := func(i int) []byte { return r.cells[t.columns[i].Number-1] }
	var v Value
	switch t.kind {
	case Members:
		v.Name = string(cell(1))
	case Fields:
		v.Name, v.Data = string(cell(1)), bytes.Clone(cell(2))
	default:
		v.Data = bytes.Clone(cell(1))
	}
	return Row{Position: Position{Line: r.line}, Key: string(cell(0)), Kind: t.kind, Values: []Value{v}, Partial: t.kind != Single}, nil
}

// check returns a *BadRow if a record does not fit the table.
func (t *table) check(r record) error {
	if r.width() > t.width {
		return badLine(r.line, invalid("quotes around cells that contain the delimiter, or --delimiter",
			"the row has %d cells, the table has %d columns", r.width(), t.width))
	}
	for _, c := range t.columns {
		switch {
		case c.Number > len(r.cells):
			return badLine(r.line, invalid("the file without notes between and below the rows, and with a cell for each column",
				"the row ends before column %d, which has the %s", c.Number, c.Role))
		case !utf8.Valid(r.cells[c.Number-1]):
			return badLine(r.line, invalid(tryEncoding, "the %s is not valid UTF-8", c.Role))
		}
	}
	if !r.marked && t.repeatsHeader(r) {
		return badLine(r.line, invalid("the file with one header", "the row repeats the header"))
	}
	return nil
}

// columnName returns the name in a cell of a header.
func columnName(cell []byte) string {
	return string(bytes.Trim(cell, " \u00a0\""+byteOrderMark))
}
