package textfile

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/dialkv/dialkv/internal/text/textfile/textfiletest"
)

func TestVariantsGiveTheSameText(t *testing.T) {
	for _, text := range []string{"", "a", "a\n", strings.Repeat("zoë 😀\n\n", 3000)} {
		for name, file := range textfiletest.Variants(text) {
			if got := string(Decode([]byte(file))); got != text {
				t.Errorf("%s: got %.40q, want %.40q", name, got, text)
			}
			if got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(file)))); err != nil || string(got) != text {
				t.Errorf("%s, byte by byte: got %.40q and %v, want %.40q", name, got, err, text)
			}
		}
	}
}

func TestUTF32IsDecoded(t *testing.T) {
	for _, file := range []string{"\xff\xfe\x00\x00\xeb\x00\x00\x00", "\x00\x00\xfe\xff\x00\x00\x00\xeb"} {
		if got := string(Decode([]byte(file))); got != "ë" {
			t.Errorf("%q gives %q", file, got)
		}
	}
}

func TestOtherBytesAreUnchanged(t *testing.T) {
	for _, file := range []string{"a\rb\r", "a\r\r\nb", "zo\xeb", "\xef\xbb", "\xff", "\x00\x00\x00", "ab\x00c", "a" + Mark} {
		if got := string(Decode([]byte(file))); got != file {
			t.Errorf("%q gives %q", file, got)
		}
	}
}

// terminal returns one string at each read, and its end once. It fails the test at any further read.
type terminal struct {
	t     *testing.T
	typed []string // an empty string is the end
}

func (r *terminal) Read(p []byte) (int, error) {
	if len(r.typed) == 0 {
		r.t.Fatal("the reader waits for more input")
	}
	n := copy(p, r.typed[0])
	r.typed[0] = r.typed[0][n:]
	if r.typed[0] == "" {
		r.typed = r.typed[1:]
	}
	if n == 0 {
		return 0, io.EOF
	}
	return n, nil
}

func TestReaderWaitsForNoMoreThanALine(t *testing.T) {
	for typed, want := range map[string]string{"": "", "\n": "\n", "y\n": "y\n", "\r\n": "\n", "a line\r\n": "a line\n"} {
		if got, _ := bufio.NewReader(NewReader(&terminal{t, []string{typed}})).ReadString('\n'); got != want {
			t.Errorf("%q gives %q", typed, got)
		}
	}
}

func TestErrorsOfTheSourceAreReturned(t *testing.T) {
	broken := errors.New("broken")
	for _, before := range []string{"", "a", "\xff\xfea\x00", "some text\r"} {
		if _, err := io.ReadAll(NewReader(io.MultiReader(strings.NewReader(before), iotest.ErrReader(broken)))); err != broken {
			t.Errorf("after %q the error is %v", before, err)
		}
	}
}
