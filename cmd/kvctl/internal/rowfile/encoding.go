package rowfile

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"

	"github.com/dialkv/dialkv/internal/backup/filekind"
	"github.com/dialkv/dialkv/internal/text/textfile"
)

const (
	bufferBytes   = 64 << 10
	byteOrderMark = textfile.Mark
	tryEncoding   = "--encoding with that of the file, such as windows-1250, windows-1251, macintosh or shift_jis; or save it as UTF-8"
)

// binaryFormats lists the beginnings of files that are taken for tables by mistake.
var binaryFormats = []struct{ prefix, name, try string }{
	{"PK\x03\x04", "a workbook or a zip archive", "a sheet saved as CSV"},
	{"\xd0\xcf\x11\xe0", "an Excel workbook", "a sheet saved as CSV"},
	{"\x1f\x8b", "compressed with gzip", "gunzip <FILE | kvctl import KEYSPACE -"},
	{"\x28\xb5\x2f\xfd", "compressed with zstd", "zstd -dc FILE | kvctl import KEYSPACE -"},
}

// detectEncoding sets the encoding from a byte-order mark, from its name, or from the zero bytes of
// UTF-16. If there is none of them it sets UTF-8, and returns false.
func (f *File) detectEncoding(name string) (certain bool, err error) {
	raw, err := f.rewind()
	if err != nil {
		return false, err
	}
	head, err := io.ReadAll(io.LimitReader(raw, sniffBytes))
	if err != nil {
		return false, err
	}
	for _, b := range binaryFormats {
		if bytes.HasPrefix(head, []byte(b.prefix)) {
			return false, invalid(b.try, "the file is %s", b.name)
		}
	}
	if err := filekind.Of(head).InsteadOf(filekind.Text); err != nil {
		return false, err
	}
	if e := textfile.Detect(head); e.Marked {
		f.Layout.Encoding, f.encoding = e.Name, e.Codec
		return true, nil
	}
	if name != "" {
		return true, f.setEncoding(name)
	}
	// A table may begin with any character, so all of its head decides.
	var zeros [2]int // at even and at odd offsets
	for i, b := range head {
		if b == 0 {
			zeros[i%2]++
		}
	}
	switch {
	case zeros[1] > len(head)/16 && zeros[1] > 8*zeros[0]:
		return true, f.setEncoding("utf-16le")
	case zeros[0] > len(head)/16 && zeros[0] > 8*zeros[1]:
		return true, f.setEncoding("utf-16be")
	case zeros[0]+zeros[1] > 0:
		return false, invalid("JSON lines, CSV or TSV; for a snapshot, kvctl snapshot restore", "the file is not text: it has zero bytes")
	}
	return false, f.setEncoding("utf-8")
}

func (f *File) setEncoding(name string) error {
	e, err := htmlindex.Get(name)
	if err == nil {
		f.Layout.Encoding, err = htmlindex.Name(e)
	}
	if err != nil || e == encoding.Replacement {
		return invalid(tryEncoding, "the encoding %.40q is not known", name)
	}
	if e != unicode.UTF8 { // its decoder would replace invalid bytes silently
		f.encoding = e
	}
	return nil
}

// guessCodePage reads the whole file, and sets Windows-1252 if most of its bytes above ASCII are
// not UTF-8. Otherwise invalid bytes are damage, which is reported for each row.
func (f *File) guessCodePage() error {
	raw, err := f.rewind()
	if err != nil {
		return err
	}
	var c census
	for err == nil {
		var block []byte
		block, err = raw.Peek(bufferBytes)
		_, _ = raw.Discard(c.add(block, err != nil)) // the bytes are in the buffer
	}
	switch {
	case err != io.EOF:
		return err
	case c.invalid <= c.valid:
		return nil
	case c.inRuns > c.invalid/4:
		return invalid(tryEncoding, "the file is not UTF-8, and does not look like Windows-1252")
	}
	f.Layout.Guessed = true
	return f.setEncoding("windows-1252")
}

// census counts the characters above ASCII in a file.
type census struct {
	valid   int // sequences of UTF-8
	invalid int // other bytes
	// inRuns counts invalid bytes that follow two other characters above ASCII. That is rare in western
	// languages, and usual in other scripts.
	inRuns int
	run    int
}

// add counts a block, and returns how many bytes it has used. Unless the block is the last one, it
// leaves a character that may continue in the next block.
func (c *census) add(block []byte, last bool) (used int) {
	end := len(block)
	if !last {
		end -= utf8.UTFMax
	}
	for used < end {
		if block[used] < utf8.RuneSelf {
			used, c.run = used+1, 0
			continue
		}
		_, size := utf8.DecodeRune(block[used:])
		used, c.run = used+size, c.run+1
		if size > 1 {
			c.valid++
		} else if c.invalid++; c.run > 2 {
			c.inRuns++
		}
	}
	return used
}

// rewind returns the bytes of the file from its beginning.
func (f *File) rewind() (*bufio.Reader, error) {
	_, err := f.in.Seek(0, io.SeekStart)
	return bufio.NewReaderSize(f.in, bufferBytes), err
}

// text returns the file from its beginning in UTF-8, without a byte-order mark.
func (f *File) text() (*bufio.Reader, error) {
	raw, err := f.rewind()
	if err != nil {
		return nil, err
	}
	return bufio.NewReaderSize(textfile.NewReaderAs(raw, f.encoding), bufferBytes), nil
}

// checkDecoded returns a *BadRow if the decoder has replaced bytes of a row of a table.
func (f *File) checkDecoded(row Row) error {
	const replacement = string(utf8.RuneError)
	if v := row.Values[0]; strings.Contains(row.Key+v.Name, replacement) || bytes.Contains(v.Data, []byte(replacement)) {
		return badLine(row.Line, invalid(tryEncoding, "the row is not valid %s", f.Layout.Encoding))
	}
	return nil
}
