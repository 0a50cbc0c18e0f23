package tidy

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// layers has the layers of packages, from the bottom up. A package may import packages of lower
// layers, and those that sameLayer lists for it. An element may be a pattern of package path.
var layers = [][]string{
	0: {"store", "internal/testing/mutant", "internal/sys/oserr", "internal/sys/atomicfile", "internal/protocol/deadline", "internal/protocol/requestgroup", "internal/sys/recent", "internal/protocol/wire", "internal/protocol/wire/wiretest", "internal/link/internal/socket", "internal/text/format", "internal/text/hint", "internal/testing/browsertest", "jepsen-lite/internal/linearize"},
	1: {
		"internal/link", "internal/link/linktest", "internal/protocol/budget", "internal/security/certs", "internal/engine", "internal/protocol/backup", "internal/protocol/token", "internal/protocol/logpb", "internal/protocol/scan", "internal/protocol/kvpb", "internal/protocol/shard", "internal/observe/tracing", "internal/observe/tap",
		"jepsen-lite/report", "jepsen-lite/check", "jepsen-lite/history", "jepsen-lite/isolation", "jepsen-lite/jepsen",
	},
	2: {"internal/security/auth", "client/internal/health", "internal/protocol/multiplex", "store/cp", "store/ap", "store/ap/internal/causal", "membership", "store/storetest"},
	3: {"internal/ops/clusterstate", "client", "internal/server/rpc", "internal/server/node/internal/catalog", "internal/observe/telemetry"},
	4: {"cmd/kvctl/internal/kvbench", "cmd/kvctl/internal/doctor", "cmd/kvctl/internal/doctor/doctortest", "cmd/kvctl/internal/top", "internal/frontend/replies", "internal/frontend/gateway", "internal/frontend/webui", "internal/frontend/httpapi", "internal/frontend/httpapi/httpapitest", "internal/frontend/redis", "web", "client/sessionhttp", "client/sessiongrpc", "client/clientprom"},
	5: {"internal/server/nodeflags", "internal/server/node", "internal/frontend/webui/checkers", "internal/teaching/anomaly"},
	6: {"internal/ops/localcluster", "cmd/kvctl/internal/maelstrom", "jepsen-lite/workload", "jepsen-lite/nemesis"},
	7: {"client/clienttest", "jepsen-lite/scenario", "jepsen-lite/bugs", "jepsen-lite/lab", "internal/teaching/lessons", "internal/teaching/*"},
	8: {"cmd/kvnode", "cmd/kvctl", "cmd/kvctl/systemtest", "examples/*", "jepsen-lite/sim", "internal/teaching/site", "internal/testing/tidy"},
}

// sameLayer lists the imports that are allowed within a layer, which may also be indirect.
var sameLayer = map[string][]string{
	"internal/protocol/backup":              {"internal/protocol/logpb"},
	"internal/protocol/kvpb":                {"internal/protocol/shard", "internal/observe/tracing"},
	"internal/observe/tap":                  {"internal/observe/tracing"},
	"internal/link/linktest":                {"internal/link"},
	"jepsen-lite/report":                    {"jepsen-lite/check"},
	"jepsen-lite/check":                     {"jepsen-lite/history", "jepsen-lite/isolation"},
	"jepsen-lite/jepsen":                    {"jepsen-lite/check"},
	"jepsen-lite/bugs":                      {"jepsen-lite/scenario"},
	"store/ap":                              {"store/ap/internal/causal"},
	"internal/frontend/webui":               {"web", "internal/frontend/gateway"},
	"internal/frontend/httpapi":             {"internal/frontend/gateway", "internal/frontend/replies"},
	"internal/teaching/lessons":             {"jepsen-lite/lab", "internal/teaching/spacetime"},
	"internal/teaching/challenge":           {"jepsen-lite/lab", "internal/teaching/spacetime"},
	"internal/server/nodeflags":             {"internal/server/node"},
	"cmd/kvctl/internal/top":                {"cmd/kvctl/internal/doctor"},
	"cmd/kvctl/internal/doctor/doctortest":  {"cmd/kvctl/internal/doctor"},
	"internal/frontend/httpapi/httpapitest": {"internal/frontend/httpapi"},
}

// testHelpers are packages that only tests and other test helpers may import.
var testHelpers = []string{"internal/protocol/wire/wiretest", "internal/testing/browsertest", "internal/link/linktest", "store/storetest", "client/clienttest", "cmd/kvctl/internal/doctor/doctortest", "internal/frontend/httpapi/httpapitest", "jepsen-lite/sim"}

func helpsTests(path string) bool { return slices.Contains(testHelpers, path) }

// only lists the packages of this module that a package may import, if they are fewer than its
// layer allows.
var only = map[string][]string{
	"store":  {},
	"client": {"store", "internal/protocol/shard", "internal/protocol/token", "internal/protocol/kvpb", "internal/testing/mutant", "internal/protocol/backup", "internal/observe/tracing", "internal/observe/tap", "internal/protocol/deadline", "client/internal/health", "internal/protocol/multiplex", "internal/security/certs", "internal/protocol/wire", "internal/sys/atomicfile", "internal/sys/oserr", "internal/text/hint", "internal/protocol/scan"},
	// These packages use only the client's API that applications have.
	"client/sessionhttp":        {"store", "client", "internal/sys/recent"},
	"client/clientprom":         {"store", "client"},
	"client/sessiongrpc":        {"store", "client", "internal/protocol/kvpb"},
	"internal/frontend/httpapi": {"store", "client", "internal/frontend/gateway", "internal/frontend/replies", "internal/protocol/shard", "internal/text/format", "internal/protocol/budget", "internal/protocol/kvpb"},
}

// importers lists packages that only the given ones may import.
var importers = map[string][]string{
	"store/cp": {"internal/server/node"},
	"store/ap": {"internal/server/node"},
	// kvctl and the lessons pass the checkers to the web UI.
	"internal/frontend/webui/checkers": {"cmd/kvctl", "internal/teaching/lessons"},
}

// never lists packages on which a package must not depend, not even indirectly.
var never = map[string][]string{
	"store/cp": {"google.golang.org/grpc", module + "internal/protocol/kvpb"},
	"store/ap": {"google.golang.org/grpc", module + "internal/protocol/kvpb"},
	"client":   storage, "client/sessionhttp": storage, "client/sessiongrpc": storage, "client/clientprom": storage,
	"cmd/kvnode": checkers, "internal/server/nodeflags": checkers, "client/clienttest": checkers,
}

// checkers judge histories. A node does not need them.
var checkers = []string{"github.com/anishathalye/porcupine", module + "jepsen-lite/check"}

// storage are the libraries of a node that applications with the client do not need.
var storage = []string{
	"github.com/hashicorp/raft", "github.com/hashicorp/raft-boltdb", "github.com/hashicorp/memberlist",
	"github.com/cockroachdb/pebble", "go.etcd.io/bbolt",
	"go.opentelemetry.io/otel/sdk", // the application decides which spans are kept, and where
}

func layerOf(name string) (int, bool) {
	for layer, names := range layers {
		for _, pattern := range names {
			if ok, err := path.Match(pattern, name); ok && err == nil {
				return layer, true
			}
		}
	}
	return 0, false
}

// allowedInLayer reports whether sameLayer allows the import, directly or indirectly.
func allowedInLayer(from, to string) bool {
	return slices.ContainsFunc(sameLayer[from], func(next string) bool { return next == to || allowedInLayer(next, to) })
}

func TestImportsPointDown(t *testing.T) {
	for _, p := range packages(t) {
		from := p.path()
		layer, known := layerOf(from)
		if !known {
			t.Errorf("%s is a new package: add it to layers in internal/testing/tidy, and write a package comment", from)
			continue
		}
		for _, imported := range p.Imports {
			if !ours(imported) {
				continue
			}
			to := within(imported)
			below, _ := layerOf(to)
			switch {
			case helpsTests(to) && !helpsTests(from):
				t.Errorf("%s imports %s, which is for tests", from, to)
			case below > layer:
				t.Errorf("%s (layer %d) imports %s of the higher layer %d", from, layer, to, below)
			case below == layer && !allowedInLayer(from, to):
				t.Errorf("%s imports %s of its own layer, which sameLayer does not allow", from, to)
			}
			if allowed, limited := only[from]; limited && !slices.Contains(allowed, to) {
				t.Errorf("%s imports %s; of this module it may import only %v", from, to, allowed)
			}
			if allowed, limited := importers[to]; limited && !slices.Contains(allowed, from) {
				t.Errorf("%s imports %s, which only %v may", from, to, allowed)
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

func TestEveryPackageHasAComment(t *testing.T) {
	for _, p := range packages(t) {
		if p.Doc == "" && len(p.GoFiles) > 0 && !strings.HasSuffix(p.path(), "pb") {
			t.Errorf("%s has no package comment", p.path())
		}
	}
}
