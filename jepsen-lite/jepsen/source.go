package jepsen

import (
	"bytes"
	"fmt"
	"io"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// MaxSize is the size in bytes of the largest history that Read accepts, after it was decompressed.
const MaxSize = 1 << 30

// These limits bound the time that Read takes and the memory that a History needs.
const (
	maxLines         = 32_000_000
	maxOperations    = 1_500_000  // a request and its answer are one operation
	maxSteps         = 3_000_000  // of all transactions
	maxElements      = 64_000_000 // in the values of all operations
	maxValueBytes    = 256 << 20  // in the values of all operations
	maxOperationSize = 16 << 20   // bytes in a request, an answer or a line of a log
	maxDepth         = 100        // of nested collections, tags and discarded forms
)

// tooLarge returns the error for an exceeded limit.
func tooLarge(subject string, limit int, unit string) error {
	return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("%s has more than %d %s", subject, limit, unit)}
}

func lineError(line int, format string, args ...any) error {
	return &history.LineError{Line: line, Err: fmt.Errorf(format, args...)}
}

// window is the size of the buffer of a source, and of the beginning that decides the format.
const window = 64 << 10

// source is a buffer over the input. It enforces the limits on bytes and lines: the input seems to
// end where it exceeds one, and err holds the reason.
type source struct {
	in   io.Reader // nil after the end
	err  error     // never io.EOF
	buf  []byte
	pos  int // of the next byte in buf
	held int // position in buf of the operation that is being read, or -1
	line int // of the next byte, from 1; the consumer of a line break increments it
	size int // bytes read so far

	unterminated bool // the last byte read is not a line break
}

func newSource(in io.Reader) *source {
	return &source{in: in, buf: make([]byte, 0, window), held: -1, line: 1}
}

// sourceOf returns a source that reads text, which begins at the given line.
func sourceOf(text []byte, line int) *source { return &source{buf: text, held: -1, line: line} }

// fill reads more input and reports whether there was any. It may move the contents of buf.
func (s *source) fill() bool {
	for s.in != nil && s.withinLimits() {
		if len(s.buf) == cap(s.buf) {
			s.makeRoom()
		}
		n, err := s.in.Read(s.buf[len(s.buf):cap(s.buf)])
		s.buf, s.size = s.buf[:len(s.buf)+n], s.size+n
		if err != nil {
			s.in = nil
			if err != io.EOF {
				s.err = err
			}
		}
		if n > 0 {
			s.unterminated = s.buf[len(s.buf)-1] != '\n'
			return true
		}
	}
	return false
}

// withinLimits reports whether the input has been readable and within the limits so far.
func (s *source) withinLimits() bool {
	switch {
	case s.err != nil:
	case s.size > MaxSize:
		s.err = tooLarge("the history", MaxSize, "bytes")
	case s.line-1 > maxLines:
		s.err = tooLarge("the history", maxLines, "lines")
	case s.held >= 0 && s.pos-s.held > maxOperationSize:
		s.err = tooLarge("the operation or line", maxOperationSize, "bytes")
	}
	return s.err == nil
}

// makeRoom drops the bytes that are no longer needed, and grows the buffer if few were dropped.
func (s *source) makeRoom() {
	drop := s.pos
	if s.held >= 0 {
		drop, s.held = s.held, 0
	}
	s.buf, s.pos = s.buf[:copy(s.buf, s.buf[drop:])], s.pos-drop
	s.buf = slices.Grow(s.buf, len(s.buf))
}

// peek returns the next n bytes, or fewer at the end of the input. They are valid until the next fill.
func (s *source) peek(n int) []byte {
	for len(s.buf)-s.pos < n {
		if !s.fill() {
			return s.buf[s.pos:]
		}
	}
	return s.buf[s.pos : s.pos+n]
}

// at reports whether the input continues with prefix.
func (s *source) at(prefix string) bool { return string(s.peek(len(prefix))) == prefix }

// hold marks the beginning of an operation. Its bytes stay in the buffer until release is called.
func (s *source) hold() { s.held = s.pos }

// heldText returns the bytes consumed since hold. They are valid until the next fill.
func (s *source) heldText() []byte { return s.buf[s.held:s.pos] }

// release ends the operation. It returns an error if the input was unreadable or exceeded a limit.
func (s *source) release() error {
	s.withinLimits()
	s.held = -1
	return s.err
}

// skipLine moves to the next line break, or to the end of the input.
func (s *source) skipLine() {
	for {
		if n := bytes.IndexByte(s.buf[s.pos:], '\n'); n >= 0 {
			s.pos += n
			return
		}
		if s.pos = len(s.buf); !s.fill() {
			return
		}
	}
}

// skipAll consumes the bytes of a class and returns the next byte. ok is false at the end of the input.
func (s *source) skipAll(class byteClass) (next byte, ok bool) {
	for {
		for i, c := range s.buf[s.pos:] {
			if classOf(c)&class == 0 {
				s.pos += i
				return c, true
			}
			if c == '\n' {
				s.line++
			}
		}
		if s.pos = len(s.buf); !s.fill() {
			return 0, false
		}
	}
}

// errorAt returns err for a line. An error of the source takes precedence, because it causes others.
func (s *source) errorAt(line int, err error) error {
	if s.err != nil {
		err = s.err
	}
	return &history.LineError{Line: line, Err: err}
}

// lines returns the number of lines after all input was consumed.
func (s *source) lines() int {
	if s.unterminated {
		return s.line
	}
	return s.line - 1
}

// The reasons for which a line is not checked.
const (
	skippedNemesis   = "operations of the nemesis"
	skippedText      = "log lines without an operation"
	skippedComment   = "comments"
	skippedDiscarded = "forms discarded with #_"
	skippedBlank     = "blank lines"
)

// lineCounter accounts for every line of a file. Lines must be reported in ascending order. A line
// that is never reported is blank.
type lineCounter struct {
	skipped []history.Skipped
	last    []int // for each entry of skipped, the last line that it counts
	covered int   // the last line that was reported
}

// use records that the lines from first to last are a part of the history.
func (c *lineCounter) use(first, last int) {
	c.count(skippedBlank, c.covered+1, first-1)
	c.covered = last
}

// skip records that the lines from first to last hold something that is not checked.
func (c *lineCounter) skip(reason string, first, last int) {
	c.use(first, last)
	c.count(reason, first, last)
}

// finish returns the skipped lines of a file with the given number of lines.
func (c *lineCounter) finish(lines int) []history.Skipped {
	c.count(skippedBlank, c.covered+1, lines)
	return c.skipped
}

func (c *lineCounter) count(reason string, first, last int) {
	if first > last {
		return
	}
	i := slices.IndexFunc(c.skipped, func(s history.Skipped) bool { return s.Reason == reason })
	if i < 0 {
		i = len(c.skipped)
		c.skipped, c.last = append(c.skipped, history.Skipped{Reason: reason, First: first}), append(c.last, 0)
	}
	c.skipped[i].Lines += last - max(first-1, c.last[i])
	c.last[i] = last
}
