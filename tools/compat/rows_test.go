package main

import (
	"strings"
	"testing"
)

func TestFirstDifferentRowIsReported(t *testing.T) {
	for _, c := range []struct{ before, after, want string }{
		{"a\nb\n", "a\nb\n", ""},
		{"a\nb\nc\n", "a\nx\ny\n", "release:  b\n  checkout: x"},
		{"a\nb\n", "a\n", "release:  b\n  checkout: no further row"},
		{"a\n", "a\nb\n", "release:  no further row\n  checkout: b"},
	} {
		got := strings.Join(firstDifference(c.before, c.after), "")
		if !strings.HasSuffix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%q and %q: got %q, want %q", c.before, c.after, got, c.want)
		}
	}
}

func TestOnlyEarlierReleasesMayHaveAnOldMessage(t *testing.T) {
	const old = `{"the group has no lease 12: it has ended and its keys are gone, or it was never granted here"}`
	for number, want := range map[string]string{
		"0.7.0": `{"lease 12 has expired, was revoked, or never existed in this group"}`,
		"0.8.0": old,
	} {
		if got := reword(release{number: number}, old); got != want {
			t.Errorf("release %s: got %s, want %s", number, got, want)
		}
	}
}
