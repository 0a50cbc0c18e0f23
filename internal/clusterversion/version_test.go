package clusterversion

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

func TestManualHasTheTable(t *testing.T) {
	page, err := os.ReadFile("../../docs/compatibility.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Cluster versions\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var got, want []string
	for _, row := range regexp.MustCompile(`(?m)^\| (\d+) \| ([^|]+) \|`).FindAllStringSubmatch(section, -1) {
		got = append(got, row[1]+": "+row[2])
	}
	for _, f := range table {
		want = append(want, fmt.Sprintf("%d: %s", f.since, f.text))
	}
	if !slices.Equal(got, want) {
		t.Errorf("docs/compatibility.md has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestTableIsInTheOrderOfVersions(t *testing.T) {
	last := First
	for _, f := range table {
		if f.since == First || f.since != last && f.since != last+1 {
			t.Errorf("%q has version %d, after a feature of version %d", f.text, f.since, last)
		}
		last = f.since
	}
}

// The steps are stored, and those up to 3 are also read by release 0.3.0.
func TestEachVersionIsPreparedBeforeItIsUsed(t *testing.T) {
	for step, want := range map[Step][2]Version{1: {1, 1}, 2: {1, 2}, 3: {2, 2}, 4: {2, 3}, 5: {3, 3}} {
		if got := [2]Version{step.Version(), step.Required()}; got != want {
			t.Errorf("step %d uses and requires the versions %v, want %v", step, got, want)
		}
	}
}

func TestOnlyACommandThatNeedsAFeatureIsRefused(t *testing.T) {
	prefix := store.Command{Op: store.DeletePrefix, Prefix: "a"}
	if !Refused(prefix, DeletePrefix.Refusal()) {
		t.Error("the refusal is not recognized")
	}
	if Refused(prefix, store.Invalid) || Refused(store.Command{Op: store.Put, Key: "a"}, store.Unsupported) {
		t.Error("another error is taken for a refusal")
	}
}
