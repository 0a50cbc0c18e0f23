package isolation

import (
	"math/rand/v2"
	"slices"
	"sort"
	"strconv"

	"github.com/dialkv/dialkv/store"
)

// workload describes a simulated multi-version database and its clients.
type workload struct {
	level     Level  // ReadCommitted, SnapshotIsolation or Serializable
	kinds     []Kind // of the writes; key i has kinds[i%len(kinds)]
	clients   int
	keys      int     // in use at a time
	maxWrites int     // a new key replaces one that has this many writes; 0 is no limit
	maxOps    int     // of a transaction
	stale     int     // a snapshot misses up to this many commits
	ownWrites bool    // a stale snapshot still includes all that its session has seen or written
	unknown   float64 // share of the transactions whose answer is lost
}

// simulation executes a workload.
type simulation struct {
	workload
	rng     *rand.Rand
	active  []*simulatedKey
	created int // keys
	values  int
	commits int
}

type simulatedKey struct {
	name    string
	kind    Kind
	values  []string
	commits []int // of each value
}

type simulatedClient struct {
	txn      *Transaction // nil between transactions
	keys     []*simulatedKey
	snapshot int
	seen     int // the latest commit that the client has seen or made
	answered bool
}

// simulate returns a history of n transactions, ordered by their answers.
func (w workload) simulate(rng *rand.Rand, n int) []Transaction {
	s := &simulation{workload: w, rng: rng}
	for range w.keys {
		s.active = append(s.active, s.newKey())
	}
	txns, clients := make([]Transaction, 0, n), make([]simulatedClient, w.clients)
	for clock, begun := int64(1), 0; len(txns) < n; clock++ {
		i := rng.IntN(len(clients))
		switch c := &clients[i]; {
		case c.txn == nil && begun < n:
			begun++
			c.txn = &Transaction{ID: int64(begun), Begin: clock, Session: strconv.Itoa(i), Ops: make([]Operation, 0, 1+rng.IntN(w.maxOps))}
		case c.txn == nil:
		case len(c.txn.Ops) < cap(c.txn.Ops):
			s.step(c)
		case !c.answered:
			s.commit(c)
		default:
			c.txn.End = clock
			txns, *c = append(txns, *c.txn), simulatedClient{seen: c.seen}
		}
	}
	return txns
}

func (s *simulation) newKey() *simulatedKey {
	s.created++
	return &simulatedKey{name: "k" + strconv.Itoa(s.created), kind: s.kinds[s.created%len(s.kinds)]}
}

func (s *simulation) step(c *simulatedClient) {
	if len(c.keys) == 0 || s.level == ReadCommitted {
		c.snapshot = max(0, s.commits-s.rng.IntN(s.stale+1))
		if s.ownWrites {
			c.snapshot = max(c.snapshot, c.seen)
		}
		c.seen = c.snapshot
	}
	i := s.rng.IntN(len(s.active))
	if s.maxWrites > 0 && len(s.active[i].values) >= s.maxWrites {
		s.active[i] = s.newKey()
	}
	k := s.active[i]
	op := Operation{Key: k.name}
	if s.rng.IntN(2) == 0 {
		s.values++
		op.Kind, op.Value = k.kind, strconv.Itoa(s.values)
	} else {
		op.Seen = slices.Clip(k.values[:sort.SearchInts(k.commits, c.snapshot+1)])
		for _, earlier := range c.txn.Ops {
			if earlier.Key == k.name && earlier.Kind != Read {
				op.Seen = append(op.Seen, earlier.Value)
			}
		}
		if k.kind == Write {
			op.Seen = op.Seen[max(0, len(op.Seen)-1):]
		}
	}
	c.txn.Ops, c.keys = append(c.txn.Ops, op), append(c.keys, k)
}

// commit aborts a transaction if a key has changed since its snapshot: with SnapshotIsolation a key that
// it writes, and with Serializable a key that it reads, unless it only reads.
func (s *simulation) commit(c *simulatedClient) {
	t := c.txn
	c.answered, t.Outcome = true, store.OK
	writes := slices.ContainsFunc(t.Ops, func(op Operation) bool { return op.Kind != Read })
	for i, k := range c.keys {
		guarded := s.level == SnapshotIsolation && t.Ops[i].Kind != Read || s.level == Serializable && t.Ops[i].Kind == Read && (writes || s.stale == 0)
		if guarded && len(k.commits) > 0 && k.commits[len(k.commits)-1] > c.snapshot {
			t.Outcome = store.Failed
		}
	}
	if t.Outcome == store.OK && writes {
		s.commits++
		c.seen = s.commits
		for i, k := range c.keys {
			if t.Ops[i].Kind != Read {
				k.values, k.commits = append(k.values, t.Ops[i].Value), append(k.commits, s.commits)
			}
		}
	}
	if s.rng.Float64() < s.unknown {
		t.Outcome = store.Unclear
	}
}

// withoutRealTime returns the history as a file with one session after the other shows it.
func withoutRealTime(txns []Transaction) []Transaction {
	txns = slices.Clone(txns)
	sort.SliceStable(txns, func(i, j int) bool { return txns[i].Session < txns[j].Session })
	for i := range txns {
		txns[i].Begin, txns[i].End = int64(i), int64(i)
	}
	return txns
}
