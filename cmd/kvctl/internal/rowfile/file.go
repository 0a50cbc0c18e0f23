package rowfile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"iter"
	"regexp"

	"golang.org/x/text/encoding"
)

// Header says whether a table has a row with the names of its columns.
type Header uint8

const (
	HeaderIfNamed Header = iota // it has one, which the names of the columns identify
	HasHeader
	NoHeader
)

// Options say how to read a file. All but Encoding and Kind are for tables only.
type Options struct {
	Encoding  string // a name of the WHATWG Encoding Standard; detected if empty
	Delimiter string // one character, or "tab"; detected if empty
	Header    Header
	// Key, Value and Field select columns, by name or by number from 1. An empty one selects the column
	// named key, value or field. If all are empty and Header is set, the table must have only the
	// columns key, field (for Fields) and value, in this order.
	Key, Value, Field string
	// Kind is the kind of the rows of a table: Single, Members or Fields.
	Kind Kind
}

func (o Options) forTable() bool {
	return o.Delimiter != "" || o.Header != HeaderIfNamed || o.Key+o.Value+o.Field != ""
}

// The formats of a file. CSV is a table with any delimiter.
const (
	JSONLines = "jsonl"
	CSV       = "csv"
)

// Layout describes how a file is read.
type Layout struct {
	Format     string   `json:"format"` // JSONLines or CSV
	Encoding   string   `json:"encoding"`
	Guessed    bool     `json:"encoding_guessed,omitempty"` // the file could also be in another encoding
	Delimiter  string   `json:"delimiter,omitempty"`
	HeaderLine int      `json:"header_line,omitempty"` // this line and all before it are no data
	Columns    []Column `json:"columns,omitempty"`     // those that are used
}

// Column is a column of a table.
type Column struct {
	Role   string `json:"role"`           // key, field or value
	Number int    `json:"number"`         // from 1
	Name   string `json:"name,omitempty"` // in the header
}

// File is a file of rows, which can be read several times.
type File struct {
	Layout Layout

	in       io.ReadSeeker
	encoding encoding.Encoding // nil for UTF-8
	table    *table            // nil for JSON lines
}

// sniffBytes is how much of a file decides its format.
const sniffBytes = 4 << 10

// jsonStart matches an object, or an array of objects. A key of a table may begin with a {tag}.
var jsonStart = regexp.MustCompile(`^\s*(\[\s*)?\{\s*["}]`)

// Open finds out the encoding and the format of a file, and the columns of a table. Where the file
// is ambiguous it returns Invalid, with a hint that names the flag of kvctl import. Errors of in are
// returned as they are.
func Open(in io.ReadSeeker, o Options) (*File, error) {
	f := &File{in: in, Layout: Layout{Format: JSONLines}}
	certain, err := f.detectEncoding(o.Encoding)
	if err != nil {
		return nil, err
	}
	head, err := f.head()
	if err != nil {
		return nil, err
	}
	switch match := jsonStart.FindSubmatch(head); {
	case len(head) < sniffBytes && len(bytes.TrimSpace(head)) == 0:
		return f, nil // the export of an empty keyspace
	case match != nil && match[1] != nil:
		return nil, invalid("jq -c '.[]', which prints a line for each element", "the file is a JSON array, not JSON lines")
	case match != nil && o.forTable():
		return nil, invalid("the same without them", "the file has JSON lines, and the flags for columns, header and delimiter are for CSV")
	case match != nil:
		return f, nil
	}
	if !certain {
		if err := f.guessCodePage(); err != nil {
			return nil, err
		}
	}
	if f.table, err = findTable(f.text, head, o); err != nil {
		return nil, err
	}
	f.Layout.Format, f.Layout.Delimiter = CSV, string(f.table.delimiter)
	f.Layout.HeaderLine, f.Layout.Columns = f.table.headerLine, f.table.columns
	return f, nil
}

// head returns the beginning of the text.
func (f *File) head() ([]byte, error) {
	text, err := f.text()
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(text, sniffBytes))
}

// Rows yields the rows from the beginning of the file, without empty ones. After a *BadRow it goes
// on with the next row, if it can find that. Any other error is the last element. Only one
// iteration may be in progress.
func (f *File) Rows() iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		text, err := f.text()
		if err != nil {
			yield(Row{}, err)
			return
		}
		for next := f.reader(text); ; {
			row, err := next()
			if err == nil && f.encoding != nil {
				err = f.checkDecoded(row)
			}
			if err == io.EOF || !yield(row, err) || err != nil && !isBadRow(err) {
				return
			}
		}
	}
}

// reader returns a function that returns the next row of the text, or io.EOF.
func (f *File) reader(text *bufio.Reader) func() (Row, error) {
	if f.table == nil {
		return (&jsonReader{in: text}).next
	}
	s := f.table.scanner(text)
	return func() (Row, error) { return f.table.next(s) }
}

func isBadRow(err error) bool {
	_, bad := errors.AsType[*BadRow](err)
	return bad
}
