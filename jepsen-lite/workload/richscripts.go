package workload

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Sizes and durations that the scripts use.
const (
	bankAccounts = 4
	bankBalance  = 100
	scanKeys     = 5
	scanPage     = 3
	locks        = 2
	lockTTL      = 2 * time.Second
	shortTTL     = 500 * time.Millisecond
	longTTL      = 2 * time.Second
)

// bank transfers money between the accounts of small banks and reads all accounts of a bank. A
// transfer compares both accounts with what the client last saw, by value or by revision. If one
// has changed, the txn reads all accounts instead. A suffix makes each written balance unique.
type bank struct {
	scriptBase
	views map[string]map[string]history.Item // as last seen, by bank and account
}

func (b *bank) account(of string, i int) string { return fmt.Sprintf("%s/%d", of, i) }

func (b *bank) amount(n int) []byte { return fmt.Appendf(nil, "%d %s", n, b.unique("b")) }

func (b *bank) next() step {
	of := b.keys.pick()
	view := b.views[of]
	n := b.rng.IntN(100)
	switch {
	case len(view) < bankAccounts:
		return b.txn(of, b.openAccounts(of))
	case n < 50:
		return b.txn(of, b.transfer(of, view))
	case n < 70:
		return b.txn(of, &store.Txn{Then: b.all(of)})
	}
	return step{kind: history.Scan, space: b.space, key: of + "/", level: store.Strong, page: 2}
}

func (b *bank) txn(of string, t *store.Txn) step {
	return step{kind: history.Txn, space: b.space, key: of, txn: t}
}

// openAccounts returns a txn that creates a bank's accounts or, if they exist, reads them.
func (b *bank) openAccounts(of string) *store.Txn {
	t := &store.Txn{Else: b.all(of)}
	for i := range bankAccounts {
		t.If = append(t.If, client.Absent(b.account(of, i)))
		t.Then = append(t.Then, client.PutStep(b.account(of, i), b.amount(bankBalance)))
	}
	return t
}

func (b *bank) all(of string) (steps []store.Step) {
	for i := range bankAccounts {
		steps = append(steps, client.GetStep(b.account(of, i)))
	}
	return steps
}

func (b *bank) transfer(of string, view map[string]history.Item) *store.Txn {
	perm := b.rng.Perm(bankAccounts)
	from, to := view[b.account(of, perm[0])], view[b.account(of, perm[1])]
	has, gets := balance(from), balance(to)
	if has == 0 {
		from, to, has, gets = to, from, gets, has
	}
	some := 1 + b.rng.IntN(max(1, has))
	if has < some {
		return &store.Txn{Then: b.all(of)}
	}
	return &store.Txn{
		If:   []store.Compare{b.same(from), b.same(to)},
		Then: []store.Step{client.PutStep(from.Key, b.amount(has-some)), client.PutStep(to.Key, b.amount(gets+some))},
		Else: b.all(of),
	}
}

// same returns the condition that an account is as the client last saw it, by revision or by value.
func (b *bank) same(item history.Item) store.Compare {
	if b.rng.IntN(2) == 0 {
		return client.ChangedAt(item.Key, item.Revision)
	}
	return client.ValueIs(item.Key, []byte(item.Value))
}

func balance(item history.Item) int {
	number, _, _ := strings.Cut(item.Value, " ")
	n, _ := strconv.Atoi(number)
	return n
}

func (b *bank) observe(s step, what observation) {
	if len(what.items) < bankAccounts {
		return
	}
	if b.views == nil || len(b.views) >= maxKnownKeys {
		b.views = map[string]map[string]history.Item{}
	}
	view := map[string]history.Item{}
	for _, item := range what.items {
		view[item.Key] = item
	}
	b.views[strings.TrimSuffix(s.key, "/")] = view
}

// ranges reads and writes keys in small directories, sometimes several keys in one txn, and deletes whole
// directories. Unless noScans is set, it also scans and counts them.
type ranges struct {
	scriptBase
	noScans bool
}

func (r *ranges) next() step {
	dir := r.keys.pick()
	key := func() string { return fmt.Sprintf("%s/%d", dir, r.rng.IntN(scanKeys)) }
	n := r.rng.IntN(100)
	switch {
	case n < 40:
		return r.put(key())
	case n < 41:
		return step{kind: history.DeletePrefix, space: r.space, key: dir + "/"}
	case n < 52:
		s, _ := r.remove(key())
		return s
	case n < 65:
		return r.several(dir)
	case n < 71 || r.noScans:
		return r.get(key(), store.Strong)
	}
	level := store.Strong
	if n >= 95 {
		level = store.Causal
	}
	return r.varyScan(step{kind: history.Scan, space: r.space, key: dir + "/", level: level, page: scanPage})
}

// varyScan turns a sixth of the scans into counts, and a third into reverse scans.
func (a *scriptBase) varyScan(scan step) step {
	n := a.rng.IntN(6)
	if n == 0 {
		scan.kind = history.Count
		return scan
	}
	scan.reverse = n <= 2
	return a.widenAtTimes(scan)
}

// several returns a txn that writes two keys and deletes a third, all at one revision.
func (r *ranges) several(dir string) step {
	perm := r.rng.Perm(scanKeys)
	key := func(i int) string { return fmt.Sprintf("%s/%d", dir, perm[i]) }
	put := func(i int) store.Step { return client.PutStep(key(i), []byte(r.value())) }
	t := &store.Txn{Then: []store.Step{put(0), put(1), client.DeleteStep(key(2))}}
	return step{kind: history.Txn, space: r.space, key: dir, txn: t}
}

// counters increments and reads counters.
type counters struct{ scriptBase }

func (c *counters) next() step {
	key := c.keys.pick()
	if c.rng.IntN(100) < 30 {
		return c.get(key, store.Strong)
	}
	return step{kind: history.Incr, space: c.space, key: key, delta: int64(1 + c.rng.IntN(3))}
}

// avoidsLeases reports whether clients now release locks and renew no leases, because these prevent a migration.
func (a *scriptBase) avoidsLeases() bool { return a.migrates && time.Now().Unix()%10 >= 6 }

// lockers takes locks, writes with their fences, and releases them. Occasionally it writes with the
// fence of a lock that it held before, as a client does that was paused and has not noticed the
// loss of its lock.
type lockers struct {
	scriptBase
	held *client.Lock
	name string
	old  []guard
}

func (l *lockers) next() step {
	n := l.rng.IntN(100)
	switch {
	case l.held == nil && len(l.old) > 0 && n < 25:
		return l.guarded(l.old[l.rng.IntN(len(l.old))])
	case l.held == nil && l.avoidsLeases():
		return l.get(l.keys.pick(), store.Strong)
	case l.held == nil:
		l.name = fmt.Sprintf("%s%d", l.keys.prefix, l.rng.IntN(locks))
		return step{kind: history.Lock, space: l.space, key: l.name, ttl: lockTTL, migrates: l.migrates}
	case n < 20 || l.avoidsLeases():
		held := l.held
		l.forget()
		return step{kind: history.Unlock, space: l.space, key: l.name, heldLock: held}
	case n < 30:
		return l.get(l.keys.pick(), store.Strong)
	}
	g := guard{l.name, l.held.Fence()}
	if wake.Closed(l.held.Lost()) { // write once more with the lost lock's fence
		l.forget()
	}
	return l.guarded(g)
}

// manyFences is the number of old fences that a client keeps for such writes.
const manyFences = 4

func (l *lockers) forget() {
	l.old = append(l.old, guard{l.name, l.held.Fence()})
	if len(l.old) > manyFences {
		l.old = l.old[1:]
	}
	l.held = nil
}

func (l *lockers) guarded(g guard) step {
	return step{kind: history.Put, space: l.space, key: l.keys.pick(), value: l.value(), guard: &g}
}

func (l *lockers) observe(s step, what observation) {
	if what.lock != nil {
		l.held = what.lock
	}
	l.scriptBase.observe(s, what)
}

// leasedKeys writes keys with a TTL, keeps some of them alive, revokes others, and reads them.
type leasedKeys struct {
	scriptBase
	leases map[string]leaseRef // of this client's last puts with a TTL, by key
}

func (m *leasedKeys) next() step {
	key := m.keys.pick()
	lease, granted := m.leases[key]
	n := m.rng.IntN(100)
	switch {
	case n < 24:
		s := m.put(key)
		if n < 22 {
			s.ttl = shortTTL + time.Duration(m.rng.Int64N(int64(longTTL-shortTTL)))
		}
		if n%2 == 0 {
			s.ttlSteps = m.ttlSteps(s)
		}
		return s
	case n < 27:
		s, _ := m.remove(key)
		return s
	case n < 35 && granted && !m.avoidsLeases():
		return step{kind: history.KeepAlive, space: m.space, key: key, lease: lease}
	case n < 37 && granted:
		delete(m.leases, key)
		return step{kind: history.Revoke, space: m.space, key: key, lease: lease}
	}
	return m.get(key, store.Strong)
}

func (m *leasedKeys) observe(s step, what observation) {
	if what.lease.id > 0 {
		if m.leases == nil || len(m.leases) >= maxKnownKeys {
			m.leases = map[string]leaseRef{}
		}
		m.leases[s.key] = what.lease
	}
	m.scriptBase.observe(s, what)
}
