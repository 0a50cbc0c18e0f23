package history

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/store"
)

// Limits for the histories that the readers accept. An error for input beyond a limit is a
// store.TooLarge.
const (
	maxLine   = 32 << 20 // bytes in a line; enough for a page of large siblings, escaped
	maxEvents = 4 << 20  // lines, including blank ones

	maxDepth    = 100     // arrays and objects inside each other
	maxElements = 1 << 20 // elements of all arrays of a line
	maxFaults   = 1 << 16 // lines of faults; checkers compare each operation with each fault
	maxReplicas = 1 << 16 // that have a dump
)

// DefaultMemory is a limit for Load that is enough for 1.4 million reads and writes. The check of such a
// history fits in 4 GB of address space.
const DefaultMemory = 1536 << 20

// ErrMemoryLimit is the cause of the error with which Load refuses a history that exceeds its memory.
var ErrMemoryLimit = errors.New("the memory limit is reached")

// The fixed limits allow a history that needs many times its size in memory, so Load estimates the memory
// from these costs in bytes. All costs but that of the keys are known before a line is decoded.
const (
	costOfCall    = 1000 // an Op, and its entries in the indexes
	costOfAnswer  = 48   // is stored in the Op of its call
	costOfOther   = 1000 // a fault, a dump or a change
	costOfKey     = 1500 // the indexes of the checkers for each different key
	costOfElement = 192  // of an array, unless it is a string
	costOfString  = 32   // in an array
	shortString   = 16   // bytes of each string that the other costs include
)

// tooLarge returns the error for input beyond a limit.
func tooLarge(format string, args ...any) error {
	return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf(format, args...)}
}

// exceedsMemory returns the error for a history that needs more than limit bytes.
func exceedsMemory(limit int64) error {
	return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the history needs more than %d MiB", limit>>20), Cause: ErrMemoryLimit}
}

// keyBudget limits the number of different keys. A nil keyBudget has no limit.
type keyBudget struct {
	memory int64 // the limit that most follows from
	most   int
	seen   map[[2]string]bool // by keyspace and key
}

// add counts the keys of an operation.
func (b *keyBudget) add(op *Op) error {
	if b == nil {
		return nil
	}
	count := func(key string) { b.seen[[2]string{op.Keyspace, key}] = true }
	count(op.Key)
	for _, c := range op.If {
		count(c.Key)
	}
	for _, s := range slices.Concat(op.Then, op.Else) {
		count(s.Key)
	}
	for _, item := range op.Items {
		count(item.Key)
	}
	if len(b.seen) > b.most {
		return exceedsMemory(b.memory)
	}
	return nil
}

// shape describes a line that has not been decoded. It is an upper bound: a line counts as a call, or as
// a fault, dump or change, if any of its fields could make it one.
type shape struct {
	call, other bool
	cost        int64
}

// measure returns the shape of a line, or an error if the line has too many levels or elements. It does
// not check that the line is JSON.
func measure(line []byte) (shape, error) {
	var s shape
	var open [maxDepth + 1]byte // the brackets around the current position, from index 1
	depth, elements, atElement := 0, 0, false
	for i := 0; i < len(line); i++ {
		c := line[i]
		if c <= ' ' {
			continue
		}
		if atElement && c != ']' {
			elements++
			s.addElement(c)
		}
		switch c {
		case '"':
			end := stringEnd(line, i)
			s.addString(line[i+1:end], depth)
			i = end
		case '[', '{':
			if depth++; depth > maxDepth {
				return s, tooLarge("more than %d levels of arrays and objects", maxDepth)
			}
			open[depth] = c
		case ']', '}':
			depth = max(depth-1, 0)
		}
		atElement = c == '[' || c == ',' && open[depth] == '['
	}
	if elements > maxElements {
		return s, tooLarge("more than %d elements of arrays", maxElements)
	}
	s.cost += s.costOfType()
	return s, nil
}

// stringEnd returns the index of the quote that ends the string which begins at start, or len(line) if
// there is none.
func stringEnd(line []byte, start int) int {
	for i := start + 1; i < len(line); i++ {
		switch line[i] {
		case '"':
			return i
		case '\\':
			i++
		}
	}
	return len(line)
}

// addElement counts an element of an array that begins with the byte c.
func (s *shape) addElement(c byte) {
	if c == '"' {
		s.cost += costOfString
	} else {
		s.cost += costOfElement
	}
}

// addString counts a string, which still has its escapes.
func (s *shape) addString(text []byte, depth int) {
	s.cost += int64(max(len(text)-shortString, 0))
	if depth != 1 {
		return
	}
	if bytes.IndexByte(text, '\\') >= 0 {
		text = unescapeType(text)
	}
	switch Type(text) {
	case Invoke:
		s.call = true
	case FaultAt, DumpKey, DumpEnd, WatchAt:
		s.other = true
	}
}

func (s *shape) costOfType() int64 {
	switch {
	case s.call && s.other:
		return costOfCall + costOfOther
	case s.call:
		return costOfCall
	case s.other:
		return costOfOther
	}
	return costOfAnswer
}

// unescapeType returns the contents of a string with escapes, or nil if it cannot be the name of a Type.
func unescapeType(text []byte) []byte {
	if len(text) > len(WatchAt)*len(`\u0000`) {
		return nil
	}
	plain, _ := strconv.Unquote(`"` + string(text) + `"`)
	return []byte(plain)
}
