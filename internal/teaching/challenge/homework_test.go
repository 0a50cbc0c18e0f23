package challenge

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// cheapestLevels has the answer to each variant of the built-in stories.
var cheapestLevels = map[string][]string{
	"cheapest-cart": {"monotonic", "strong", "eventual", "causal"},
	"cheapest-shop": {"read-your-writes", "monotonic", "strong", "eventual"},
}

func practiceSolutions(t *testing.T) submission {
	t.Helper()
	s, err := readSubmission(filepath.Join("testdata", "solutions.json"))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// allBuiltin returns a homework with all built-in challenges. fields are further lines of its file.
func allBuiltin(t *testing.T, name, fields string) Homework {
	t.Helper()
	text := fmt.Sprintf("name: week3\nchallenges: [%s]\n%s", strings.Join(Names(builtinChallenges(t)), ", "), fields)
	h, err := ParseHomework("week3.yaml", strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	h.Name = name
	return h
}

// homeworkSolutions returns the file of a student who has solved all built-in challenges in version 1 of the
// homework week3. Some solutions have needless actions.
func homeworkSolutions(t *testing.T, student string) submission {
	t.Helper()
	s, h := practiceSolutions(t), allBuiltin(t, "week3", "")
	s.Student, s.Homework = student, "week3"
	for i := range s.Attempts {
		a, c := &s.Attempts[i], h.Challenges[i]
		c.Title = strings.Join(nodes, " ") // the variant's title then has its order of the nodes
		variant, code := h.variantFor(c, student)
		a.Variant, a.Actions = code, renameActions(a.Actions, strings.Fields(variant.Title))
		if k := slices.IndexFunc(c.Variants, func(v Variant) bool { return v.Task == variant.Task }); k >= 0 {
			a.Actions[0].Level = cheapestLevels[c.Name][k]
		}
	}
	return s
}

func gradeHomework(t *testing.T, h Homework, s submission) (graded *Student) {
	t.Helper()
	text, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "work.json")
	write(t, path, string(text))
	linktest.Bubble(t, func(t *testing.T) {
		report, err := Grade(t.Context(), path, GradeOptions{Homework: h})
		if err != nil {
			t.Fatal(err)
		}
		graded = report.Students[0]
	})
	return graded
}

func TestHomeworkIsSolvedOnlyUnderItsOwnName(t *testing.T) {
	s := homeworkSolutions(t, "Bob 1002")
	for student, want := range map[string]Status{" bob  1002": Solved, "Ada 1001": Rejected} {
		s.Student = student
		for _, row := range gradeHomework(t, allBuiltin(t, "week3", ""), s).Rows {
			if row.Status != want {
				t.Errorf("%s: %+v", student, *row)
			}
		}
	}
}

// The variants differ in more than their codes.
func TestCopiedActionsDoNotSolveAnotherVariant(t *testing.T) {
	ada, bob := homeworkSolutions(t, "Ada 1001"), homeworkSolutions(t, "Bob 1002")
	bob.Attempts = bob.Attempts[:1]
	bob.Attempts[0].Actions = ada.Attempts[0].Actions
	if row := gradeHomework(t, allBuiltin(t, "week3", ""), bob).Rows[0]; row.Status != NotSolved {
		t.Errorf("%+v", *row)
	}
}

func TestFileMustBelongToTheHomework(t *testing.T) {
	relabelled := practiceSolutions(t)
	relabelled.Homework = "week3"
	for _, c := range []struct {
		homework, fields string
		file             submission
		reason           string
	}{
		{"week3", "", practiceSolutions(t), "not saved for the homework week3"},
		{"week3", "", relabelled, "not for this student's variant"},
		{"week3", "", homeworkSolutions(t, " "), "does not name its student"},
		{"week4", "", homeworkSolutions(t, "Ada"), "not saved for the homework week4"},
		{"week3", "version: 2", homeworkSolutions(t, "Ada"), "saved for another version"},
		{"", "", homeworkSolutions(t, "Ada"), "grade it with --homework"},
	} {
		s := gradeHomework(t, allBuiltin(t, c.homework, c.fields), c.file)
		if s.Count(Rejected) != len(s.Rows) || *s.Total != 0 || !strings.Contains(s.Rows[0].Reason, c.reason) {
			t.Errorf("got %+v, want %s", *s.Rows[0], c.reason)
		}
	}
}

// Files that students have saved depend on the selection.
func TestSelectionOfVariantsIsStable(t *testing.T) {
	c := builtinChallenge(t, "cheapest-shop")
	for _, want := range []struct {
		fields, student, code string
		variant               int
		order                 string
	}{
		{"", "Bob 1002", "c5ad14cded4a", 0, "n3 n1 n2"},
		{"", "Zoë", "8c833a7b1c2e", 2, "n2 n3 n1"},
		{"", "Zoe\u0308", "4f8c06a338ad", 3, "n1 n3 n2"},
		{"version: 2", "Zoe\u0308", "36e2281939a6", 3, "n1 n2 n3"},
	} {
		v, code := allBuiltin(t, "week3", want.fields).variantFor(c, want.student)
		if code != want.code || !reflect.DeepEqual(v, c.with(c.Variants[want.variant]).withNodes(strings.Fields(want.order))) {
			t.Errorf("%+v: got %s, %+v", want, code, v)
		}
	}
	if !reflect.DeepEqual(c, builtinChallenge(t, c.Name)) {
		t.Error("the challenge itself has changed")
	}
}

func TestFormsOfANameAreOneStudent(t *testing.T) {
	h, studentOf := allBuiltin(t, "week3", "version: 2"), map[string]string{}
	for _, forms := range [][]string{
		{"Zoë Müller", "Zoe\u0308 Mu\u0308ller", "ZOË\u00a0MÜLLER", "\u202aZoë Mül\u00adler\u200b"},
		{"Zoe Muller"},
		{"Nguyễn", "Nguye\u0302\u0303n", "Nguyê\u0303n"},
		{"김", "\u1100\u1175\u11b7"},
		{"s1002", "ｓ１００２"},
		{"O'Neil", "O’Neil"},
		{"ǰ", "J\u030c"},
	} {
		_, want := h.variantFor(h.Challenges[0], forms[0])
		if other, ok := studentOf[want]; ok {
			t.Errorf("%s is taken for %s", forms[0], other)
		}
		studentOf[want] = forms[0]
		for _, form := range forms {
			if _, code := h.variantFor(h.Challenges[0], form); code != want {
				t.Errorf("%+q and %+q have different variants", form, forms[0])
			}
		}
	}
}

func TestLevelFromPracticeSolvesNoVariant(t *testing.T) {
	for _, a := range practiceSolutions(t).Attempts {
		answers := cheapestLevels[a.Challenge]
		if a.Actions[0].Do != Choose {
			continue
		}
		if len(answers) == 0 || len(answers) != len(builtinChallenge(t, a.Challenge).Variants) {
			t.Errorf("%s has the answers %q", a.Challenge, answers)
		}
		if slices.Contains(answers, a.Actions[0].Level) {
			t.Errorf("%s: %s also solves a variant", a.Challenge, a.Actions[0].Level)
		}
	}
}

func TestHomeworkOfTheManual(t *testing.T) {
	dir, text := t.TempDir(), yamlAfter(t, "## Graded homework")
	file := filepath.Join(dir, "week3.yaml")
	write(t, filepath.Join(dir, "no-quorum.yaml"), example(t)+yamlAfter(t, "### Variants"))
	write(t, filepath.Join(dir, "unlimited.yaml"), strings.Replace(example(t), "max_actions: 3", "", 1))
	write(t, file, text)
	h, err := LoadHomework(file)
	want := []string{"stale-read", "never-stale", "cheapest-cart", "no-quorum"}
	if err != nil || h.Name != "week3" || !slices.Equal(Names(h.Challenges), want) || len(h.Files) != 2 {
		t.Fatalf("%+v: %v", h, err)
	}

	for _, c := range []struct{ old, new, want string }{
		{"name: week3", "", "week3.yaml:2: "},
		{"version: 2", "version: 3", "week3.yaml:2: version is 3"},
		{"no-quorum.yaml", "unlimited.yaml", "week3.yaml:7: the challenge no-quorum needs max_actions"},
		{"name:", "title:", `week3.yaml:1: the field "title" is not known here`},
		{"never-stale", "never", `week3.yaml:5: a built-in challenge is "never"; it must be one of: stale-read,`},
		{"never-stale", "stale-read", "week3.yaml:5: the homework has the challenge stale-read twice"},
		{"no-quorum.yaml", "absent.yaml", "week3.yaml:7: a challenge cannot be read"},
		{"no-quorum.yaml", "week3.yaml", `week3.yaml:3: the field "challenges" is not known here`},
		{text, "name: week3", "week3.yaml:1: challenges is required"},
	} {
		_, err := ParseHomework(file, strings.NewReader(strings.Replace(text, c.old, c.new, 1)))
		if err == nil || store.AsError(err).Code != store.Invalid || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %s", c.new, err, c.want)
		}
	}
}

func TestKindOfAFile(t *testing.T) {
	for text, want := range map[string]Kind{
		example(t): ChallengeFile, inUTF16(example(t)): ChallengeFile, "goal: 3": ChallengeFile,
		"challenges: []":      HomeworkFile,
		"task: t\nmethod: []": OtherFile, "title: t": OtherFile, "": OtherFile, "# goal": OtherFile, "[": OtherFile,
	} {
		if got := KindOf(strings.NewReader(text)); got != want {
			t.Errorf("%.40q: got %q, want %q", text, got, want)
		}
	}
}
