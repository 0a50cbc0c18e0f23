package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestGradeUsesTheTeachersChallenge(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"mine.yaml": "name: mine\ntitle: t\ntask: t\nhint: h\nkeyspace: {name: k, mode: ap}\nkeys: [{name: k/a, values: [v]}]\n" +
			"clients: [{name: Ada, node: n1}]\nallow: [put]\nlevels: [eventual]\ngoal: [{put: {}, missing: m}]\n",
		"ada.json":   `{"student": "=Ada\u001b[2J", "attempts": [{"challenge": "mine", "actions": [{"do": "put", "client": "Ada"}]}]}`,
		"bob.json":   "not JSON",
		"grades.csv": "of an earlier run",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	csv := filepath.Join(dir, "grades.csv")
	for output, wants := range map[string][]string{
		"table": {"1 of 11", "bob.json: rejected: the file is not JSON"},
		"json":  {`"solved"`, `"rejected"`},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			a, stdout, stderr := quiet(nil)
			status := a.execute(t.Context(), []string{"lab", "grade", dir, "--csv", csv, "--challenge", filepath.Join(dir, "mine.yaml"), "-o", output})
			out := stdout.String()
			if status != 0 || !strings.Contains(out, wants[0]) || !strings.Contains(out, wants[1]) || strings.Contains(out, "\x1b") {
				t.Errorf("status %d\n%s%s", status, out, stderr)
			}
		})
	}
	// The header, eleven challenges of Ada, and the file of Bob.
	if text, err := os.ReadFile(csv); err != nil || strings.Count(string(text), "\n") != 13 || !strings.Contains(string(text), "ada.json,'=Ada\uFFFD[2J,mine,solved,1,") {
		t.Errorf("%v\n%s", err, text)
	}
}

func TestChallengeCommandsRefuseBadArguments(t *testing.T) {
	dir := t.TempDir()
	for want, args := range map[string][]string{
		"has no files":               {"lab", "grade", dir},
		"absent cannot be read":      {"lab", "grade", filepath.Join(dir, "absent")},
		"its directory must exist":   {"lab", "grade", dir, "--csv", filepath.Join(dir, "absent", "grades.csv")},
		"a challenge cannot be read": {"lab", "grade", dir, "--challenge", filepath.Join(dir, "absent.yaml")},
		"--challenge needs the page": {"demo", "--tour", "--challenge", "mine.yaml"},
	} {
		a, _, stderr := quiet(nil)
		if status := a.execute(t.Context(), args); status == 0 || !strings.Contains(stderr.String(), want) {
			t.Errorf("%q: status %d\n%s", args, status, stderr)
		}
	}
}
