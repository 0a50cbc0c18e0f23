package rowfile

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// The header is looked for in the first sampleRecords records, as far as they begin within
// sampleBytes.
const (
	sampleRecords = 32
	sampleBytes   = 1 << 20
)

// delimiters lists those that are detected. Text seldom contains a tab, so that one comes first.
const delimiters = "\t,;|"

// sepLine matches the line by which Excel is told the delimiter.
var sepLine = regexp.MustCompile(`^"?(?i:sep)=([\t -~])"?[\t,;]*[\r\n]`)

// findTable returns the layout of a table. text returns the text from its beginning, and head is
// its first bytes.
//
// It tries each delimiter. The right one yields a header with the wanted names. If the columns
// have only numbers, it is the only one with which all of the first rows fit.
func findTable(text func() (*bufio.Reader, error), head []byte, o Options) (*table, error) {
	w, err := wantedColumns(o)
	if err != nil {
		return nil, err
	}
	sep := sepLine.FindSubmatch(head)
	candidates, err := candidateDelimiters(o.Delimiter, sep)
	if err != nil {
		return nil, err
	}
	var found, fitting []*table
	var widest record
	for _, delimiter := range []byte(candidates) {
		t := newTable(o, delimiter, sep != nil)
		sample, err := t.sample(text)
		if err != nil {
			return nil, err
		}
		for _, r := range sample {
			if r.filled() > widest.filled() {
				widest = r
			}
		}
		data, ok, err := w.locate(t, sample)
		if err != nil {
			return nil, err
		}
		if ok {
			found = append(found, t)
		}
		if ok && !slices.ContainsFunc(data, func(r record) bool { return t.check(r) != nil }) {
			fitting = append(fitting, t)
		}
	}
	if len(fitting) > 0 {
		found = fitting
	}
	switch {
	case len(found) == 0:
		return nil, w.notFound(widest)
	case len(found) > 1 && found[0].delimiter != '\t':
		return nil, invalid("--delimiter with one of them", "the delimiter could be %q or %q", found[0].delimiter, found[1].delimiter)
	}
	sample, err := found[0].sample(text)
	if err != nil {
		return nil, err
	}
	return found[0], found[0].checkTitles(sample, w.named)
}

// newTable returns a table whose header and columns are not known yet.
func newTable(o Options, delimiter byte, hasSepLine bool) *table {
	t := &table{kind: o.Kind, delimiter: delimiter, quoting: o.Quoting}
	if o.SkipLines != nil {
		t.skipLines, t.dataAbove = *o.SkipLines, true
	}
	if hasSepLine {
		t.skipLines = max(t.skipLines, 1)
	}
	return t
}

// candidateDelimiters returns the delimiter of the flag or of the match of sepLine, or else all.
func candidateDelimiters(flag string, sep [][]byte) (string, error) {
	switch {
	case flag == "tab" || flag == `\t`:
		return "\t", nil
	case len(flag) == 1 && flag[0] < utf8.RuneSelf && !strings.ContainsAny(flag, "\"\r\n\x00"):
		return flag, nil
	case flag != "":
		return "", invalid("--delimiter ';' or --delimiter tab", "the delimiter %.20q is not one ASCII character other than a quote", flag)
	case sep != nil:
		return string(sep[1]), nil
	}
	return delimiters, nil
}

// sample returns the first records that can be read with the delimiter of t.
func (t *table) sample(text func() (*bufio.Reader, error)) (sample []record, err error) {
	in, err := text()
	if err != nil {
		return nil, err
	}
	s := t.scanner(in)
	for n, size := 0, 0; n < sampleRecords && size < sampleBytes; n, size = n+1, size+len(s.text) {
		r, err := s.next()
		switch {
		case err == io.EOF:
			return sample, nil
		case err == nil:
			sample = append(sample, r)
			s.text, s.cells, size = nil, nil, size+len(s.text) // r keeps them
		case !isBadRow(err):
			return nil, err
		}
	}
	return sample, nil
}

// wanted describes the columns that the options ask for.
type wanted struct {
	roles     []string // key, field for a map, and value
	selectors []string // a name or a number for each role
	header    bool
	named     bool // a selector is a name, by which the header is recognized
	onlyThese bool // the user has selected no columns, so none may be left out
}

func wantedColumns(o Options) (wanted, error) {
	w := wanted{roles: []string{"key", "value"}, selectors: []string{o.Key, o.Value}, header: o.Header != NoHeader}
	if o.Kind == Fields {
		w.roles, w.selectors = []string{"key", "field", "value"}, []string{o.Key, o.Field, o.Value}
	} else if o.Field != "" {
		return w, invalid("the same without --field", "--field is for keyspaces of maps")
	}
	w.onlyThese = o.Header != HeaderIfNamed && o.Key+o.Field+o.Value == ""
	for i, role := range w.roles {
		if w.onlyThese {
			w.selectors[i] = strconv.Itoa(i + 1)
		}
		w.selectors[i] = cmp.Or(strings.TrimSpace(w.selectors[i]), role)
		number, err := strconv.Atoi(w.selectors[i])
		switch {
		case err != nil && !w.header:
			return w, invalid("--"+role+" 1, for the first column", "without a header, --%s needs the number of a column", role)
		case err == nil && number < 1:
			return w, invalid("--"+role+" 1, for the first column", "there is no column %d", number)
		}
		w.named = w.named || err != nil
	}
	if !w.named && o.Header == HeaderIfNamed {
		return w, invalid("--header if the first row has the names of the columns, or --no-header if it is data",
			"the columns are given by number, so it is not known whether the file has a header")
	}
	return w, nil
}

// locate sets the header and the columns of t, and returns the records below the header. It
// returns false if the sample does not have the columns.
func (w wanted) locate(t *table, sample []record) (data []record, ok bool, err error) {
	headerIsFirst := w.header && !w.named && t.dataAbove
	for i, r := range sample {
		if headerIsFirst && i > 0 {
			break
		}
		if w.header && !headerIsFirst && r.isTitle() {
			continue
		}
		if t.columns, err = w.columnsOf(r); err != nil {
			return nil, false, err
		}
		if t.columns == nil {
			continue
		}
		if t.width = len(r.cells); w.onlyThese {
			t.width = len(w.roles)
		}
		if r.width() > t.width {
			return nil, false, nil
		}
		if !w.header {
			return sample, true, nil
		}
		t.headerLine = r.line
		if r.quoted && r.lines == 1 && t.quoting == QuotesIfClear {
			t.quoting = HasQuotes
		}
		t.padded = !slices.ContainsFunc(r.cells[1:max(r.width(), 1)], func(cell []byte) bool { return !bytes.HasPrefix(cell, []byte(" ")) })
		return sample[i+1:], true, nil
	}
	return nil, false, nil
}

// isTitle reports whether a record has too few names to be a header. The first of two columns may
// have no name, as the index in a file of pandas or R.
func (r record) isTitle() bool {
	return r.filled() < 2 && (len(r.cells) != 2 || !isBlank(r.cells[0]))
}

// columnsOf returns the wanted columns, or nil if the record lacks one.
func (w wanted) columnsOf(r record) (columns []Column, err error) {
	for i, selector := range w.selectors {
		number, _ := strconv.Atoi(selector)
		matches := 0
		for at, cell := range r.cells {
			if w.header && !w.onlyThese && strings.EqualFold(columnName(cell), selector) {
				number, matches = at+1, matches+1
			}
		}
		if number == 0 || number > len(r.cells) {
			return nil, nil
		}
		if matches > 1 {
			err = invalid("--"+w.roles[i]+" with the number of the column", "line %d has %d columns named %q", r.line, matches, selector)
		}
		c := Column{Role: w.roles[i], Number: number}
		if w.header {
			c.Name = columnName(r.cells[number-1])
		}
		columns = append(columns, c)
	}
	return columns, err
}

// notFound returns the error for a table without the wanted columns. It shows the record that most
// likely is the header.
func (w wanted) notFound(widest record) error {
	if widest.filled() < 2 {
		return invalid("--delimiter, or a file with a key and a value in each row", "the file has neither JSON objects nor rows with several cells")
	}
	const most = 12
	var cells []string
	for _, cell := range widest.cells[:min(widest.width(), most)] {
		cells = append(cells, fmt.Sprintf("%.30q", cell))
	}
	if widest.width() > most {
		cells = append(cells, "…")
	}
	has, flags := fmt.Sprintf("line %d has %s", widest.line, strings.Join(cells, ", ")), "--"+strings.Join(w.roles, " COLUMN --")+" COLUMN"
	switch {
	case w.onlyThese:
		return invalid(flags, "the table does not have just the columns %s: %s", strings.Join(w.roles, ", "), has)
	case !w.header:
		return invalid(flags, "the table does not have the columns %s: %s", strings.Join(w.selectors, ", "), has)
	}
	return invalid(flags+" with names from the header; or --no-header if the first row is data",
		"no header has the columns %s: %s", strings.Join(w.selectors, ", "), has)
}
