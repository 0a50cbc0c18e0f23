// Package format writes durations, counts, names and tables for people.
package format

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

// Duration returns a duration with two or three digits: 1.5ms, 250ms, 3.2s.
func Duration(d time.Duration) string {
	switch {
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1fms", float64(d)/float64(time.Millisecond))
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	default:
		return fmt.Sprintf("%.1fs", d.Seconds())
	}
}

// Milliseconds returns a duration in milliseconds, rounded to the microsecond, for JSON.
func Milliseconds(d time.Duration) float64 {
	return math.Round(float64(d)/float64(time.Microsecond)) / 1000
}

// Bytes returns a number of bytes in MiB, rounded up so that a few bytes do not look like none.
func Bytes[N int64 | uint64](bytes N) string {
	return fmt.Sprintf("%.1f MiB", math.Ceil(float64(bytes)*10/(1<<20))/10)
}

// Count returns a number with its noun: 1 node, 2 nodes.
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Times returns once, or the number of times.
func Times(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}

// List joins names for a sentence: n1, n2 and n3.
func List(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}

// Dash returns s, or a dash for an empty cell of a table.
func Dash(s string) string { return cmp.Or(s, "-") }

// NumberOrDash returns n for a cell of a table, or a dash if it is 0.
func NumberOrDash[N int | uint64](n N) string {
	if n == 0 {
		return "-"
	}
	return fmt.Sprint(n)
}

// Shorten returns a text as valid UTF-8. The bytes beyond limit are replaced by "…".
func Shorten[Text string | []byte](text Text, limit int) string {
	if len(text) > limit {
		return strings.ToValidUTF8(string(text[:limit]), "") + "…"
	}
	return strings.ToValidUTF8(string(text), "?")
}

// Quote returns a user's text for a message. A long text is shortened. It is quoted if it is empty, or has a space, a
// quote or a character that is not printable.
func Quote(text string) string {
	const longest = 100
	if len(text) > longest {
		text = Shorten(text, longest)
	}
	if quoted := strconv.Quote(text); len(quoted) > len(text)+2 || text == "" || strings.Contains(text, " ") {
		return quoted
	}
	return text
}

// ID returns the first eight characters of an ID that a user may have sent, as Quote does.
func ID(id string) string { return Quote(fmt.Sprintf("%.8s", id)) }

// Table writes rows in aligned columns; the first row is the header.
func Table(out io.Writer, rows [][]string) {
	var aligned strings.Builder
	w := tabwriter.NewWriter(&aligned, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	_ = w.Flush() // into memory
	for line := range strings.Lines(aligned.String()) {
		fmt.Fprintln(out, strings.TrimRight(line, " \n"))
	}
}
