package main

import (
	"fmt"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

// done prints the result of one activity.
func (r *labRun) done(result lab.Result) {
	mark := " "
	if result.Tolerated != nil || !result.Held() {
		mark = r.app.mark(result.Held())
	}
	line := fmt.Sprintf("  %s %s%s", mark, pad(result.Name, 46), format.Duration(time.Duration(result.Duration*float64(time.Second))))
	r.say("%s  %s", pad(line, 58), result.Outline())
	if result.Tolerated != nil && !*result.Tolerated {
		r.say("      wanted %s", lab.Compact(result.Wanted))
	}
	if result.Exception != "" {
		r.say("      %s", result.Exception)
	}
	r.app.warnOfAnswerKeys(result.Warnings)
}

// proseWidth returns the number of characters in a line of prose: 96, unless the terminal is narrower.
func (a *app) proseWidth() int {
	const most = 96
	if out, ok := a.out.(*os.File); ok {
		if columns, _, err := term.GetSize(int(out.Fd())); err == nil && columns > 0 {
			return min(most, columns)
		}
	}
	return most
}

// prose prints a paragraph at the width of the terminal. Its first line begins with prefix, and the others
// are indented as far.
func (r *labRun) prose(prefix, text string) {
	r.say("%s", onScreen(r.app.out, wrap(prefix, text, r.app.proseWidth())))
}

// wrap breaks text into lines of at most width characters. The first line begins with prefix, and the others
// with as many spaces. A longer word gets a line of its own.
func wrap(prefix, text string, width int) string {
	var lines []string
	line, indent, empty := prefix, strings.Repeat(" ", utf8.RuneCountInString(prefix)), true
	for word := range strings.FieldsSeq(text) {
		if !empty && utf8.RuneCountInString(line+word) > width {
			lines, line = append(lines, strings.TrimRight(line, " ")), indent
		}
		line, empty = line+word+" ", false
	}
	return strings.Join(append(lines, strings.TrimRight(line, " ")), "\n")
}
