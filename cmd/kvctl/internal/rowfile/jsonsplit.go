package rowfile

import (
	"bufio"
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"iter"
	"regexp"
	"strings"
)

// maxObject limits the JSON of one row. It is enough for 5 MiB of siblings in which every byte is escaped.
const maxObject = 32 << 20

var errLargeObject = invalid("several keys, or a smaller value", "the row has more than %d MiB", maxObject>>20)

// framing says how the objects of a JSON file are arranged.
type framing uint8

const (
	onePerLine framing = iota
	inSequence         // one after the other, with line breaks anywhere
	inArrays
	inEtcdResponses
)

// etcdStart matches the beginning of a response of etcd, whatever the order of its fields is.
var etcdStart = regexp.MustCompile(`^\{\s*("(count|more)"\s*:\s*"?\w+"?\s*,\s*)*("header"\s*:\s*\{|"kvs"\s*:\s*\[)`)

// framingOf returns the framing of a file whose head matches jsonStart.
func framingOf(head []byte) framing {
	head = bytes.TrimSpace(head)
	line, _, complete := bytes.Cut(head, []byte("\n"))
	line = bytes.TrimSpace(line)
	switch {
	case head[0] == '[':
		return inArrays
	case etcdStart.Match(head):
		return inEtcdResponses
	case complete && !bytes.HasSuffix(line, []byte("}")), bytes.ContainsRune(line, '\r'):
		return inSequence
	}
	return onePerLine
}

// object is the JSON of one row. Its text is valid until the next object is read.
type object struct {
	Position
	text []byte
}

// objects yields the objects of a JSON file. Only in JSON lines does it go on after a *BadRow.
func (f *File) objects(text *bufio.Reader) iter.Seq2[object, error] {
	return func(yield func(object, error) bool) {
		if f.framing == onePerLine {
			splitLines(text, &f.Summary, yield)
			return
		}
		d := &document{in: lineCounter{in: &withoutMarks{in: text}}, summary: &f.Summary, yield: yield}
		// The text of a row is checked later, so that a bad row does not end the file.
		d.decoder = jsontext.NewDecoder(&d.in, jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))
		if err := d.read(f.framing); err != nil && err != errStopped {
			yield(object{}, d.describe(err))
		}
	}
}

// splitLines yields the lines that are not blank, and counts the others in the summary.
func splitLines(in *bufio.Reader, summary *Summary, yield func(object, error) bool) {
	var line []byte
	var err error
	for n, more := 1, true; more && err == nil; n++ {
		line, err = readLine(in, line[:0])
		switch {
		case err != nil && err != io.EOF:
			more = yield(object{}, err)
		case len(line) > maxObject:
			more = yield(object{}, badLine(n, errLargeObject))
		case len(bytes.TrimFunc(line, isSpaceOrMark)) > 0:
			more = yieldParts(line, Position{Line: n}, yield)
		case len(line) > 0:
			summary.Skipped++
		}
	}
}

// yieldParts yields the object of a line, or several if files without a last line break were joined. It returns
// false if yield does.
func yieldParts(line []byte, at Position, yield func(object, error) bool) bool {
	for len(line) > 0 {
		var part []byte
		part, line = cutAtMark(line)
		if part = bytes.TrimSpace(part); len(part) > 0 && !yield(object{at, part}, nil) {
			return false
		}
	}
	return true
}

// readLine appends the next line to b. It drops the rest of the line once b is longer than maxObject.
func readLine(in *bufio.Reader, b []byte) ([]byte, error) {
	for {
		part, err := in.ReadSlice('\n')
		if len(b) <= maxObject {
			b = append(b, part...)
		}
		if err != bufio.ErrBufferFull {
			return b, err
		}
	}
}

// lineCounter is the input of a jsontext.Decoder. It finds the lines of the decoder's offsets, and limits how
// far the decoder reads ahead.
type lineCounter struct {
	in      io.Reader
	offset  int64
	breaks  int          // line breaks before offset
	pending bytes.Buffer // the bytes from offset on that were read
	err     error        // of the last read, which the decoder wraps
}

func (c *lineCounter) Read(b []byte) (n int, err error) {
	room := maxObject - c.pending.Len()
	if room == 0 {
		c.err = errLargeObject
		return 0, c.err
	}
	n, c.err = c.in.Read(b[:min(len(b), room)])
	c.pending.Write(b[:n])
	return n, c.err
}

// advance moves on to an offset, and returns its line.
func (c *lineCounter) advance(offset int64) int {
	c.breaks += countBreaks(c.pending.Next(int(offset - c.offset)))
	c.offset = offset
	return c.breaks + 1
}

// advanceToValue moves on to the first value after an offset, if there is one, and returns its line.
func (c *lineCounter) advanceToValue(offset int64) int {
	c.advance(offset)
	gap := bytes.IndexFunc(c.pending.Bytes(), func(r rune) bool { return !strings.ContainsRune(",: \t\r\n", r) })
	return c.advance(offset + int64(max(gap, 0)))
}

func countBreaks(text []byte) int { return bytes.Count(text, []byte("\n")) }

var (
	errStopped   = errors.New("the caller wants no more objects")
	errTruncated = invalid("the whole file; check the exit status of the command that wrote it", "the file ends within its JSON")
	errMixed     = invalid("a file for each part", "the JSON continues with a value of another kind")
)

// document splits JSON whose line breaks have no meaning. It holds one object in memory at a time.
type document struct {
	in      lineCounter
	decoder *jsontext.Decoder
	summary *Summary
	yield   func(object, error) bool

	objects int // that were yielded
}

// read yields all objects. The file may have several values at the top, as after cat.
func (d *document) read(f framing) error {
	readPart := d.readObject
	switch f {
	case inArrays:
		readPart = d.readArray
	case inEtcdResponses:
		readPart = d.readEtcdResponse
	}
	for d.more() {
		if err := readPart(); err != nil {
			return err
		}
	}
	if _, err := d.decoder.ReadToken(); err != io.EOF {
		return err
	}
	return nil
}

// more reports whether a value follows. If an error follows instead, the next read returns it.
func (d *document) more() bool {
	next := d.decoder.PeekKind()
	return next != jsontext.KindInvalid && next != jsontext.KindEndArray && next != jsontext.KindEndObject
}

// readObject yields the next value.
func (d *document) readObject() error {
	value, err := d.decoder.ReadValue()
	if err != nil {
		return err
	}
	d.objects++
	line := d.in.advance(d.decoder.InputOffset()) - countBreaks(value)
	if !d.yield(object{Position{line, d.objects}, value}, nil) {
		return errStopped
	}
	return nil
}

// readArray yields the elements of an array.
func (d *document) readArray() error { return d.readParts(jsontext.KindBeginArray, d.readObject) }

// readParts reads an array or an object, and calls readPart for each element or field.
func (d *document) readParts(opening jsontext.Kind, readPart func() error) error {
	switch token, err := d.decoder.ReadToken(); {
	case err != nil:
		return err
	case token.Kind() != opening:
		return errMixed
	}
	for d.more() {
		if err := readPart(); err != nil {
			return err
		}
	}
	_, err := d.decoder.ReadToken() // the decoder accepts only the matching bracket or brace
	return err
}

// describe returns a *BadRow for an error in the JSON, and an error of the input as it is.
func (d *document) describe(err error) error {
	if errors.Is(err, d.in.err) {
		err = d.in.err
	}
	offset := d.decoder.InputOffset()
	syntax, isSyntax := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case err == errMixed:
		return badLine(d.in.advance(offset), errMixed)
	case err == errLargeObject:
		return badLine(d.in.advanceToValue(offset), errLargeObject)
	case err == io.ErrUnexpectedEOF, isSyntax && syntax.Err == io.ErrUnexpectedEOF:
		return badLine(d.in.advanceToValue(offset), errTruncated)
	case isSyntax:
		return badLine(d.in.advance(syntax.ByteOffset), invalid("JSON with straight double quotes, no comments, and no comma before ] or }",
			"the JSON is not valid from here on: %v", syntax.Err))
	}
	return err
}
