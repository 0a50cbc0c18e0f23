// Package textfile decodes the text that users supply. Editors and shells save the same text in UTF-8, UTF-16 or
// UTF-32, with or without a byte-order mark, and with the line breaks of Unix or Windows. This package returns it in
// UTF-8, without the mark, and with a line feed for each CRLF.
//
// Bytes that are not valid UTF-8 pass unchanged, so that the caller can report them. Invalid UTF-16 and UTF-32
// become U+FFFD.
package textfile

import (
	"bytes"
	"io"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"
)

// Mark is the byte-order mark in UTF-8.
const Mark = "\uFEFF"

// Encoding is the encoding of a text.
type Encoding struct {
	Name   string
	Codec  encoding.Encoding // nil for UTF-8
	Marked bool              // the text begins with a byte-order mark
}

var (
	utf16LE = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	utf16BE = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
)

// marks lists the byte-order marks. That of UTF-32LE begins with that of UTF-16LE.
var marks = []struct {
	prefix, name string
	codec        encoding.Encoding
}{
	{Mark, "utf-8", nil},
	{"\xff\xfe\x00\x00", "utf-32le", utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)},
	{"\x00\x00\xfe\xff", "utf-32be", utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)},
	{"\xff\xfe", "utf-16le", utf16LE},
	{"\xfe\xff", "utf-16be", utf16BE},
}

// headBytes is the length of the longest mark.
const headBytes = 4

// Detect returns the encoding of the text that begins with head. Without a byte-order mark, a zero byte beside the
// first character identifies UTF-16, as in YAML 1.2, section 5.2. Any other text is UTF-8.
func Detect(head []byte) Encoding {
	for _, m := range marks {
		if bytes.HasPrefix(head, []byte(m.prefix)) {
			return Encoding{Name: m.name, Codec: m.codec, Marked: true}
		}
	}
	switch {
	case len(head) < 2:
	case head[0] != 0 && head[1] == 0:
		return Encoding{Name: "utf-16le", Codec: utf16LE}
	case head[0] == 0 && head[1] != 0:
		return Encoding{Name: "utf-16be", Codec: utf16BE}
	}
	return Encoding{Name: "utf-8"}
}

// Decode returns the text of a whole file.
func Decode(data []byte) []byte {
	text, _ := io.ReadAll(NewReader(bytes.NewReader(data))) // neither the source nor a decoder fails
	return text
}

// NewReader returns a reader of the text in r, whose encoding it detects. It returns the errors of r as they are.
// It does not wait for more than a line, so r may be a terminal or a pipe.
func NewReader(r io.Reader) io.Reader { return &detectingReader{source: r} }

// NewReaderAs is NewReader for a text whose encoding is known. A codec of nil means UTF-8.
func NewReaderAs(r io.Reader, codec encoding.Encoding) io.Reader {
	if codec != nil {
		r = codec.NewDecoder().Reader(r)
	}
	return transform.NewReader(r, new(normalizer))
}

// detectingReader detects the encoding at its first read.
type detectingReader struct {
	source io.Reader
	text   io.Reader
}

func (d *detectingReader) Read(p []byte) (int, error) {
	if d.text == nil {
		head, err := readHead(d.source)
		rest := d.source
		if err != nil {
			rest = endedReader{err} // a terminal reports its end only once
		}
		d.text = NewReaderAs(io.MultiReader(bytes.NewReader(head), rest), Detect(head).Codec)
	}
	return d.text.Read(p)
}

// readHead reads the bytes that Detect needs. It returns early after an empty line.
func readHead(r io.Reader) (head []byte, err error) {
	buffer := make([]byte, headBytes)
	for err == nil && needsMore(head) {
		var n int
		n, err = r.Read(buffer[len(head):])
		head = buffer[:len(head)+n]
	}
	return head, err
}

// needsMore reports whether further bytes could change the result of Detect.
func needsMore(head []byte) bool {
	for _, m := range marks {
		if len(head) < len(m.prefix) && strings.HasPrefix(m.prefix, string(head)) {
			return true
		}
	}
	return len(head) == 1 && head[0] != '\n'
}

// endedReader returns an error at every read.
type endedReader struct{ err error }

func (r endedReader) Read([]byte) (int, error) { return 0, r.err }

// normalizer removes the mark at the beginning of UTF-8, and the CR of each CRLF. It keeps a CRLF that follows a CR,
// so that its own result passes unchanged.
type normalizer struct {
	begun   bool
	afterCR bool // the last byte of the result is a CR
}

func (n *normalizer) Reset() { *n = normalizer{} }

func (n *normalizer) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	if !n.begun {
		if !atEOF && len(src) < len(Mark) && strings.HasPrefix(Mark, string(src)) {
			return 0, 0, transform.ErrShortSrc
		}
		n.begun = true
		if bytes.HasPrefix(src, []byte(Mark)) {
			nSrc = len(Mark)
		}
	}
	for nSrc < len(src) {
		rest := src[nSrc:]
		switch {
		case !atEOF && string(rest) == "\r":
			return nDst, nSrc, transform.ErrShortSrc
		case !n.afterCR && bytes.HasPrefix(rest, []byte("\r\n")):
			nSrc++
			continue
		case nDst == len(dst):
			return nDst, nSrc, transform.ErrShortDst
		}
		if i := bytes.IndexByte(rest[1:], '\r'); i >= 0 {
			rest = rest[:1+i]
		}
		copied := copy(dst[nDst:], rest)
		nDst += copied
		nSrc += copied
		n.afterCR = dst[nDst-1] == '\r'
	}
	return nDst, nSrc, nil
}
