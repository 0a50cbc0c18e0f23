package workload

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// scriptBase is the common part of all scripts: a random source, unique values, and what the client
// last saw of the keys in use.
type scriptBase struct {
	valueSize int  // least number of bytes of the value of a put
	migrates  bool // see Config
	process   int
	rng       *rand.Rand
	space     *shard.Keyspace
	keys      *keyRotation
	written   int
	seen      map[string]observation
}

// maxKnownKeys is the number of keys that a script remembers. It needs none of those that are no
// longer in use.
const maxKnownKeys = 32

func (a *scriptBase) observe(s step, what observation) {
	if !what.known {
		return
	}
	if a.seen == nil || len(a.seen) >= maxKnownKeys {
		a.seen = map[string]observation{}
	}
	a.seen[s.key] = what
}

// unique returns a value that no client writes again.
func (a *scriptBase) unique(letter string) string {
	a.written++
	return fmt.Sprintf("%s%d.%d", letter, a.process, a.written)
}

// value returns a unique value for a put, padded to the size of the run.
func (a *scriptBase) value() string { return pad(a.unique("v"), a.valueSize) }

func (a *scriptBase) get(key string, level store.Level) step {
	return step{kind: history.Get, space: a.space, key: key, level: level}
}

// put returns a write of a new value. On ap, the write covers what this client last read of the
// key, if it has read it; on lww, only in half of the cases. A siblings keyspace rejects a put that
// has no context and is not blind.
func (a *scriptBase) put(key string) step {
	s := step{kind: history.Put, space: a.space, key: key, value: a.value()}
	a.coverLastRead(&s)
	s.blind = a.space.Policy == store.Siblings && s.covers == nil
	return s
}

// remove returns a delete of the key. ok is false if a siblings keyspace would reject it because
// the client has not read the key.
func (a *scriptBase) remove(key string) (s step, ok bool) {
	s = step{kind: history.Delete, space: a.space, key: key, value: a.unique("d")}
	a.coverLastRead(&s)
	return s, a.space.Policy != store.Siblings || s.covers != nil
}

func (a *scriptBase) coverLastRead(s *step) {
	what, known := a.seen[s.key]
	if !known || len(what.context) == 0 {
		return
	}
	if a.space.Policy == store.Siblings || a.rng.IntN(2) == 0 {
		s.covers = &what
		delete(a.seen, s.key)
	}
}

// stepQueue has steps that must follow the last one.
type stepQueue []step

// pop removes the first step and returns it. ok is false if there is none.
func (q *stepQueue) pop() (s step, ok bool) {
	if len(*q) == 0 {
		return step{}, false
	}
	s, *q = (*q)[0], (*q)[1:]
	return s, true
}

// register does every operation on a single key of a cp keyspace, at strong.
type register struct{ scriptBase }

func (r *register) next() step {
	key := r.keys.pick()
	what, known := r.seen[key]
	switch n := r.rng.IntN(100); {
	case n < 25:
		return r.put(key)
	case n < 45 && known && len(what.values) > 0:
		s := r.put(key)
		s.kind, s.expect = history.CAS, what.values[0]
		return s
	case n >= 92:
		s, _ := r.remove(key)
		return s
	case n >= 84: // a separate key, since other values are not numbers
		return step{kind: history.Incr, space: r.space, key: key + "n", delta: 1}
	case n >= 80:
		return r.get(key+"n", store.Strong)
	}
	s := r.get(key, store.Strong)
	s.localRead = r.rng.IntN(4) > 0
	return s
}

// watchingRegister is register for the Redis protocol. At times it deletes a key, watches it, reads it again,
// and replaces the value that another client has put meanwhile. Each of these is an operation of its own, so
// others have time to create and delete the key between WATCH and EXEC.
type watchingRegister struct {
	*register
	queued  stepQueue
	reading bool // the last step is the read that the cas follows
}

func (w *watchingRegister) next() step {
	if s, ok := w.queued.pop(); ok {
		w.reading = !s.watched
		return s
	}
	w.reading = false
	if w.rng.IntN(100) >= 15 {
		return w.register.next()
	}
	read := w.get(w.keys.pick(), store.Strong)
	watch := read
	watch.watched = true
	w.queued = stepQueue{watch, read}
	s, _ := w.remove(read.key)
	return s
}

// observe queues the cas if the read after a WATCH has found a value.
func (w *watchingRegister) observe(s step, what observation) {
	w.register.observe(s, what)
	if w.reading && len(what.values) > 0 {
		swap := w.put(s.key)
		swap.kind, swap.expect, swap.watched = history.CAS, what.values[0], true
		w.queued = append(w.queued, swap)
	}
}

// roaming reads and writes a keyspace of any mode, while its process moves between nodes.
type roaming struct{ scriptBase }

var roamingLevels = []store.Level{store.ReadYourWrites, store.Monotonic, store.Causal}

// readBound is longer than a write takes to reach the other replicas, and shorter than the time
// that a key is in use.
const readBound = 500 * time.Millisecond

func (r *roaming) next() step {
	key := r.keys.pick()
	switch n := r.rng.IntN(100); {
	case n < 40:
		s := r.put(key)
		if r.space.Mode == store.AP && n < 10 {
			s.w = store.WMajority
		}
		return s
	case n < 46:
		if s, ok := r.remove(key); ok {
			return s
		}
	case n < 50:
		s := r.get(key, store.Bounded)
		s.bound = readBound
		return s
	case n < 56:
		return r.get(key, store.Quorum)
	}
	return r.get(key, roamingLevels[r.rng.IntN(len(roamingLevels))])
}

// bounds reads and writes an ap keyspace, with some reads at bounded and quorum. Half of its
// clients stay at one node, so that a node that is cut off still accepts writes from sessions that
// it covers.
type bounds struct{ scriptBase }

func (b *bounds) next() step {
	key := b.keys.pick()
	switch n := b.rng.IntN(100); {
	case n < 45:
		s := b.put(key)
		if n < 5 {
			s.w = store.WMajority
		}
		return s
	case n < 50:
		if s, ok := b.remove(key); ok {
			return s
		}
	case n < 62:
		s := b.get(key, store.Bounded)
		s.bound = readBound
		return s
	case n < 70:
		return b.get(key, store.Quorum)
	}
	return b.get(key, store.Causal)
}

// chain writes conversations: a post on one key, and a reply on another key by a client that has
// read the post. A client that reads a reply then reads the post.
type chain struct {
	scriptBase
	queued stepQueue // steps that must follow the last one
}

func (c *chain) next() step {
	if s, ok := c.queued.pop(); ok {
		return s
	}
	thread := c.keys.pick()
	post, reply := "post-"+thread, "reply-"+thread
	switch n := c.rng.IntN(100); {
	case n < 20:
		return c.put(post)
	case n < 25:
		s, _ := c.remove(post)
		return s
	case n < 60:
		return c.get(post, store.Causal)
	default:
		c.queued = append(c.queued, c.get(post, store.Causal))
		return c.get(reply, store.Causal)
	}
}

// observe makes the client reply to half of the posts that it reads.
func (c *chain) observe(s step, what observation) {
	c.scriptBase.observe(s, what)
	thread, isPost := strings.CutPrefix(s.key, "post-")
	if isPost && len(c.queued) == 0 && len(what.values) > 0 && c.rng.IntN(2) == 0 {
		c.queued = append(c.queued, c.put("reply-"+thread))
	}
}
