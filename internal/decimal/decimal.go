// Package decimal parses and adds the integers that increments keep in cp keys. The state machine and the
// transactions of the Redis protocol must agree on the results.
package decimal

import (
	"fmt"
	"math"
	"strconv"

	"github.com/dialkv/dialkv/store"
)

// MaxLength is the length of the longest integer.
const MaxLength = len("-9223372036854775808")

// NotInteger returns the error of Sum for a value of size bytes that is no integer.
func NotInteger(size int) error {
	return &store.Error{Code: store.Invalid, Reason: store.NotInteger, Msg: fmt.Sprintf("the key holds %d bytes that are no decimal integer", size)}
}

// Parse parses an integer in the one form that an increment accepts: without a plus, spaces or leading zeros.
func Parse(text []byte) (n int64, ok bool) {
	n, err := strconv.ParseInt(string(text), 10, 64)
	return n, err == nil && strconv.FormatInt(n, 10) == string(text)
}

// Sum adds delta to the value of a key. A key that was not found counts as 0. The error is Invalid, with the
// reason NotInteger or Overflow. Replicas store its message, so the wording must not change.
func Sum(value []byte, found bool, delta int64) ([]byte, error) {
	if !found {
		return strconv.AppendInt(nil, delta, 10), nil
	}
	n, ok := Parse(value)
	if !ok {
		return nil, NotInteger(len(value))
	}
	if delta > 0 && n > math.MaxInt64-delta || delta < 0 && n < math.MinInt64-delta {
		msg := fmt.Sprintf("%d and %d make more than 64 bits hold", n, delta)
		return nil, &store.Error{Code: store.Invalid, Reason: store.Overflow, Msg: msg}
	}
	return strconv.AppendInt(nil, n+delta, 10), nil
}
