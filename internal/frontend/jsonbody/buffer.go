package jsonbody

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
	"sync"
	"unicode/utf8"
)

const (
	// quoteStep is how many bytes of JSON are encoded at once, and how many bytes of a later string are quoted at a time.
	quoteStep = 16 << 10
	// deferredBytes is the memory of a deferred string besides its text.
	deferredBytes = 24
)

// Buffer holds a response. A control character takes six bytes in JSON, so the strings of a large response are
// quoted only while it is written. The zero value is empty.
type Buffer struct {
	text     bytes.Buffer
	deferred []deferredString
}

// deferredString is a string whose place in the text has only its quotes.
type deferredString struct {
	at    int // the offset of the closing quote
	value string
}

// BufferOf returns a buffer that begins with b. It does not copy b.
func BufferOf(b []byte) *Buffer { return &Buffer{text: *bytes.NewBuffer(b)} }

// Write appends text. It never fails.
func (b *Buffer) Write(text []byte) (int, error) { return b.text.Write(text) }

// Encode appends v and a newline. It follows the rules of package encoding/json, but does not escape HTML.
func (b *Buffer) Encode(v any) error {
	e := encoders.Get().(*encoder)
	defer encoders.Put(e)
	e.to, e.start = b, b.text.Len()
	err := json.MarshalWrite(&b.text, v, e.options)
	e.to = nil
	b.text.WriteByte('\n')
	return err
}

// Size returns how many bytes of memory the content takes.
func (b *Buffer) Size() int64 {
	size := b.text.Len()
	for _, s := range b.deferred {
		size += deferredBytes + len(s.value)
	}
	return int64(size)
}

// Len returns how many bytes WriteTo writes.
func (b *Buffer) Len() int64 {
	n := int64(b.text.Len())
	for _, s := range b.deferred {
		n += quotedLen(s.value)
	}
	return n
}

// asciiLen has the number of bytes with which package jsontext writes each ASCII character.
var asciiLen = func() (table [utf8.RuneSelf]uint8) {
	for c := range table {
		quoted, _ := jsontext.AppendQuote(nil, string(rune(c))) // it is valid
		table[c] = uint8(len(quoted) - len(`""`))
	}
	return table
}()

// quotedLen returns how many bytes s has in JSON, without its quotes. That is much faster than quoting it.
func quotedLen(s string) (n int64) {
	for _, r := range s {
		if r < utf8.RuneSelf {
			n += int64(asciiLen[r])
		} else {
			n += int64(utf8.RuneLen(r))
		}
	}
	return n
}

// Reset empties the buffer, and keeps the memory of its text.
func (b *Buffer) Reset() {
	b.text.Reset()
	b.deferred = nil
}

// WriteTo writes the content to w, and leaves it in the buffer.
func (b *Buffer) WriteTo(w io.Writer) (written int64, err error) {
	write := func(text []byte) error {
		n, err := w.Write(text)
		written += int64(n)
		return err
	}
	text, copied := b.text.Bytes(), 0
	var pending, quoted []byte
	for _, s := range b.deferred {
		pending = append(pending, text[copied:s.at]...)
		copied = s.at
		for rest := s.value; rest != ""; {
			n := stepOf(rest)
			quoted, _ = jsontext.AppendQuote(quoted[:0], rest[:n]) // it replaces invalid UTF-8, as Encode does
			pending, rest = append(pending, quoted[1:len(quoted)-1]...), rest[n:]
			if len(pending) < quoteStep {
				continue
			}
			if err := write(pending); err != nil {
				return written, err
			}
			pending = pending[:0]
		}
	}
	if len(pending) > 0 {
		if err := write(pending); err != nil {
			return written, err
		}
	}
	err = write(text[copied:])
	return written, err
}

// stepOf returns how many bytes of s to quote next. They do not end within a character.
func stepOf(s string) int {
	if len(s) <= quoteStep {
		return len(s)
	}
	for n := quoteStep; n > quoteStep-utf8.UTFMax; n-- {
		if utf8.RuneStart(s[n]) {
			return n
		}
	}
	return quoteStep
}

// encoder is the state of Buffer.Encode. It is reused, because package json caches types for each set of marshalers.
type encoder struct {
	options json.Options
	to      *Buffer
	start   int // the offset in the text at which the JSON begins
}

var encoders = sync.Pool{New: func() any {
	e := new(encoder)
	e.options = json.JoinOptions(jsonv1.DefaultOptionsV1(), jsontext.EscapeForHTML(false), json.WithMarshalers(json.MarshalToFunc(e.writeString)))
	return e
}}

// writeString writes a string that ends within quoteStep bytes from the start, and defers any other.
func (e *encoder) writeString(out *jsontext.Encoder, s *string) error {
	if int(out.OutputOffset())+len(*s) <= quoteStep {
		return out.WriteToken(jsontext.String(*s))
	}
	err := out.WriteToken(jsontext.String(""))
	e.to.deferred = append(e.to.deferred, deferredString{at: e.start + int(out.OutputOffset()) - 1, value: *s})
	return err
}
