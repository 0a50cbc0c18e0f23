package tidy

import (
	"os/exec"
	"strings"
	"testing"
)

// helpsTests reports whether only tests and other such packages may import the package.
func helpsTests(pkg string) bool { return strings.HasSuffix(pkg, "test") || pkg == "jepsen-lite/sim" }

// never lists packages on which a package must not depend, not even indirectly. The rules for
// direct imports are those of depguard in .golangci.yml.
var never = map[string][]string{
	"store/cp": {"google.golang.org/grpc", module + "internal/protocol/kvpb"},
	"store/ap": {"google.golang.org/grpc", module + "internal/protocol/kvpb"},
	"client":   storage, "client/sessionhttp": storage, "client/sessiongrpc": storage, "client/clientprom": storage,
	"cmd/kvnode": checkers, "internal/server/nodeflags": checkers,
}

// checkers judge histories. A node does not need them.
var checkers = []string{"github.com/anishathalye/porcupine", module + "jepsen-lite/check"}

// storage are the libraries of a node that applications with the client do not need.
var storage = []string{
	"github.com/hashicorp/raft", "github.com/hashicorp/raft-boltdb", "github.com/hashicorp/memberlist",
	"github.com/cockroachdb/pebble", "go.etcd.io/bbolt",
	"go.opentelemetry.io/otel/sdk", // the application decides which spans are kept, and where
}

func TestOnlyTestsImportTestHelpers(t *testing.T) {
	for _, p := range packages(t) {
		if strings.HasPrefix(p.path(), "examples/") {
			continue // they start their own clusters with clienttest
		}
		for _, imported := range p.Imports {
			if ours(imported) && helpsTests(within(imported)) && !helpsTests(p.path()) {
				t.Errorf("%s imports %s, which is for tests", p.path(), imported)
			}
		}
	}
}

func TestPackagesHaveNoBannedDependencies(t *testing.T) {
	for _, p := range packages(t) {
		for _, banned := range never[p.path()] {
			for _, dep := range p.Deps {
				if dep == banned || strings.HasPrefix(dep, banned+"/") {
					t.Errorf("%s depends on %s", p.path(), dep)
				}
			}
		}
		if p.path() == "store" {
			for _, imported := range p.Imports {
				if first, _, _ := strings.Cut(imported, "/"); strings.Contains(first, ".") {
					t.Errorf("store imports %s; it is the standard library only", imported)
				}
			}
		}
	}
}

func TestDependenciesHoldNoEngine(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "-C", root, "list", "-deps", "./client").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, heavy := range []string{"hashicorp", "pebble", "bbolt", "memberlist", "dialkv/store/", "dialkv/internal/engine", "dialkv/internal/link"} {
		if strings.Contains(string(out), heavy) {
			t.Errorf("the client pulls in %s", heavy)
		}
	}
}

func TestEveryPackageHasAComment(t *testing.T) {
	for _, p := range packages(t) {
		if p.Doc == "" && len(p.GoFiles) > 0 {
			t.Errorf("%s has no package comment", p.path())
		}
	}
}

func TestNoPathHasInternalMoreThanTwice(t *testing.T) {
	for _, p := range packages(t) {
		if n := strings.Count(p.path()+"/", "internal/"); n > 2 {
			t.Errorf("%s has internal %d times", p.path(), n)
		}
	}
}
