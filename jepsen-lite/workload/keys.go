package workload

import (
	"fmt"
	"math/rand/v2"
	"sync"
)

// Limits of one key, which keep the search of the checkers short. The number of operations is drawn
// for each key, so that keys are not replaced in step with the faults.
const (
	clientsPerKey = 6
	minKeyOps     = 100
	maxKeyOps     = 300
)

// keyNames forms the names of the keys of one team from their numbers.
type keyNames struct{ prefix, suffix string }

func teamPrefix(team int) string { return fmt.Sprintf("t%dk", team+1) }

// keyNames returns the names of a team's keys. If the keyspace has several groups, a {tag} keeps those keys in
// one group that a transaction, a fence or a write session relates to each other.
func (c Config) keyNames(team int) keyNames {
	own := teamPrefix(team)
	if c.Keyspaces[team%len(c.Keyspaces)].Groups > 1 {
		switch c.Workload {
		case "list-append", "lock", "exactly-once":
			return keyNames{prefix: "{" + own + "}"}
		case "bank", "scan", "watch", "ap-scan", "ap-watch": // each name is that of a directory
			return keyNames{prefix: "{" + own, suffix: "}"}
		}
	}
	return keyNames{prefix: own}
}

func (k keyNames) name(n int) string { return fmt.Sprintf("%s%d%s", k.prefix, n, k.suffix) }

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
