package workload

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"
)

// Limits of one key, which keep the search of the checkers short. The number of operations is drawn
// for each key, so that keys are not replaced in step with the faults.
const (
	clientsPerKey = 6
	minKeyOps     = 100
	maxKeyOps     = 300
)

// keyNames forms the names of the keys of one team from their numbers.
type keyNames struct {
	prefix, suffix string
	lookalikes     *lookalikes // gives every third name; nil if the scripts derive other keys from the names
}

func teamPrefix(team int) string { return fmt.Sprintf("t%dk", team+1) }

// keyNames returns the names of a team's keys. If the keyspace has several groups, a {tag} keeps those keys in
// one group that a transaction, a fence or a write session relates to each other.
func (c Config) keyNames(team int) keyNames {
	names := keyNames{prefix: teamPrefix(team)}
	if c.Keyspaces[team%len(c.Keyspaces)].Groups > 1 || c.Migrates {
		switch w := c.Workload; {
		case w == "list-append", w == "lock", w == "exactly-once", w == "watch" && c.Migrates:
			names.prefix = "{" + names.prefix + "}"
		case w == "bank", w == "scan", w == "watch", w == "ap-scan", w == "ap-watch": // each name is that of a directory
			names.prefix, names.suffix = "{"+names.prefix, "}"
		}
	}
	switch c.Workload {
	case "register", "roaming", "bounded", "delete", "counter", "set", "map", "exactly-once", "list-append", "lock", "ttl", "ap-ttl":
		names.lookalikes = &lookalikes{queue: queueKinds[team%len(queueKinds)] + "/{" + teamPrefix(team) + "}/", began: c.began}
	}
	return names
}

func (k keyNames) ordinary(n int) string { return fmt.Sprintf("%s%d%s", k.prefix, n, k.suffix) }

func (k keyNames) name(n int) string {
	if k.lookalikes != nil && n%3 == 0 {
		return k.lookalikes.name(n / 3)
	}
	return k.ordinary(n)
}

// queueKinds are the first parts of the keys that the store writes for locks and elections. It writes no other
// keys to the keyspace of an application.
var queueKinds = []string{"lock", "election"}

// lookalikes names ordinary keys like the candidates of a lock or an election that nobody uses.
type lookalikes struct {
	queue string // the prefix of the keys
	began time.Time
}

// name returns a key that ends with a time and a number in base 32, like those of today's clients, or with a number
// in base 16, like those in backups of release 0.3.0.
func (l *lookalikes) name(n int) string {
	if n%2 == 0 {
		return fmt.Sprintf("%s%016x", l.queue, n)
	}
	return fmt.Sprintf("%s%08s%08s", l.queue, strconv.FormatInt(l.began.UnixMilli()&(1<<40-1), 32), strconv.FormatInt(int64(n), 32))
}

// keyRotation hands out the keys of one team of clients. Three keys are in use at a time, each for
// a limited number of operations. The first is picked most often, so that some keys are busy and
// others live long enough to span a fault.
type keyRotation struct {
	keyNames
	board *taskBoard // used by the across workload

	mu     sync.Mutex
	rng    *rand.Rand
	made   int
	active [3]activeKey
}

type activeKey struct {
	key  string
	left int
}

func newRotation(names keyNames, rng *rand.Rand) *keyRotation {
	return &keyRotation{keyNames: names, board: newBoard(), rng: rng}
}

// pick returns the key for one operation.
func (r *keyRotation) pick() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := &r.active[min(r.rng.IntN(len(r.active)), r.rng.IntN(len(r.active)))]
	if l.left == 0 {
		r.made++
		*l = activeKey{r.name(r.made), minKeyOps + r.rng.IntN(maxKeyOps-minKeyOps+1)}
	}
	l.left--
	return l.key
}
