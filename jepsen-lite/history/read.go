package history

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
)

// ErrEmpty is returned for a history without operations and dumps.
var ErrEmpty = errors.New("history: it is empty")

// LineError is an error in one line, which makes the whole history invalid.
type LineError struct {
	Line int // from 1
	Err  error
}

func (e *LineError) Error() string { return fmt.Sprintf("history: line %d: %v", e.Line, e.Err) }
func (e *LineError) Unwrap() error { return e.Err }

func lineError(line int, format string, args ...any) error {
	return &LineError{Line: line, Err: fmt.Errorf(format, args...)}
}

// Read reads a whole history. It drops an incomplete last line and sets Torn. If that line was an
// answer, the outcome of its operation is unknown. For any other invalid line, Read returns a
// *LineError and no history, because a partial history could lead to a wrong verdict. It skips blank
// lines, and reads all encodings of Text. The lines may also be the elements of one JSON array.
func Read(r io.Reader) (*History, error) { return ReadWith(r, Defaults{}) }

// Defaults are what a history may omit. Those that are empty are taken from its Judgement, if it has one.
type Defaults struct {
	Mode string // of an operation: cp or ap
	// Init is the value of every key before the first operation. If it is empty, they are absent.
	Init string
	// Order is what the order of the lines means. If it is empty, it is RealTime for lines with a seq
	// and SessionOrder for lines without. With SessionOrder, the lines of different sessions may have
	// the same seq, and if no operation has a session, each process is one.
	Order Order
}

// ReadWith reads a history as Read does, and adds the defaults.
func ReadWith(r io.Reader, d Defaults) (*History, error) {
	in, err := Text(r)
	if err != nil {
		return nil, err
	}
	return readText(in, d, 0)
}

// Load reads a history as ReadWith does, in about a third of the memory. It leaves Events empty and keeps
// the lines compressed. WriteTo then writes them in the order of the file. Load refuses a history whose
// text, or whose estimated size in memory, is above memory bytes. A memory of 0 means DefaultMemory.
func Load(r io.Reader, d Defaults, memory int64) (*History, error) {
	memory = cmp.Or(memory, DefaultMemory)
	in, err := LimitedText(r, memory, exceedsMemory(memory))
	if err != nil {
		return nil, err
	}
	return readText(in, d, memory)
}

// readText reads in two passes. The first one stores the lines and checks the limits. It also counts the
// calls, so that the second one can decode each operation into its final place.
func readText(in *bufio.Reader, d Defaults, memory int64) (*History, error) {
	src, err := scan(in, memory)
	if err != nil {
		return nil, err
	}
	d = src.judgement.fill(d)
	h, err := build(src, d)
	if err != nil {
		return nil, err
	}
	if d.Init != "" {
		first := h.firstOfKeys()
		if copied := len(h.Ops)+len(first) > cap(h.Ops); copied && memory != 0 && src.cost+int64(len(h.Ops)+2*len(first))*costOfCall > memory {
			return nil, fmt.Errorf("with the initial values of %d keys: %w", len(first), exceedsMemory(memory))
		}
		h.Ops = slices.Insert(h.Ops, 0, initialWrites(d.Init, first)...)
	}
	if len(h.Ops) == 0 && len(h.Replicas) == 0 {
		return nil, ErrEmpty
	}
	return h, nil
}
