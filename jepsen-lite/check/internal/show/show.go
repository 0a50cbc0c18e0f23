// Package show formats values, times and operations for the sentences of the checkers.
package show

import (
	"fmt"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/internal/isolation"
)

// Text formats a name or a value of the history. See [isolation.Show].
func Text(s string) string { return isolation.Show(s) }

// All formats a list of values, which may be empty.
func All(values []string) string {
	if len(values) == 0 {
		return "nothing"
	}
	out := make([]string, 0, len(values))
	for _, v := range values {
		out = append(out, Text(v))
	}
	return strings.Join(out, ", ")
}

// Count formats a number with a noun whose plural ends in s.
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Key formats a key, after its keyspace if it has one.
func Key(keyspace, key string) string {
	if keyspace == "" {
		return Text(key)
	}
	return Text(keyspace) + "/" + Text(key)
}

// Time formats a time since the start of the run.
func Time(t time.Duration) string { return fmt.Sprintf("%.3f s", t.Seconds()) }

// Before formats how much earlier something happened.
func Before(d time.Duration) string {
	switch {
	case d <= 0:
		return "before"
	case d < time.Millisecond:
		return fmt.Sprintf("%d µs before", d.Microseconds())
	case d < 10*time.Second:
		return fmt.Sprintf("%d ms before", d.Milliseconds())
	default:
		return fmt.Sprintf("%.1f s before", d.Seconds())
	}
}

// Read describes a read and its result.
func Read(op *history.Op) string {
	seen, _ := op.Seen()
	if op.Kind == history.CAS && op.OK() {
		return fmt.Sprintf("cas of %s at %s found %s", Key(op.Keyspace, op.Key), Time(op.Start), Text(op.Expect))
	}
	verb := "returned"
	if op.Kind == history.CAS {
		verb = "saw"
	}
	return fmt.Sprintf("%s of %s at %s %s %s", op.Kind, Key(op.Keyspace, op.Key), Time(op.Start), verb, All(seen))
}

// Write describes a write by its value or its operation.
func Write(op *history.Op) string {
	switch op.Kind {
	case history.Delete:
		return "delete " + Text(op.Call.Value)
	case history.Txn, history.Incr, history.DeletePrefix:
		return fmt.Sprintf("the %s of operation %d", op.Kind, op.ID)
	}
	return Text(op.Call.Value)
}

// Code formats the error code of an operation.
func Code(op *history.Op) string {
	if op.Code == "" {
		return "no code"
	}
	return Text(string(op.Code))
}
