package history

import (
	"bufio"
	"bytes"
	"compress/flate"
	"encoding/json"
	"errors"
	"io"
	"slices"
)

// source is the result of the first pass over a file: its lines, which are within the limits.
type source struct {
	text   spool
	events int   // lines that are not blank
	calls  int   // upper bound of the number of operations
	cost   int64 // estimate of the memory for the decoded lines
	memory int64 // limit of the cost and the text together; 0 for none
	torn   int   // number of the last line if it is incomplete

	judgement *Judgement
}

// scan reads all lines. If memory is not 0, it compresses them and applies that limit.
func scan(in *bufio.Reader, memory int64) (*source, error) {
	lines, err := newSplitter(in)
	if err != nil {
		return nil, lineError(1, "%w", err)
	}
	s := &source{text: spool{compress: memory != 0}, memory: memory}
	for line := 1; ; line++ {
		text, whole, err := lines.next()
		switch {
		case errors.Is(err, io.EOF):
			s.takeJudgement()
			return s, nil
		case err != nil:
		case line > maxEvents:
			err = tooLarge("more than %d lines", maxEvents)
		case len(bytes.TrimSpace(text)) == 0:
			s.text.addBlank()
		case !whole && cutOff(text):
			s.torn = line
		default:
			err = s.add(text)
		}
		if err != nil {
			return nil, lineError(line, "%w", err)
		}
	}
}

func (s *source) add(line []byte) error {
	shape, err := measure(line)
	if err != nil {
		return err
	}
	if shape.call {
		s.calls++
	}
	s.events++
	s.cost += shape.cost
	if s.memory != 0 && s.cost+s.text.size > s.memory {
		return exceedsMemory(s.memory)
	}
	return s.text.add(line)
}

// cutOff reports whether a line is the beginning of a JSON object, as a crash of the writer leaves it. A
// crash of the machine may also leave zeros at the end of the file.
func cutOff(line []byte) bool {
	line = bytes.TrimSpace(bytes.TrimRight(line, "\x00"))
	if len(line) == 0 {
		return true
	}
	err := json.NewDecoder(bytes.NewReader(line)).Decode(new(json.RawMessage))
	return line[0] == '{' && errors.Is(err, io.ErrUnexpectedEOF)
}

// blockSize is the size from which a block of a spool is full.
const blockSize = 1 << 20

// spool stores lines in blocks. Each line ends with a line break, and a blank line has nothing else.
type spool struct {
	compress bool
	full     []block
	size     int64  // of the full blocks
	tail     []byte // the lines after the full blocks
	last     int    // offset in tail of the last line that is not blank
	deflater *flate.Writer
}

// block is a sequence of whole lines.
type block struct {
	data  []byte
	plain int // size before compression; 0 if data is not compressed
}

func (s *spool) addBlank() { s.tail = append(s.tail, '\n') }

func (s *spool) add(line []byte) error {
	if len(s.tail) >= blockSize {
		b, err := s.pack()
		if err != nil {
			return err
		}
		s.full, s.size, s.tail = append(s.full, b), s.size+int64(len(b.data)), s.tail[:0]
	}
	s.last = len(s.tail)
	s.tail = append(append(s.tail, line...), '\n')
	return nil
}

// pack returns a block with a copy of the tail. It compresses only short lines, which consist mostly of
// the names of fields.
func (s *spool) pack() (b block, err error) {
	const shortLine = 1 << 10
	if !s.compress || bytes.Count(s.tail, []byte("\n")) < len(s.tail)/shortLine {
		return block{data: slices.Clone(s.tail)}, nil
	}
	if s.deflater == nil {
		if s.deflater, err = flate.NewWriter(nil, flate.BestSpeed); err != nil {
			return block{}, err
		}
	}
	var out bytes.Buffer
	s.deflater.Reset(&out)
	_, err = s.deflater.Write(s.tail)
	err = errors.Join(err, s.deflater.Close())
	return block{data: slices.Clone(out.Bytes()), plain: len(s.tail)}, err
}

// each calls f with the number and the text of each line that is not blank, until f returns an error. If
// the spool is compressed, the text is valid only during the call.
func (s *spool) each(f func(number int, line []byte) error) error {
	var buf []byte
	number := 0
	for _, b := range append(slices.Clip(s.full), block{data: s.tail}) {
		text := b.data
		if b.plain > 0 {
			buf = slices.Grow(buf[:0], b.plain)[:b.plain]
			if _, err := io.ReadFull(flate.NewReader(bytes.NewReader(b.data)), buf); err != nil {
				return err
			}
			text = buf
		}
		for line := range bytes.Lines(text) {
			if number++; len(line) == 1 {
				continue
			}
			if err := f(number, slices.Clip(line[:len(line)-1])); err != nil {
				return err
			}
		}
	}
	return nil
}
