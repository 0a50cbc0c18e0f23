package redis

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/script"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/store"
)

// refusal is an error with the text that Redis uses, including its first word.
type refusal string

func (r refusal) Error() string { return string(r) }

// Errors of Redis.
const (
	errSyntax     = refusal("ERR syntax error")
	errNoInteger  = refusal("ERR value is not an integer or out of range")
	errWrongType  = refusal("WRONGTYPE Operation against a key holding the wrong kind of value")
	errWrongPass  = refusal("WRONGPASS invalid username-password pair or user is disabled.")
	errNoPassword = refusal("ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?")
)

// noMemory returns the error for a command or a transaction that holds bytes in an account and was refused more.
// It advises another try only if they can fit.
func noMemory(a *budget.Account, what string, held, more int64) error {
	if held > 0 && held+more > a.Share() {
		return exceedsShare(a, what)
	}
	return budget.Refused()
}

// exceedsShare returns the error for something that needs more memory than an account may hold.
func exceedsShare(a *budget.Account, what string) error {
	return &store.Error{
		Code: store.TooLarge,
		Msg:  fmt.Sprintf("the %s needs more than the %.3g MiB of memory that this node gives one client", what, float64(a.Share())/(1<<20)),
		Try:  "a smaller " + what + ", or a node with more memory",
	}
}

// maxFrame is how many bytes a bulk string has besides its value.
const maxFrame = len("$1048576\r\n\r\n")

// bulkSize returns the size of a bulk string with n bytes.
func bulkSize(n int) int { return len("$\r\n\r\n") + len(strconv.Itoa(n)) + n }

// answer is an encoded answer.
type answer struct {
	b     []byte
	resp3 bool
}

// need returns the memory to take for an answer, because the client may not read it for long. The first step is free.
func (a *answer) need() int64 { return int64(max(cap(a.b)-1, 0) / bulkStep * bulkStep) }

func (a *answer) prefixed(prefix byte, text string) {
	a.b = append(a.b, prefix)
	a.b = append(a.b, text...)
	a.b = append(a.b, '\r', '\n')
}

func (a *answer) number(prefix byte, n int64) {
	a.b = append(a.b, prefix)
	a.b = strconv.AppendInt(a.b, n, 10)
	a.b = append(a.b, '\r', '\n')
}

func (a *answer) status(text string) { a.prefixed('+', text) }
func (a *answer) ok()                { a.b = append(a.b, "+OK\r\n"...) }
func (a *answer) integer(n int64)    { a.number(':', n) }
func (a *answer) array(length int)   { a.number('*', int64(length)) }

// grow makes room for n more bytes. It doubles a large buffer, which append would copy more often.
func (a *answer) grow(n int) {
	if len(a.b)+n > cap(a.b) {
		a.b = slices.Grow(a.b, max(n, min(len(a.b), maxBytes-len(a.b))))
	}
}

func (a *answer) bulk(value []byte) {
	a.grow(len(value) + maxFrame)
	a.number('$', int64(len(value)))
	a.b = append(a.b, value...)
	a.b = append(a.b, '\r', '\n')
}

func (a *answer) text(value string) {
	a.number('$', int64(len(value)))
	a.b = append(a.b, value...)
	a.b = append(a.b, '\r', '\n')
}

// null is an absent value.
func (a *answer) null() {
	if a.resp3 {
		a.b = append(a.b, "_\r\n"...)
		return
	}
	a.b = append(a.b, "$-1\r\n"...)
}

// nullArray is an absent array.
func (a *answer) nullArray() {
	if a.resp3 {
		a.null()
		return
	}
	a.b = append(a.b, "*-1\r\n"...)
}

// valueOr is the value, or null if it was not found.
func (a *answer) valueOr(found bool, value []byte) {
	if found {
		a.bulk(value)
		return
	}
	a.null()
}

// dictionary begins a map with that many pairs. In RESP2 it is an array.
func (a *answer) dictionary(pairs int) {
	if a.resp3 {
		a.number('%', int64(pairs))
		return
	}
	a.array(2 * pairs)
}

// set begins a set. In RESP2 it is an array.
func (a *answer) set(length int) {
	if a.resp3 {
		a.number('~', int64(length))
		return
	}
	a.array(length)
}

// verbatim is text for people. In RESP2 it is a bulk string.
func (a *answer) verbatim(text string) {
	if !a.resp3 {
		a.text(text)
		return
	}
	a.number('=', int64(len("txt:")+len(text)))
	a.b = append(a.b, "txt:"+text+"\r\n"...)
}

// fail replaces the answer by an error.
func (a *answer) fail(err error) {
	a.b = a.b[:0]
	if cap(a.b) > bulkStep {
		a.b = nil
	}
	a.prefixed('-', oneLine(errorText(err)))
}

func oneLine(text string) string {
	return strings.Map(func(r rune) rune {
		if r == '\r' || r == '\n' {
			return ' '
		}
		return r
	}, text)
}

// errorText returns an error with the word by which clients recognize its kind.
func errorText(err error) string {
	if known, ok := errors.AsType[refusal](asRedis(err)); ok {
		return string(known)
	}
	if failed, ok := errors.AsType[script.Error](err); ok {
		return string(failed)
	}
	e := protocol.Served(err)
	text := kindOf(e) + " " + e.Error()
	if try := hint.Word(e, hint.Redis); try != "" {
		text = strings.TrimSuffix(text, ".") + "; try: " + try
	}
	return text
}

// kindOf returns UNKNOWN if a write may have been applied. After any other kind it was not applied.
func kindOf(e *store.Error) string {
	switch {
	case e.MaybeApplied():
		return "UNKNOWN"
	case e.Code == store.Unauthenticated:
		return "NOAUTH"
	case e.Reason == store.ReadOnly:
		return "READONLY"
	case e.Code == store.Denied:
		return "NOPERM"
	case e.Reason == store.KeyspaceFull: // as Redis does at maxmemory
		return "OOM"
	case e.Retryable():
		return "TRYAGAIN"
	}
	return "ERR"
}
