package workload

import (
	"bytes"
	"crypto/sha256"
	"io"
	"math/rand/v2"
	"strconv"
)

// A padded value is its name, padMark, and characters of padAlphabet that follow from the name. JSON
// escapes none of them.
const (
	padMark     = '~'
	padAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
)

// pad returns a value of size bytes that begins with name, or name if that is long enough. The storage
// cannot compress the padding, and no two names have the same.
func pad(name string, size int) string {
	if len(name) >= size {
		return name
	}
	value := make([]byte, size)
	value[copy(value, name)] = padMark
	padding := value[len(name)+1:]
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(name))).Read(padding) // never fails
	for i, b := range padding {
		padding[i] = padAlphabet[int(b)%len(padAlphabet)]
	}
	return string(value)
}

// WithoutPadding returns a writer for the lines of a history, which it passes on to w. It replaces the
// padding of each value (see Config.ValueSize) by the size of the value: "v1.7~4096". A value with any
// other padding than its own stays as it is. The checkers then find a value that nobody has written.
//
// Each call of Write must pass whole lines.
func WithoutPadding(w io.Writer) io.Writer { return unpadder{w} }

type unpadder struct{ w io.Writer }

func (u unpadder) Write(lines []byte) (int, error) {
	var short []byte
	for text := range bytes.SplitAfterSeq(lines, []byte{'"'}) {
		value, closed := bytes.CutSuffix(text, []byte{'"'})
		mark := bytes.IndexByte(value, padMark)
		if !closed || mark < 0 || string(value) != pad(string(value[:mark]), len(value)) {
			short = append(short, text...)
			continue
		}
		short = append(short, value[:mark+1]...)
		short = append(strconv.AppendInt(short, int64(len(value)), 10), '"')
	}
	if _, err := u.w.Write(short); err != nil {
		return 0, err
	}
	return len(lines), nil
}
