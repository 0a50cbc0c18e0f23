package main

import (
	"archive/tar"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// downtime is the time between the kill of a fixture's nodes and the start of a test.
const downtime = time.Hour

// fixture is a copy of the files of a release, with their expected contents.
type fixture struct {
	dir     string
	killed  time.Time
	outputs []output
}

// output is a command of kvctl, with the lines of JSON that the release has printed for it.
type output struct {
	command string
	rows    []map[string]any
}

var fileArgument = regexp.MustCompile(`\bfiles/\S+`)

// openFixture reads base.txt, and extracts base.tar.gz into a new directory.
func openFixture(t *testing.T, base string) *fixture {
	f := &fixture{dir: t.TempDir()}
	if err := extract(base+".tar.gz", f.dir); err != nil {
		t.Fatal(err)
	}
	sections := strings.Split(textOfFile(t, base+".txt"), "\n$ ")
	var err error
	if f.killed, err = time.Parse("killed at "+time.RFC3339+"\n", sections[0]); err != nil {
		t.Fatal(err)
	}
	for _, section := range sections[1:] {
		command, text, _ := strings.Cut(section, "\n")
		command = fileArgument.ReplaceAllStringFunc(command, func(name string) string { return f.quoted(strings.TrimPrefix(name, "files/")) })
		f.outputs = append(f.outputs, output{command, parseRows(text)})
	}
	return f
}

func extract(file, dir string) error {
	compressed, err := os.Open(file)
	if err != nil {
		return err
	}
	defer compressed.Close()
	plain, err := gzip.NewReader(compressed)
	if err != nil {
		return err
	}
	for archive := tar.NewReader(plain); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		path := filepath.Join(dir, header.Name)
		if header.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o700)
		} else if data, readErr := io.ReadAll(archive); readErr != nil {
			err = readErr
		} else {
			err = os.WriteFile(path, data, 0o600)
		}
		if err != nil {
			return err
		}
	}
}

// path returns the path of a file that is not part of the cluster.
func (f *fixture) path(name string) string { return filepath.Join(f.dir, "files", name) }

// quoted is path for a command line.
func (f *fixture) quoted(name string) string { return "'" + f.path(name) + "'" }

// has reports whether the release has written a file. Early releases have no users and no backups.
func (f *fixture) has(name string) bool {
	_, err := os.Stat(f.path(name))
	return err == nil
}

// outputsOf returns the outputs of the commands that begin with one of the prefixes.
func (f *fixture) outputsOf(prefixes ...string) (found []output) {
	for _, o := range f.outputs {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(o.command, prefix) }) {
			found = append(found, o)
		}
	}
	return found
}

// parseRows returns the lines of a text that are objects of JSON.
func parseRows(text string) (rows []map[string]any) {
	for line := range strings.Lines(text) {
		var row map[string]any
		if json.Unmarshal([]byte(line), &row) == nil {
			rows = append(rows, row)
		}
	}
	return rows
}

func (o output) expect(term terminal) {
	term.t.Helper()
	if _, err := o.compare(term); err != nil {
		term.t.Error(err)
	}
}

// compare runs the command, and returns an error unless it prints the expected rows. It also returns the summary that
// follows the rows of a list.
func (o output) compare(term terminal) (summary map[string]any, err error) {
	said, _ := term.run(o.command + " -o json") // a verdict may be an error
	rows := parseRows(said)
	if n := len(rows); n > 0 && rows[n-1]["outcome"] == "ok" {
		summary, rows = rows[n-1], rows[:n-1]
	}
	if len(rows) != len(o.rows) || (len(rows) == 0 && summary == nil) {
		return nil, fmt.Errorf("kvctl %s prints %d rows, want %d:\n%.3000s", o.command, len(rows), len(o.rows), said)
	}
	for i, want := range o.rows {
		if !matches("", rows[i], want) {
			return nil, fmt.Errorf("kvctl %s prints\n%.3000s\nwant\n%v", o.command, fmt.Sprint(rows[i]), want)
		}
	}
	return summary, nil
}

// matches reports whether a value of JSON has all that a release has printed in a field. Objects may have more fields.
func matches(field string, got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		got, _ := got.(map[string]any)
		for field := range want {
			if !matches(field, got[field], want[field]) {
				return false
			}
		}
		return true
	case []any:
		got, _ := got.([]any)
		switch field { // there may be new checkers, and new built-in challenges
		case "checkers":
			return containsAll(got, slices.DeleteFunc(slices.Clone(want), judgesTheRun))
		case "challenges", "results":
			return containsAll(got, want)
		}
		return slices.EqualFunc(got, want, func(g, w any) bool { return matches(field, g, w) })
	case string:
		got, ok := got.(string)
		return ok && (got == want || fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(got))) == want)
	case float64:
		if got, ok := got.(float64); ok && (field == "remaining_ms" || field == "ttl_ms") {
			// On ap the downtime has passed, and on cp the TTL has restarted.
			return math.Abs(got-want) < float64(2*downtime.Milliseconds())
		}
	}
	return got == want
}

// judgesTheRun reports whether a checker needs more than the history, so that a replay may omit it.
func judgesTheRun(checker any) bool {
	name := checker.(map[string]any)["name"]
	return name == "nemesis" || name == "machine"
}

func containsAll(got, want []any) bool {
	for _, w := range want {
		if !slices.ContainsFunc(got, func(g any) bool { return matches("", g, w) }) {
			return false
		}
	}
	return true
}

// expectAmongMore is expect for a command that prints one object of lists, which may have more elements.
func (o output) expectAmongMore(term terminal) {
	term.t.Helper()
	said := term.must(o.command + " -o json")
	for field, want := range o.rows[0] {
		if got, _ := parseRows(said)[0][field].([]any); !containsAll(got, want.([]any)) {
			term.t.Errorf("kvctl %s prints\n%swant at least\n%v", o.command, said, want)
		}
	}
}
