package codetour

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the current excerpts into the chapters")

var root = filepath.Join("..", "..", "..")

// maxLines limits the source that one chapter shows.
const maxLines = 200

var (
	goBlock = regexp.MustCompile("(?s)```go\n(.*?)```")
	// declarationLink matches a link to a file whose text is a name, such as [`Replica.Read`](../store/cp/read.go).
	declarationLink = regexp.MustCompile("\\[`([\\w.]+)`\\]\\(\\.\\./([^)]+\\.go)\\)")
	numberedBug     = regexp.MustCompile(`mutant\.M\d+`)
	experimentBug   = regexp.MustCompile(`(?m)^\$ KV_MUTANT=(\w+) `)
)

func forEachChapter(t *testing.T, test func(t *testing.T, path, text string)) {
	paths, err := filepath.Glob(filepath.Join(root, "docs", "code-tour-*.md"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("found %d chapters: %v", len(paths), err)
	}
	for _, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			test(t, path, string(text))
		})
	}
}

// codeOf returns all Go code that a page shows.
func codeOf(text string) (code string) {
	for _, m := range goBlock.FindAllStringSubmatch(text, -1) {
		code += m[1]
	}
	return code
}

func TestExcerptsAreCurrent(t *testing.T) {
	forEachChapter(t, func(t *testing.T, path, text string) {
		current, err := withExcerpts(root, text)
		switch {
		case err != nil:
			t.Error(err)
		case current == text:
		case *rewrite:
			if err := os.WriteFile(path, []byte(current), 0o644); err != nil {
				t.Error(err)
			}
		default:
			t.Error("an excerpt is out of date: run go generate ./internal/teaching/codetour, and check the text around it")
		}
	})
}

func TestChaptersShowLittleAndOnlyRealSource(t *testing.T) {
	forEachChapter(t, func(t *testing.T, _, text string) {
		lines := strings.Count(codeOf(text), "\n")
		t.Logf("%d lines of source", lines)
		if lines == 0 || lines > maxLines {
			t.Errorf("the chapter must show 1 to %d lines", maxLines)
		}
		if code := codeOf(excerptSection.ReplaceAllString(text, "")); code != "" {
			t.Errorf("this code is not an excerpt:\n%s", code)
		}
	})
}

func TestLinksNameDeclarationsOfTheirFiles(t *testing.T) {
	forEachChapter(t, func(t *testing.T, _, text string) {
		for _, m := range declarationLink.FindAllStringSubmatch(text, -1) {
			if _, err := excerpt(filepath.Join(root, m[2]), []string{m[1]}); err != nil {
				t.Error(err)
			}
		}
	})
}

// TestMutantsOfTheCodeTourAreCaught in tests/system runs the experiments.
func TestAnExperimentTurnsOnABugThatItsChapterShows(t *testing.T) {
	forEachChapter(t, func(t *testing.T, _, text string) {
		code := codeOf(text)
		shown := func(m []string) bool { return strings.Contains(code, "mutant."+m[1]) }
		if !slices.ContainsFunc(experimentBug.FindAllStringSubmatch(text, -1), shown) {
			t.Error("no experiment turns on a planted bug of the excerpts")
		}
		if bug := numberedBug.FindString(code); bug != "" {
			t.Errorf("an excerpt has %s: give that bug an alias in internal/testing/mutant", bug)
		}
	})
}
