package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// operation is an operation of dialkv and the equivalent operation of a peer.
type operation struct {
	ours, theirs string // as the table calls them
	dialkv, peer product
	request      method
	kind         kind
}

var operations = withRelease(map[string]operation{
	"put":            {"put", "put", cp, etcdCluster, put, timed},
	"strong":         {"strong get", "linearizable get", cp, etcdCluster, get, timed},
	"stale":          {"eventual get", "serializable get", cp, etcdCluster, staleGet, timed},
	"local-put":      {"ap put, w=local", "SET", ap, redisAlone, put, timed},
	"replicated-put": {"ap put, w=local", "SET with two replicas", ap, redisReplicated, put, timed},
	"eventual":       {"ap eventual get", "GET", ap, redisAlone, staleGet, timed},

	"many-put":   {"put", "put with a hundredth of the keys", cp, cp, put, scaled},
	"long-put":   {"long run of puts", "put", cp, etcdCluster, put, sustained},
	"warm-stale": {"warm eventual get", "serializable get", cp, etcdCluster, staleGet, warmed},
	"queue":      {"first key after deletes", "first key without deletes", cp, cp, scanFirst, queued},
	"ap-queue":   {"ap first key after deletes", "ap first key without deletes", ap, ap, scanFirst, queued},

	"tls-put":    {"put with TLS and users", "put without TLS", secured, cp, put, timed},
	"tls-strong": {"strong get with TLS and users", "strong get without TLS", secured, cp, get, timed},
	"tls-stale":  {"eventual get with TLS and users", "eventual get without TLS", secured, cp, staleGet, timed},

	"groups-put":    {"put into 16 groups", "put into one group", sharded("cp", 16), sharded("cp", 1), put, timed},
	"groups-ap-put": {"ap put into 16 groups", "ap put into one group", sharded("ap", 16), sharded("ap", 1), put, timed},
	"groups-strong": {"strong get from 16 groups", "strong get from one group", sharded("cp", 16), sharded("cp", 1), get, timed},

	"grow":      {"put into 16 groups", "put on 3 nodes", sharded("cp", 16), itself, put, growing},
	"ap-grow":   {"ap put into 16 groups", "ap put on 3 nodes", sharded("ap", 16), itself, put, growing},
	"backup":    {"put", "put without a backup", cp, itself, put, saving},
	"ap-backup": {"ap put", "ap put without a backup", ap, itself, put, saving},
	"import":    {"kvctl import", "kvctl bench --op put", cp, itself, put, importing},
	"ap-import": {"kvctl import into ap", "kvctl bench --op put", ap, itself, put, importing},

	"reshard":    {"put while 1 group becomes 8", "", cp, product{}, put, resharding},
	"ap-reshard": {"ap put while 1 group becomes 8", "", ap, product{}, put, resharding},

	"mode-put":  {"ap put, w=local", "cp put", ap, cp, put, timed},
	"redis-get": {"ap GET in pipelines of 16", "ap get of the Go client", product{"dialkv", startPipelineService}, ap, defaultGet, timed},

	"locks": {"lock and unlock with redsync", "put", product{"dialkv", startLockService}, cp, put, timed},

	"watch":         {"events for 1 000 watches of a prefix", "watch", cp, etcdCluster, put, watchingAll},
	"ap-watch":      {"ap events for 1 000 watches of a prefix", "watch", ap, etcdCluster, put, watchingAll},
	"watch-each":    {"events for a watch of each key", "watch", cp, etcdCluster, put, watchingEach},
	"ap-watch-each": {"ap events for a watch of each key", "watch", ap, etcdCluster, put, watchingEach},
	"watch-idle":    {"put beside 5 000 idle watches", "put without watches", cp, cp, put, watchingNone},
	"ap-watch-idle": {"ap put beside 5 000 idle watches", "ap put without watches", ap, ap, put, watchingNone},

	"scan":        {"scan of 100 keys", "range", cp, etcdCluster, scanShort, timed},
	"ap-scan":     {"ap scan of 100 keys", "range", ap, etcdCluster, scanShort, timed},
	"scan-all":    {"scan", "range", cp, etcdCluster, scanAll, ranging},
	"ap-scan-all": {"ap scan", "range", ap, etcdCluster, scanAll, ranging},
	"count":       {"count", "count", cp, etcdCluster, countAll, ranging},
	"ap-count":    {"ap count", "count", ap, etcdCluster, countAll, ranging},

	"lock":        {"lock and unlock, a lock each", "mutex", cp, etcdCluster, lockOwn, timed},
	"lock-shared": {"lock and unlock, one lock", "mutex", cp, etcdCluster, lockShared, timed},
	"update":      {"Update of one key", "STM", cp, etcdCluster, updateShared, timed},
	"txn":         {"transaction of ten puts", "transaction", cp, etcdCluster, putTxn, timed},
	"keep-alive":  {"keep-alive", "keep-alive", cp, etcdCluster, keepAlive, timed},
	"ttl-put":     {"put with a TTL", "grant and put", cp, etcdCluster, putWithTTL, timed},

	"space":    {"load and overwrite", "put", cp, etcdCluster, put, space},
	"ap-space": {"ap load and overwrite", "", ap, product{}, put, space},
	"large":    {"put with --memory " + memoryLimit, "put with a tenth of the keys", limited, limited, put, large},
})

// releasePrefix begins the name of an operation whose peer is the last release.
const releasePrefix = "release-"

// withRelease adds a comparison with the last release for each operation that runs beside another system. The
// release runs the nodes of the peer; the client is always that of this checkout.
func withRelease(ops map[string]operation) map[string]operation {
	all := maps.Clone(ops)
	for name, op := range ops {
		if op.peer.start == nil && op.kind != space || op.peer.name == op.dialkv.name && op.kind != timed {
			continue // it compares two loads
		}
		op.theirs = op.ours
		op.peer = product{release, func(ctx context.Context, p programs, dir string) (system, error) {
			return op.dialkv.start(ctx, programs{current: p.released}, dir)
		}}
		all[releasePrefix+name] = op
	}
	return all
}

// product is a system that can be started in an empty directory.
type product struct {
	name  string
	start func(ctx context.Context, p programs, dir string) (system, error)
}

// memoryLimit is --memory of the nodes in the large case.
const memoryLimit = "1GiB"

var (
	cp      = product{"dialkv", cluster{mode: "cp"}.start}
	ap      = product{"dialkv", cluster{mode: "ap"}.start}
	secured = product{"dialkv", cluster{mode: "cp", secured: true}.start}
	limited = product{"dialkv", cluster{mode: "cp", memory: memoryLimit}.start}
	itself  = product{name: "dialkv"} // the row's own cluster at another time

	etcdCluster     = product{"etcd", startEtcd}
	redisAlone      = product{"Redis", redisReplicas(0).start}
	redisReplicated = product{"Redis", redisReplicas(2).start}
)

// sharded returns a cluster whose keyspace has so many groups, and is used by a single Go client.
func sharded(mode string, groups int) product {
	return product{"dialkv", cluster{mode: mode, groups: groups}.start}
}

// kind is the way in which a row is measured.
type kind int

const (
	timed        kind = iota // rounds of a fixed time, on keys that were written before
	space                    // one run that puts each key twice, and a wait
	large                    // as timed, but the peer has a tenth of the keys, and a node is killed at the end
	sustained                // one run with half as many requests as keys, which lasts for several cycles of compactions
	scaled                   // as sustained, but the peer has a hundredth of the keys
	warmed                   // as timed, after a long run and a read of all keys at each server
	queued                   // as timed, after the keys were deleted and one was put after them; the peer gets only that one
	growing                  // a steady rate while three nodes become six, and afterwards: two rows
	saving                   // a steady rate during backups
	importing                // one import of a file with a row for each key
	resharding               // a steady rate during one migration; a second row has a hundredth of the keys
	ranging                  // as timed, but each request reads all keys
	watchingAll              // as timed, with watches that each follow all keys; their events are measured
	watchingEach             // as watchingAll, with one watch for each key
	watchingNone             // as timed, with watches of other keys, which the peer does not have
)

// measuresEvents reports whether the figures of a row are those of events, and not of requests.
func (k kind) measuresEvents() bool { return k == watchingAll || k == watchingEach }

// defaultValue returns the size of values if -value is not given.
func (k kind) defaultValue() string {
	if k == space {
		return "4KiB"
	}
	return "256"
}

// usualKeys is the number of keys of most rows.
const usualKeys = 10_000

// defaultKeys returns the number of keys if -keys is not given.
func (k kind) defaultKeys(value int) int {
	switch k {
	case space:
		return 125_000
	case large:
		return 10_000_000
	case ranging:
		return min(100_000, 250<<20/value)
	case watchingEach:
		return min(5000, 250<<20/value)
	case saving:
		return min(200_000, 1<<30/value)
	case queued:
		return 20_000
	case importing, resharding, sustained, scaled, warmed:
		return min(1_000_000, 1<<30/value)
	}
	return min(usualKeys, 250<<20/value) // more data would take long to write
}

// explain lists the operations for the help.
func explain() string {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(operations)) {
		if strings.HasPrefix(name, releasePrefix) {
			continue
		}
		op := operations[name]
		line := fmt.Sprintf("  %-17s %s", name, op.ours)
		if op.peer.name != "" {
			line += fmt.Sprintf(", beside %s's %s", op.peer.name, op.theirs)
		}
		lines = append(lines, line)
	}
	lines = append(lines, fmt.Sprintf("  %-17s OP beside the same at %s; not for grow, backup, import, large, many-put, queue and watch-idle", releasePrefix+"OP", release))
	return strings.Join(lines, "\n")
}
