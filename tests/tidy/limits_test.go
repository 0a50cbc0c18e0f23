package tidy

import (
	"go/ast"
	"go/token"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	nodeDir    = "internal/server/node"
	catalogDir = nodeDir + "/internal/catalog"
	tokenDir   = "internal/protocol/token"
	cpStateDir = "store/cp/internal/kvstate"
	apStateDir = "store/ap/internal/state"
)

// statedLimits lists, for each page, the passages that state limits. Each # in a text stands for a number
// with an optional unit. names has the constants that these must equal, which the package in dir declares.
var statedLimits = map[string][]struct{ text, dir, names string }{
	"README.md": {
		{"Values are limited to #, keys to #,", "store", "MaxValue MaxKey"},
		{"a keyspace to # groups", "internal/shard", "MaxGroups"},
	},
	"docs/concepts.md": {
		{"split into up to # **groups**", "internal/shard", "MaxGroups"},
		{"Members and fields are UTF-8 with at most #.", "store", "MaxField"},
	},
	"docs/guarantees.md": {
		{"(# in the default session)", tokenDir, "Large"},
		{"| `lww`, `siblings` | # concurrent values, # in total", apStateDir, "maxSiblings maxSiblingBytes"},
		{"| # members or fields, # in total", "store", "MaxFields MaxValue"},
	},
	"docs/go-client.md": {
		{"has deleted more than # keys, or # of keys", cpStateDir, "maxEvents maxEventBytes"},
		{"up to # reads or writes concurrently", "client", "MaxBatch"},
		{"a token has at most # characters", tokenDir, "MaxString"},
		{"`LastSeen` caches # responses, up to #.", "client", "maxSeen maxSeenBytes"},
	},
	"docs/lessons.md": {
		{"the last # entries of its log", "internal/observe/inside", "MaxEntries"},
		{"up to # siblings with", "internal/observe/inside", "MaxSiblings"},
	},
	"docs/growing.md": {
		{"# with `kvctl cluster start`", "internal/ops/localcluster", "MaxNodes"},
		{"| groups per keyspace | # |", "internal/shard", "MaxGroups"},
		{"| replicas per group | # |", catalogDir, "maxReplicas"},
		{"(metrics.md) | # per node |", nodeDir, "maxGroups"},
		{"| node or keyspace name | # bytes |", "store", "MaxName"},
		{"| key size, value size | #, # |", "store", "MaxKey MaxValue"},
		{"# comparisons and # steps in each branch", "store", "MaxTxnSteps MaxTxnSteps"},
		{"steps in each branch; #,", "store", "MaxRequest"},
		{"| scan page | # items |", "store", "MaxPage"},
		{"| unfinished scans | # per replica", "internal/engine", "MaxPins"},
		{"| key TTL | #, and at least # |", "store", "MaxKeyTTL MinKeyTTL"},
		{"| lease TTL | #, and at least # |", "store", "MaxTTL MinTTL"},
		{"keys with a TTL | # |", cpStateDir, "maxLeases"},
		{"| keys per lease | # of", cpStateDir, "maxLeaseKeys"},
		{"the nth key may have # / n", cpStateDir, "leaseKeyBytes"},
		{"a transaction compares | # together", "store", "MaxTxnCompared"},
		{"of a gRPC request | # together", "internal/protocol", "MaxElements"},
		{"| roles | #, of which a user may have # besides", catalogDir, "maxRoles maxUserRoles"},
		{"| network fault rules | # per node |", nodeDir + "/internal/admin", "maxRules"},
		{"| write sessions per cp group | #;", cpStateDir, "MaxSessions"},
		{"per ap key | #, and # together", apStateDir, "maxSiblings maxSiblingBytes"},
		{"| #, of # each; with their values # together |", "store", "MaxFields MaxField MaxValue"},
		{"| session token | #;", tokenDir, "MaxBytes"},
		{"in the catalog | # in # records |", catalogDir, "maxFloorBytes maxFloorRecords"},
		{"| users | #, with # tokens each |", catalogDir, "maxUsers maxTokens"},
		{"| grants per role | # |", catalogDir, "maxGrants"},
		{"| watches | # per node |", "internal/server/rpc", "maxWatches"},
		{"the topology | #; # for a `Read`", "internal/protocol", "MaxMessage MaxAnswer"},
	},
	"docs/kvctl.md": {
		{"up to # keys of one keyspace", "client", "MaxBatch"},
		{"The limit is # statements of each kind and #.", "store", "MaxTxnSteps MaxRequest"},
		{"keeps # snapshots per group", "internal/engine", "MaxPins"},
	},
	"docs/running.md": {
		{"| # for a gRPC stream,", "internal/server/rpc", "maxInFlight"},
		{"Redis connection, # for the HTTP API |", "internal/frontend/httpapi", "maxRequests"},
		{"| # more than the HTTP watches", "internal/frontend/httpapi", "maxTransfers"},
		{"**The default** is #.", "internal/server/nodeflags", "maxDefaultMemory"},
		{"**The minimum** is #.", nodeDir, "MinMemory"},
		{"`--max-requests` | # |", nodeDir, "maxRequests"},
		{"in-flight writes larger than # |", "internal/admission", "Small"},
		{"| `unidentified` | # that", "internal/link", "maxUnidentified"},
		{"| `nodes`, `gossip` | # each,", "internal/link", "maxGreeting"},
		{"| `clients` | # |", "internal/link", "maxClients"},
		{"| `api` | # to #,", nodeDir + "/internal/frontends", "minAPIConns maxAPIConns"},
		{"| `redis` | # |", "internal/frontend/redis", "MaxConns"},
		{"Its first # do not count", "internal/budget", "Small"},
	},
	"SECURITY.md": {
		{"keeps at most # views", "internal/engine", "MaxPins"},
		{"until it has written # since", "internal/engine", "maxStallBytes"},
		{"Messages of up to # need none", "internal/admission", "Small"},
		{"transferred less than # in", "internal/sys/stall", "Large"},
		{"gRPC call are limited to #.", "internal/server/rpc/internal/meter", "maxHeaders"},
	},
}

// quantityPattern matches a number of the manual, and captures its digits and its unit.
const quantityPattern = `(\d+(?:,\d{3})*)(?: (KiB|MiB|GiB|ms|days|years))?`

// unitValues has the units of the manual, and those of package time in which constants are written.
var unitValues = map[string]int64{
	"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30,
	"ms": int64(time.Millisecond), "days": int64(24 * time.Hour), "years": int64(365 * 24 * time.Hour),
	"time.Millisecond": int64(time.Millisecond), "time.Hour": int64(time.Hour),
}

func TestDocsStateTheLimitsOfTheCode(t *testing.T) {
	for page, limits := range statedLimits {
		text := strings.Join(strings.Fields(read(t, filepath.Join(root, page))), " ")
		for _, limit := range limits {
			pattern := strings.ReplaceAll(regexp.QuoteMeta(limit.text), "#", quantityPattern)
			match := regexp.MustCompile(pattern).FindStringSubmatch(text)
			if match == nil {
				t.Errorf("%s does not have the text %q", page, limit.text)
				continue
			}
			for i, name := range strings.Fields(limit.names) {
				digits, unit := match[2*i+1], match[2*i+2]
				stated := parseInteger(t, strings.ReplaceAll(digits, ",", "")) * unitValues[unit]
				if want := constantValue(t, limit.dir, name); stated != want {
					t.Errorf("%s: %q states %d, but %s of %s is %d", page, match[0], stated, name, limit.dir, want)
				}
			}
		}
	}
}

// constantValue returns the value of an integer constant of the package in dir. It reads the source, because
// most limits are not exported.
func constantValue(t *testing.T, dir, name string) int64 {
	t.Helper()
	for _, s := range sources(t) {
		if s.dir() != dir || s.test() {
			continue
		}
		if expr := s.constant(name); expr != nil {
			return s.evaluate(t, expr)
		}
	}
	t.Fatalf("%s has no constant %s", dir, name)
	return 0
}

// constant returns the expression that defines a top-level constant of the file, or nil.
func (s source) constant(name string) ast.Expr {
	for _, decl := range s.file.Decls {
		group, ok := decl.(*ast.GenDecl)
		if !ok || group.Tok != token.CONST {
			continue
		}
		for _, spec := range group.Specs {
			constants := spec.(*ast.ValueSpec)
			for i, expr := range constants.Values {
				if constants.Names[i].Name == name {
					return expr
				}
			}
		}
	}
	return nil
}

// evaluate returns the value of a constant integer expression of the file.
func (s source) evaluate(t *testing.T, expr ast.Expr) int64 {
	t.Helper()
	switch e := expr.(type) {
	case *ast.BasicLit:
		return parseInteger(t, e.Value)
	case *ast.ParenExpr:
		return s.evaluate(t, e.X)
	case *ast.Ident:
		return constantValue(t, s.dir(), e.Name)
	case *ast.SelectorExpr:
		importPath, name, _ := s.uses(e)
		if ours(importPath) {
			return constantValue(t, within(importPath), name)
		}
		if unit, ok := unitValues[importPath+"."+name]; ok {
			return unit
		}
	case *ast.BinaryExpr:
		x, y := s.evaluate(t, e.X), s.evaluate(t, e.Y)
		switch e.Op {
		case token.ADD:
			return x + y
		case token.MUL:
			return x * y
		case token.QUO:
			return x / y
		case token.SHL:
			return x << y
		}
	}
	t.Fatalf("%s: the test cannot evaluate this expression", s.at(expr))
	return 0
}

func parseInteger(t *testing.T, text string) int64 {
	t.Helper()
	n, err := strconv.ParseInt(text, 0, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
