package tidy

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// startProcesses lists the test files of the root module that may import os/exec. They need unexported names or
// run their own test binary. A plain go test skips their tests that start processes.
var startProcesses = []string{
	"cmd/kvctl/internal/supervisor/family_test.go",
	"cmd/kvctl/internal/supervisor/work_windows_test.go",
	"internal/link/linktest/namespaces.go",
	"internal/ops/localcluster/netns_test.go",
	"internal/ops/localcluster/registry_test.go",
	"internal/sys/osproc/osproc_test.go",
	"jepsen-lite/lab/mutants_test.go",
	"jepsen-lite/sim/mutants_test.go",
	"jepsen-lite/sim/trial_test.go",
}

func TestFirstTierStartsNoProcesses(t *testing.T) {
	for _, s := range sources(t) {
		firstTier := s.test() && !strings.HasPrefix(s.path, "tests/")
		if firstTier && s.imports["exec"] == "os/exec" && !slices.Contains(startProcesses, s.path) {
			t.Errorf("%s imports os/exec; move the test into the module tests", s.path)
		}
	}
}

// requirement matches a line of a require block, and captures the module and its version.
var requirement = regexp.MustCompile(`(?m)^\t(\S+) (v\S+)`)

// The second tier must test the versions that users get.
func TestTiersRequireTheSameVersions(t *testing.T) {
	versions := map[string]string{}
	for _, dir := range modules {
		for _, m := range requirement.FindAllStringSubmatch(read(t, filepath.Join(dir, "go.mod")), -1) {
			if other, ok := versions[m[1]]; ok && other != m[2] {
				t.Errorf("%s is required at %s and at %s", m[1], other, m[2])
			}
			versions[m[1]] = m[2]
		}
	}
}
