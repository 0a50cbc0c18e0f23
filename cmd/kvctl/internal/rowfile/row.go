// Package rowfile reads and writes the files of kvctl export and kvctl import: JSON lines, which
// hold every value exactly, and CSV and TSV as spreadsheets save them. It holds one row in memory
// at a time, and knows no cluster.
package rowfile

import (
	"fmt"
	"time"

	"github.com/dialkv/dialkv/store"
)

// Kind is the kind of content that a row has.
type Kind uint8

const (
	Single   Kind = iota // one value
	Siblings             // concurrent values
	Members              // members of a set
	Fields               // fields of a map
)

// String returns the name of the kind in JSON lines.
func (k Kind) String() string { return [...]string{"value", "siblings", "members", "fields"}[k] }

// Row is a key with its content.
type Row struct {
	Line   int // at which the row begins in its file, from 1
	Key    string
	Kind   Kind
	Values []Value // never empty
	// Partial reports that the row has one member or field and says nothing about the others of the
	// key, as in a table. Otherwise the row is the whole content of the key.
	Partial bool
}

// Value is a value, a member of a set, or a field of a map.
type Value struct {
	Name string        // of a member or a field
	Data []byte        // empty for a member
	TTL  time.Duration // 0 if it does not expire
}

// Size returns the number of bytes in the key, the names and the values.
func (r Row) Size() int {
	size := len(r.Key)
	for _, v := range r.Values {
		size += len(v.Name) + len(v.Data)
	}
	return size
}

// BadRow is the error for a row that cannot be read or imported.
type BadRow struct {
	Line int
	Err  *store.Error
}

func (b *BadRow) Error() string { return fmt.Sprintf("line %d: %s", b.Line, b.Err.Msg) }

// Unwrap returns the error without its line.
func (b *BadRow) Unwrap() error { return b.Err }

// invalid returns an error with the code Invalid and the hint try.
func invalid(try, format string, args ...any) *store.Error {
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf(format, args...), Try: try}
}
