package history

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"math"

	"github.com/dialkv/dialkv/internal/text/textfile"
)

// Text returns the text of a file in UTF-8. The file may be compressed with gzip, and its text may
// be in UTF-16 or begin with a byte-order mark. Each CRLF becomes a line feed.
func Text(r io.Reader) (*bufio.Reader, error) { return LimitedText(r, math.MaxInt64, nil) }

// LimitedText is Text with a limit on the size of the file, before and after decompression and decoding.
// The reader returns tooLong instead of more bytes.
func LimitedText(r io.Reader, limit int64, tooLong error) (*bufio.Reader, error) {
	limited := func(r io.Reader) *bufio.Reader { return bufio.NewReaderSize(&sizeLimiter{r, limit, tooLong}, 1<<16) }
	in := limited(r)
	if head, _ := in.Peek(2); bytes.Equal(head, []byte{0x1f, 0x8b}) {
		plain, err := gzip.NewReader(in)
		if err != nil {
			return nil, fmt.Errorf("history: it cannot be decompressed: %w", err)
		}
		in = limited(plain)
	}
	return limited(textfile.NewReader(in)), nil
}

// sizeLimiter returns an error, and not io.EOF, at its limit, so that a long file is never cut short.
type sizeLimiter struct {
	r       io.Reader
	left    int64
	tooLong error
}

func (l *sizeLimiter) Read(p []byte) (n int, err error) {
	if l.left >= 0 {
		n, err = l.r.Read(p)
		l.left -= int64(n)
	}
	if l.left < 0 {
		return 0, l.tooLong
	}
	return n, err
}
