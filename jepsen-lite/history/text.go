package history

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Text returns the text of a file in UTF-8. The file may be compressed with gzip, and its text may
// begin with a byte-order mark of UTF-8 or UTF-16. The reader returns store.TooLarge if the file or
// its text is longer than MaxSize.
func Text(r io.Reader) (*bufio.Reader, error) {
	in := bufio.NewReaderSize(&sizeLimiter{r: r}, 1<<16)
	if head, _ := in.Peek(2); bytes.Equal(head, []byte{0x1f, 0x8b}) {
		plain, err := gzip.NewReader(in)
		if err != nil {
			return nil, fmt.Errorf("history: it cannot be decompressed: %w", err)
		}
		in = bufio.NewReaderSize(&sizeLimiter{r: plain}, 1<<16)
	}
	for _, mark := range []string{"\xef\xbb\xbf", "\xff\xfe", "\xfe\xff"} {
		if head, _ := in.Peek(len(mark)); string(head) == mark {
			decoded := transform.NewReader(in, unicode.BOMOverride(transform.Nop))
			return bufio.NewReaderSize(&sizeLimiter{r: decoded}, 1<<16), nil
		}
	}
	return in, nil
}
