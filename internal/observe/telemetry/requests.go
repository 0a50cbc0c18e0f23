package telemetry

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/observe/window"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/store"
)

// The metrics of requests.
var (
	requests       = Define("counter", "kv_node_requests_total", "Completed requests.", "keyspace", "op", "level", "outcome")
	requestSeconds = Define("histogram", "kv_node_request_seconds", "Request latency.", "op", "level")
	shed           = Define("counter", "kv_node_shed_total", "Requests rejected as Overloaded.", "keyspace", "op", "limit")
	recentShed     = Define("gauge", "kv_node_recent_shed", "Requests rejected as Overloaded in the last 5 minutes.", "limit")
	failures       = Define("counter", "kv_node_errors_total", "Failed requests.", "keyspace", "code")
	fullQuota      = Define("counter", "kv_node_quota_rejections_total", "Writes rejected because the keyspace has reached its quota.", "keyspace")
)

const (
	// maxKeyspaces is how many keyspaces are counted by name. Others are counted as otherKeyspace;
	// names of keyspaces begin with a letter or a digit.
	maxKeyspaces  = 100
	otherKeyspace = "_other"
	// noKeyspace counts requests for keyspaces that do not exist.
	noKeyspace = "_none"
)

// ops are the operations that are counted by name, as in rpc.Served. All others are "other".
var ops = [...]string{"get", "scan", "put", "cas", "delete", "delete-prefix", "incr", "set-ttl", "remove-ttl", "txn", "lease-grant", "lease-keepalive", "lease-revoke", "open-session", "close-session", "other"}

// outcomes are the outcomes of requests.
var outcomes = [...]store.Outcome{store.OK, store.Failed, store.Unclear}

// limits are the limits that refuse requests: those of the node, as in rpc.Served, and the queues
// of its replicas.
var limits = [...]string{"requests", "rate", "memory", "latency", "queue"}

const numLevels = int(store.Strong) + 1

// bounds are the limits of the latency buckets: a read from memory takes about 20 µs, and nobody
// waits longer than 10 s.
var bounds = [...]time.Duration{
	50 * time.Microsecond, 100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second,
}

// Requests counts the reads and writes that a node serves. It is called for each of them, so it
// neither waits nor allocates, unless the request was rejected.
type Requests struct {
	other tally // of the keyspaces beyond maxKeyspaces

	adding    sync.Mutex
	keyspaces atomic.Pointer[map[string]*tally] // replaced as a whole

	latency [len(ops)][numLevels]latency
	shed    [len(limits)]window.Counter // of all keyspaces
}

// latency is a histogram. That of Prometheus takes twice as long for each observation.
type latency struct {
	within [len(bounds) + 1]atomic.Uint64 // each of what the bounds before it do not take
	sum    atomic.Int64                   // nanoseconds
}

func (l *latency) observe(took time.Duration) {
	i, _ := slices.BinarySearch(bounds[:], took)
	l.within[i].Add(1)
	l.sum.Add(int64(took))
}

func (l *latency) collect(out Scrape, labels ...string) {
	within, count := make(map[float64]uint64, len(bounds)), uint64(0)
	for i := range l.within {
		count += l.within[i].Load()
		if i < len(bounds) {
			within[bounds[i].Seconds()] = count
		}
	}
	if count > 0 {
		out.PutHistogram(requestSeconds, count, time.Duration(l.sum.Load()).Seconds(), within, labels...)
	}
}

// tally has the counts of one keyspace.
type tally struct {
	ended  [len(ops)][numLevels][len(outcomes)]atomic.Uint64
	shed   [len(ops)][len(limits)]atomic.Uint64
	errors [numCodes]atomic.Uint64
	// full counts the errors of a full keyspace. Their code is also that of a full lease or group.
	full atomic.Uint64
}

// numCodes is len(store.Codes). A test compares them.
const numCodes = 25

// NewRequests returns counts of nothing.
func NewRequests() *Requests {
	r := new(Requests)
	r.keyspaces.Store(&map[string]*tally{})
	return r
}

// Served counts a request. The arguments are those of rpc.Served.
func (r *Requests) Served(keyspace, op string, level store.Level, err error, limit string, took time.Duration) {
	o := indexOf(ops[:], op)
	if int(level) >= numLevels {
		level = store.LevelDefault
	}
	t := r.of(keyspace)
	if err == nil {
		t.ended[o][level][0].Add(1)
	} else {
		t.failed(o, level, err)
	}
	if errors.Is(err, store.Overloaded) {
		l := indexOf(limits[:], limit)
		t.shed[o][l].Add(1)
		r.shed[l].Add(1)
	}
	r.latency[o][level].observe(took)
}

// indexOf returns the index of a word; the last index stands for all unknown words.
func indexOf(words []string, word string) int {
	if i := slices.Index(words, word); i >= 0 {
		return i
	}
	return len(words) - 1
}

func (t *tally) failed(o int, level store.Level, err error) {
	t.ended[o][level][slices.Index(outcomes[:], store.OutcomeOf(err))].Add(1)
	e := store.AsError(err)
	if i := slices.Index(store.Codes, e.Code); i >= 0 {
		t.errors[i].Add(1)
	}
	if e.Reason == store.KeyspaceFull {
		t.full.Add(1)
	}
}

// of returns the counts of a keyspace.
func (r *Requests) of(keyspace string) *tally {
	if keyspace == "" {
		keyspace = noKeyspace
	}
	if t := (*r.keyspaces.Load())[keyspace]; t != nil {
		return t
	}
	r.adding.Lock()
	defer r.adding.Unlock()
	was := *r.keyspaces.Load()
	if t := was[keyspace]; t != nil {
		return t
	}
	if len(was) >= maxKeyspaces {
		return &r.other
	}
	now := maps.Clone(was)
	now[keyspace] = new(tally)
	r.keyspaces.Store(&now)
	return now[keyspace]
}

// Keep removes the counts of keyspaces that no longer exist.
func (r *Requests) Keep(there func(keyspace string) bool) {
	r.adding.Lock()
	defer r.adding.Unlock()
	now := maps.Clone(*r.keyspaces.Load())
	maps.DeleteFunc(now, func(name string, _ *tally) bool { return name != noKeyspace && !there(name) })
	r.keyspaces.Store(&now)
}

// Collect puts the totals that are not zero, and the recent rejections.
func (r *Requests) Collect(out Scrape) {
	all := maps.Clone(*r.keyspaces.Load())
	all[otherKeyspace] = &r.other
	for name, t := range all {
		t.collect(out, name)
	}
	for i, limit := range limits {
		out.Put(recentShed, float64(r.shed[i].Recent()), limit)
	}
	for o := range r.latency {
		for level := range r.latency[o] {
			r.latency[o][level].collect(out, ops[o], protocol.LevelName(store.Level(level)))
		}
	}
}

func (t *tally) collect(out Scrape, keyspace string) {
	for o, op := range ops {
		for level := range numLevels {
			for i, outcome := range outcomes {
				if n := t.ended[o][level][i].Load(); n > 0 {
					out.Put(requests, float64(n), keyspace, op, protocol.LevelName(store.Level(level)), string(outcome))
				}
			}
		}
		for i, limit := range limits {
			if n := t.shed[o][i].Load(); n > 0 {
				out.Put(shed, float64(n), keyspace, op, limit)
			}
		}
	}
	for i, code := range store.Codes {
		if n := t.errors[i].Load(); n > 0 {
			out.Put(failures, float64(n), keyspace, string(code))
		}
	}
	if n := t.full.Load(); n > 0 {
		out.Put(fullQuota, float64(n), keyspace)
	}
}
