package history

import (
	"bufio"
	"bytes"
	"errors"
	"io"
)

// splitter splits a text into lines, or into the elements of one JSON array, which then count as lines.
type splitter struct {
	in       *bufio.Reader
	array    bool
	elements int  // that were returned
	closed   bool // the array has ended
	buf      []byte
}

func newSplitter(in *bufio.Reader) (*splitter, error) {
	beginning, _ := in.Peek(in.Size())
	s := &splitter{in: in, array: bytes.HasPrefix(bytes.TrimSpace(beginning), []byte("["))}
	if !s.array {
		return s, nil
	}
	_, err := in.ReadSlice('[')
	return s, err
}

// next returns the next line without its line break, or io.EOF. whole is false if the line break is
// missing, which is possible only for the last line. The slice is valid until the next call.
func (s *splitter) next() (text []byte, whole bool, err error) {
	s.buf = s.buf[:0]
	switch {
	case s.closed:
		return nil, false, s.end()
	case s.array:
		text, err = s.element()
		return text, true, err
	}
	return s.line()
}

func (s *splitter) line() (text []byte, whole bool, err error) {
	for {
		part, err := s.in.ReadSlice('\n')
		s.buf = append(s.buf, part...)
		switch {
		case len(s.buf) > maxLine:
			return nil, false, tooLarge("longer than %d bytes", maxLine)
		case err == nil:
			return bytes.TrimSuffix(s.buf[:len(s.buf)-1], []byte("\r")), true, nil
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case errors.Is(err, io.EOF) && len(s.buf) > 0:
			return s.buf, false, nil
		default:
			return nil, false, err
		}
	}
}

// element returns the next element of the array, with spaces for its line breaks.
func (s *splitter) element() ([]byte, error) {
	depth, quoted, escaped := 0, false, false
	for len(s.buf) <= maxLine {
		c, err := s.in.ReadByte()
		switch {
		case errors.Is(err, io.EOF):
			return nil, errors.New("the array does not end")
		case err != nil:
			return nil, err
		case quoted && c == '\n':
			return nil, errors.New("a string does not end")
		case quoted:
			quoted, escaped = escaped || c != '"', !escaped && c == '\\'
		case depth == 0 && (c == ',' || c == ']'):
			s.closed = c == ']'
			return s.endElement()
		case c == '"':
			quoted = true
		case c == '[' || c == '{':
			depth++
		case c == ']' || c == '}':
			depth--
		case c == '\n' || c == '\r':
			c = ' '
		}
		s.buf = append(s.buf, c)
	}
	return nil, tooLarge("longer than %d bytes", maxLine)
}

func (s *splitter) endElement() ([]byte, error) {
	s.elements++
	text := bytes.TrimSpace(s.buf)
	if emptyArray := s.closed && s.elements == 1; len(text) == 0 && !emptyArray {
		return nil, errors.New("an element of the array is missing")
	}
	return text, nil
}

// end returns io.EOF if only white space follows the array.
func (s *splitter) end() error {
	for range maxLine {
		c, err := s.in.ReadByte()
		if err != nil {
			return err
		}
		if c != ' ' && c != '\t' && c != '\r' && c != '\n' {
			return errors.New("more text follows the array; a file has one history")
		}
	}
	return tooLarge("more than %d bytes follow the array", maxLine)
}
