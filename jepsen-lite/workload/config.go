package workload

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/store"
)

// Names lists the workloads.
var Names = []string{"register", "roaming", "causal", "bank", "scan", "watch", "exactly-once", "lock", "ttl", "bounded", "counter", "set", "delete", "across", "ap-watch", "ap-scan", "ap-ttl", "map", "list-append", "default-client", "many-groups", namedSessions, Application}

// Descriptions has one line about each workload.
var Descriptions = map[string]string{
	"register":       "cp: get, put, cas, delete and incr at strong; with --mode, --level or --w only get and put",
	"bank":           "cp: transfers between accounts in transactions, and reads of all accounts",
	"scan":           "cp: puts, deletes and transactions, with paged scans and counts",
	"watch":          "cp: puts, deletes and transactions, with watches that resume at other nodes",
	"list-append":    "cp: transactions that read lists and append to them",
	"exactly-once":   "cp: increments whose requests are sent again",
	"lock":           "cp: locks, and writes with current and outdated fencing tokens",
	"ttl":            "cp: keys with leases that expire, are renewed and are revoked",
	"causal":         "ap: posts and replies; the reader of a reply must see the post",
	"bounded":        "ap: writes, with bounded and quorum reads",
	"delete":         "ap: deletes of keys that were read, and new writes to them",
	"counter":        "ap: increments, decrements and deletes of counters",
	"set":            "ap: adds and removes of set members",
	"map":            "ap: puts and removes of map fields",
	"ap-watch":       "ap: writes, with watches that resume at other nodes",
	"ap-scan":        "ap: writes, with paged scans",
	"ap-ttl":         "ap: values with a TTL that are refreshed, deleted and read",
	"roaming":        "cp and ap: sessions that move to another node before every operation",
	"across":         "cp and ap: causality from one keyspace to the other",
	"default-client": "cp and ap: posts and replies through shared Go clients with default settings",
	"many-groups":    "cp and ap: as default-client, on forty groups",
	namedSessions:    "cp and ap: sessions that learn of a reply by a watch, a scan or a count",
	Application:      "cp and ap: users with sessions and default routing, whose nearest node gets a lasting fault",
}

// Config describes the load of one run.
type Config struct {
	Workload  string           // one of Names
	Keyspaces []shard.Keyspace // those returned by Keyspaces, as they were created
	Clients   int              // number of client processes; 10 if zero
	Rate      float64          // operations per second, all clients together; 400 if zero
	Duration  time.Duration    // 30 s if zero
	Timeout   time.Duration    // of one operation; 1 s if zero
	Seed      int64            // of all random choices
	ValueSize int              // least number of bytes of the value of a put; see WithoutPadding
	// Setting, if not nil, restricts the workload register to gets and puts with that consistency. Its keyspace must
	// have the mode, and on ap the policy lww.
	Setting *guarantee.Setting `json:",omitempty"`
	// PacedWriters is the number of further clients of a load with a Setting. Each sends one put per Timeout to one of two nodes.
	PacedWriters int `json:",omitempty"`
	// InBursts makes half of the clients begin an operation at the same time, at the same rate. In virtual time an
	// operation is so short that few would overlap otherwise.
	InBursts bool
	// ProcessOffset is added to the numbers of the clients, so that several loads can share a history.
	ProcessOffset int
	// Watches is the number of further watchers, which share one client: see TakesWatches.
	Watches int
	// Unwatched is the revision after which watches of the cp keyspace begin. A restored keyspace has no
	// earlier changes.
	Unwatched uint64
	// Lossy means that the faults may lose acknowledged writes of ap keyspaces. Only then does a session
	// give up writes that are lost or unreachable.
	Lossy bool
	// Recovers means that the cluster is recovered or restored during the load, and then refuses earlier
	// sessions and positions of watches. Only then do clients begin new ones.
	Recovers bool
	// Restores means that the faults set cp keyspaces back. The workload lock then has one more client, which
	// holds locks with a long TTL.
	Restores bool
	// Migrates means that the keyspaces get other groups during the load.
	Migrates bool
	// SessionLimit, if not 0, makes the workload exactly-once open that many write sessions from time to time, as
	// clients do that exit without closing them. That fills the table of a cluster with this limit.
	SessionLimit uint64 `json:"-"`
	// Tokens, if not nil, has the token of a user for each team of clients: see Prefixes. The target must
	// implement Users.
	Tokens []string `json:"-"`
	// If Until is not nil, the load continues after Duration until the channel is closed.
	Until <-chan struct{} `json:"-"`

	began time.Time // set by Run
}

// Limits of a Config. For each operation, a checker keeps a clock with an entry for every session.
const (
	maxClients   = 100
	maxWatches   = 500
	maxRate      = 20_000
	maxValueSize = 64 << 10 // each value that is written or read passes through the one recorder
)

// WithDefaults returns the config with defaults in place of zero values.
func (c Config) WithDefaults() Config {
	c.Clients = cmp.Or(c.Clients, 10)
	c.Rate = cmp.Or(c.Rate, 400)
	c.Duration = cmp.Or(c.Duration, 30*time.Second)
	c.Timeout = cmp.Or(c.Timeout, time.Second)
	return c
}

// Check returns an Invalid error if the load cannot be run. It does not check the keyspaces.
func (c Config) Check() error {
	invalid := func(format string, args ...any) error {
		return &store.Error{Code: store.Invalid, Op: "workload", Msg: fmt.Sprintf(format, args...)}
	}
	switch {
	case !slices.Contains(Names, c.Workload) && c.Workload != Journal:
		return &store.Error{
			Code: store.Invalid, Op: "workload", Msg: fmt.Sprintf("unknown workload %q", c.Workload),
			Try: "one of " + strings.Join(Names, ", "),
		}
	case c.Clients < 2 || c.Clients > maxClients:
		return invalid("%d clients are out of range: there must be 2 to %d, since a single one is never concurrent", c.Clients, maxClients)
	case c.PacedWriters < 0 || c.PacedWriters > maxClients:
		return invalid("%d paced writers are out of range: the limit is %d", c.PacedWriters, maxClients)
	case c.Rate <= 0 || c.Rate > maxRate:
		return invalid("a rate of %v per second is out of range: it must be above 0 and at most %d", c.Rate, maxRate)
	case c.ValueSize < 0 || c.ValueSize > maxValueSize:
		return invalid("values of %d bytes are out of range: the limit is %d", c.ValueSize, maxValueSize)
	case c.Watches < 0 || c.Watches > maxWatches:
		return invalid("%d watches are out of range: the limit is %d", c.Watches, maxWatches)
	case c.Watches > 0 && !TakesWatches(c.Workload):
		return invalid("the workload %s takes no further watches: watch, ap-watch and lock do", c.Workload)
	case c.Duration <= 0 || c.Timeout <= 0:
		return invalid("duration %v and timeout %v must be above 0", c.Duration, c.Timeout)
	case c.Setting != nil && c.Workload != "register":
		return &store.Error{
			Code: store.Invalid, Op: "workload", Msg: fmt.Sprintf("the workload %s has modes and levels of its own", c.Workload),
			Try: "the workload register, or the same without --mode, --level and --w",
		}
	case c.Setting != nil:
		return c.Setting.Check()
	}
	return nil
}

// ShortHistory returns a limit for the history of a cp group, in bytes, that makes the nodes drop padded
// values from it all the time. It returns 0, the default, if values are not padded, or if the watchers of
// the workload must be able to resume after any fault.
func (c Config) ShortHistory() uint64 {
	const values = 64
	if c.Workload == "watch" || c.Watches > 0 {
		return 0
	}
	return values * uint64(c.ValueSize)
}

// LogRoom returns the bytes that a short log of an ap group needs for the padding and the dependencies of
// the writes in progress. With less, members that were never away would wait for snapshots. If the groups
// are not those of the function Keyspaces, the config must have its keyspaces.
func (c Config) LogRoom() uint64 {
	size := uint64(c.ValueSize)
	if c.Migrates || c.Workload == "many-groups" || c.Workload == namedSessions || slices.ContainsFunc(c.Keyspaces, func(k shard.Keyspace) bool { return k.Groups > 4 }) {
		size += token.MaxBytes / 2 // what a group may note
	}
	return size * uint64(c.WithDefaults().Clients)
}

// Keyspaces returns the keyspaces that a workload needs, without ids and placement. suffix is part
// of their names and keeps them apart from those of other runs.
//
// The register workload has two groups, so that different nodes may lead them. The workloads of default
// clients have several in each keyspace. The others have one group. Every workload also runs with any
// other number of groups.
func Keyspaces(workload, suffix string) []shard.Keyspace {
	name := func(s string) string { return s + "-" + suffix }
	lww := shard.Keyspace{Name: name("lww"), Mode: store.AP, Policy: store.LWW, Groups: 1}
	siblings := shard.Keyspace{Name: name("siblings"), Mode: store.AP, Policy: store.Siblings, Groups: 1}
	switch workload {
	case "register":
		return []shard.Keyspace{{Name: name("register"), Mode: store.CP, Groups: 2}}
	case "roaming":
		return []shard.Keyspace{
			lww, siblings,
			{Name: name("cp"), Mode: store.CP, Groups: 1},
		}
	case "default-client":
		lww.Groups, siblings.Groups = 4, 2
		return []shard.Keyspace{lww, siblings, {Name: name("cp"), Mode: store.CP, Groups: 2}}
	case "many-groups": // more groups than a token or a write can name
		lww.Groups, siblings.Groups = 16, 16
		return []shard.Keyspace{lww, siblings, {Name: name("cp"), Mode: store.CP, Groups: 8}}
	case namedSessions: // so many groups that sessions are shortened
		lww.Groups = 16
		return []shard.Keyspace{lww, {Name: name("cp"), Mode: store.CP, Groups: 10}}
	case "bounded", "delete", "ap-watch", "ap-scan", "ap-ttl":
		return []shard.Keyspace{lww, siblings}
	case "causal", Journal:
		return []shard.Keyspace{lww}
	case "across":
		return []shard.Keyspace{lww, {Name: name("cp"), Mode: store.CP, Groups: 1}}
	case Application:
		lww.Groups = 2
		return []shard.Keyspace{lww, {Name: name("cp"), Mode: store.CP, Groups: 2}}
	case "counter":
		return []shard.Keyspace{{Name: name("counter"), Mode: store.AP, Policy: store.Counter, Groups: 1}}
	case "set":
		return []shard.Keyspace{{Name: name("set"), Mode: store.AP, Policy: store.Set, Groups: 1}}
	case "map":
		return []shard.Keyspace{{Name: name("map"), Mode: store.AP, Policy: store.Map, Groups: 1}}
	}
	return []shard.Keyspace{{Name: name(workload), Mode: store.CP, Groups: 1}}
}

// TestsRights reports whether a run of the workload with users has an outsider: one more client, which
// sends forbidden requests. The checker rights judges such a run, in addition to Claims.
func TestsRights(workload string) bool { return workload == "ttl" }

// Claims returns the names of the checkers that judge a workload's history. outcomes and versions
// judge it in any case.
func Claims(workload string) []string {
	after := []string{"convergence", "durability"}
	switch workload {
	case "register":
		return append([]string{"linearizable", "raft", "resurrection"}, after...)
	case "bank":
		return append([]string{"linearizable", "bank", "scan", "raft"}, after...)
	case Application: // its load may be too short for the other claims of roaming
		return append([]string{"causal", "read-your-writes", "monotonic-reads", "levels"}, after...)
	case "counter", "set", "map":
		return []string{workload, "convergence"}
	case "list-append":
		return []string{"strict-serializable", "raft", "convergence"}
	case "lock", "watch": // locked writes are never concurrent, and watchers do not read
		return append([]string{workload, "raft"}, after...)
	case "scan", "exactly-once", "ttl":
		return append([]string{"linearizable", workload, "raft"}, after...)
	}
	sessions := []string{
		"causal", "causal-convergence",
		"read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads",
	}
	if slices.ContainsFunc(Keyspaces(workload, ""), func(k shard.Keyspace) bool { return k.Policy == store.Siblings }) {
		after = append(after, "siblings")
	}
	switch workload {
	case "roaming":
		sessions = append(sessions, "sequential", "staleness", "levels")
	case "bounded":
		sessions = append(sessions, "staleness", "levels")
	case "causal", Journal:
		sessions = append(sessions, "levels")
	case "default-client", "many-groups":
		sessions = append(sessions, "levels", "availability")
	case namedSessions: // it deletes nothing
		return append(append(sessions, "availability"), after...)
	case "ap-watch", "ap-scan", "ap-ttl":
		sessions = append(sessions, strings.TrimPrefix(workload, "ap-"))
	}
	return append(append(sessions, after...), "resurrection")
}
