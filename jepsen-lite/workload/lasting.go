package workload

import (
	"fmt"
	"time"

	"github.com/dialkv/dialkv/store"
)

// lastingTTL is longer than the time between two faults, so a key never ends if each fault begins its
// TTL again. It is shorter than the expiryTime of the workload ttl.
const lastingTTL = 8 * time.Second

// lastingClients is how many clients of a team have the script lastingKeys.
const lastingClients = 2

// lastingKeys is leasedKeys with one more key, which has lastingTTL and is never written again. Up to a
// tenth of the steps put that key, read it until it is gone, and go on with a new one.
type lastingKeys struct {
	leasedKeys
	key   string // "" if a new key is due
	made  int
	reads int // of key
}

func (l *lastingKeys) next() step {
	switch {
	case l.rng.IntN(10+l.reads/4) > 0: // reads become rarer, so that they last for minutes
		return l.leasedKeys.next()
	case l.key != "" && l.reads < maxKeyOps-1:
		l.reads++
		return l.get(l.key, store.Strong)
	}
	l.made++
	l.key, l.reads = fmt.Sprintf("%s-lasting%d.%d", l.keys.prefix, l.process, l.made), 0
	if l.made%3 > 0 {
		l.key = l.keys.lookalikes.name(l.process<<24 + l.made) // the rotation has lower numbers
	}
	s := l.put(l.key)
	s.ttl = lastingTTL
	return s
}

func (l *lastingKeys) observe(s step, what observation) {
	switch {
	case s.key != l.key:
		l.leasedKeys.observe(s, what)
	case what.known && len(what.values) == 0:
		l.key, l.reads = "", 0
	}
}
