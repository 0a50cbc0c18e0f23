package main

import (
	"strings"
	"testing"
)

func TestReleaseIsFoundByNumberAndByCommit(t *testing.T) {
	for name, want := range map[string]string{
		"0.1.0": "0.1.0", "v0.6.0": "0.6.0", "c59d02f": "0.7.0", "c59d02ffca2242c574322ed05133411bdda83d8e": "0.7.0",
		"": "", "c59d02": "", "0.7": "", "0.0.0": "",
	} {
		if got, err := findRelease(releases, name); got.number != want || (err != nil) != (want == "") {
			t.Errorf("%q is release %q, want %q: %v", name, got, want, err)
		}
	}
}

func TestMissingHistoryFailsWithTheCommandThatFetchesIt(t *testing.T) {
	_, err := lastRelease().source(t.Context(), t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "git fetch origin "+lastRelease().commit) {
		t.Errorf("got %v", err)
	}
}
