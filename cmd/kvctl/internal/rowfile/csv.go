package rowfile

import (
	"bufio"
	"bytes"
	"io"
	"slices"
)

// maxRecord limits the bytes of a record in memory. A quote that is never closed would otherwise
// make one record of the whole file.
const maxRecord = 16 << 20

// cellOverhead is what a cell costs in memory besides its text.
const cellOverhead = 32

// record is a row of a table before its columns have a meaning.
type record struct {
	line   int  // at which it begins
	lines  int  // more than one if a quoted cell has line breaks
	quoted bool // a cell was in quotes
	marked bool // a byte-order mark precedes it, so another file was appended here
	cells  [][]byte
}

// filled returns the number of cells that are not blank.
func (r record) filled() (n int) {
	for _, cell := range r.cells {
		if !isBlank(cell) {
			n++
		}
	}
	return n
}

// width returns the number of cells without the blank ones at the end.
func (r record) width() int {
	n := len(r.cells)
	for n > 0 && isBlank(r.cells[n-1]) {
		n--
	}
	return n
}

func isBlank(cell []byte) bool { return len(bytes.TrimSpace(cell)) == 0 }

// scanner splits text into records, as RFC 4180 describes and spreadsheets do. A line ends with
// LF, CRLF or CR, and a line break within quotes becomes LF. A quote is special only at the
// beginning of a cell.
//
// Package encoding/csv does not end lines at CR, has no limit on a record, and accepts a quote
// within a cell, as in JSON, only together with quotes that are never closed.
type scanner struct {
	in        *bufio.Reader
	delimiter byte
	padded    bool // spaces around a cell are not part of it
	noQuotes  bool // quotes are ordinary characters

	skipped int    // lines that were blank or titles
	lines   int    // that were read completely
	text    []byte // of the cells of the current record
	ends    []int  // of each cell in text
	cells   [][]byte
	err     error // why nothing more is read: io.EOF, errTooLong or an error of in
}

var errTooLong = invalid("a closing quote, --no-quotes, or a smaller value", "the row has more than %d MiB, or a quote in it is never closed", maxRecord>>20)

// next returns the next record that is not blank, a *BadRow, or io.EOF. The cells are valid until
// the next call.
func (s *scanner) next() (record, error) {
	for s.fill() {
		r := record{line: s.lines + 1}
		for skipMark(s.in) {
			r.marked = true
		}
		malformed := s.readRecord(&r)
		r.lines = 1 + bytes.Count(s.text, []byte("\n"))
		switch {
		case s.err == errTooLong:
			s.err = io.EOF // the next record cannot be found
			return r, badLine(r.line, errTooLong)
		case s.err != nil && s.err != io.EOF:
			return r, s.err
		case malformed != "":
			return r, badLine(r.line, invalid(`quotes around the whole cell, and "" for each quote within it; or --no-quotes if quotes are a part of the text`, "%s", malformed))
		}
		s.cells = s.cells[:0]
		start := 0
		for _, end := range s.ends {
			s.cells, start = append(s.cells, s.text[start:end]), end
		}
		if r.cells = s.cells; r.width() > 0 {
			return r, nil
		}
		s.skipped += r.lines
	}
	return record{}, s.err
}

// skipLines skips n lines, whatever quotes they have.
func (s *scanner) skipLines(n int) {
	for s.lines < n && s.fill() {
		s.text = s.text[:0]
		s.readUntil(0)
	}
	s.skipped = s.lines
}

// readRecord reads the cells up to the end of a line, and sets r.quoted. It returns what is wrong with
// their quotes, or "".
func (s *scanner) readRecord(r *record) (malformed string) {
	s.text, s.ends = s.text[:0], s.ends[:0]
	for {
		for s.padded && s.skip(' ') {
		}
		quoted := !s.noQuotes && s.skip('"')
		r.quoted = r.quoted || quoted
		if quoted && !s.readQuoted() {
			return "a quote is never closed"
		}
		start := len(s.text)
		end := s.readUntil(s.delimiter)
		if quoted || s.padded {
			s.text = s.text[:start+len(bytes.TrimRight(s.text[start:], " "))]
		}
		if quoted && len(s.text) > start {
			malformed = "a quoted cell has text after its closing quote"
		}
		if s.ends = append(s.ends, len(s.text)); end != s.delimiter {
			return malformed
		}
	}
}

// readQuoted reads the rest of a quoted cell, and reports whether it has found the closing quote.
func (s *scanner) readQuoted() bool {
	for {
		switch end := s.readUntil('"'); {
		case end == 0:
			return false
		case end == '"' && !s.skip('"'):
			return true
		default:
			s.text = append(s.text, end)
		}
	}
}

// readUntil adds the bytes before the next stop or line break to the text. It consumes that one
// too, and returns stop or '\n'. It returns 0 if s.err is set before.
func (s *scanner) readUntil(stop byte) byte {
	for s.fill() {
		if len(s.text)+cellOverhead*len(s.ends) > maxRecord {
			s.err = errTooLong
			break
		}
		buffered, _ := s.in.Peek(s.in.Buffered())
		n := slices.IndexFunc(buffered, func(b byte) bool { return b == stop || b == '\n' || b == '\r' })
		if n < 0 {
			s.text = append(s.text, buffered...)
			_, _ = s.in.Discard(len(buffered)) // the bytes are in the buffer
			continue
		}
		s.text = append(s.text, buffered[:n]...)
		end := buffered[n]
		_, _ = s.in.Discard(n + 1)
		if end == stop {
			return stop
		}
		if s.lines++; end == '\r' {
			s.skip('\n')
		}
		return '\n'
	}
	return 0
}

// skip consumes the next byte if it is b, and reports whether it did.
func (s *scanner) skip(b byte) bool {
	if !s.fill() {
		return false
	}
	if next, _ := s.in.Peek(1); next[0] != b {
		return false
	}
	_, _ = s.in.Discard(1) // the byte is in the buffer
	return true
}

// fill reports whether the buffer has a byte. Otherwise s.err says why not.
func (s *scanner) fill() bool {
	if s.err == nil {
		_, s.err = s.in.Peek(1)
	}
	return s.err == nil
}
