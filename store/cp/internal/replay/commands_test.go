package replay

import (
	"errors"
	"math"
	"strings"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
)

// operations says how each command is drawn.
var operations = []struct {
	op     logpb.Command_Op
	weight int
	// ofClient means that the command may have a request number and dependencies.
	ofClient bool
	fill     func(*leader, *logpb.Command)
}{
	{logpb.Command_OP_PUT, 20, true, (*leader).keyCommand},
	{logpb.Command_OP_DELETE, 6, true, (*leader).keyCommand},
	{logpb.Command_OP_INCREMENT, 10, true, (*leader).keyCommand},
	{logpb.Command_OP_SET_TTL, 4, true, (*leader).keyCommand},
	{logpb.Command_OP_REMOVE_TTL, 3, true, (*leader).keyCommand},
	{logpb.Command_OP_TRANSACT, 20, true, (*leader).transact},
	{logpb.Command_OP_DELETE_PREFIX, 2, true, (*leader).deletePrefix},
	{logpb.Command_OP_GRANT, 5, true, (*leader).grant},
	{logpb.Command_OP_KEEP_ALIVE, 4, true, (*leader).keepAlive},
	{logpb.Command_OP_REVOKE, 3, true, func(l *leader, c *logpb.Command) { c.Lease = l.recent(l.leases) }},
	{logpb.Command_OP_OPEN_SESSION, 3, false, func(l *leader, c *logpb.Command) { c.Owner = l.owner() }},
	{logpb.Command_OP_CLOSE_SESSION, 1, false, func(l *leader, c *logpb.Command) { c.Session = l.recent(l.sessions) }},
	{logpb.Command_OP_OPEN_TERM, 1, false, func(*leader, *logpb.Command) {}},
	{logpb.Command_OP_EXPIRE, 3, false, func(l *leader, c *logpb.Command) { c.Lease, c.Renewals = l.recent(l.leases), l.rng.Uint64N(2) }},
	{logpb.Command_OP_TRIM, 3, false, func(l *leader, c *logpb.Command) { c.ExpectRevision = l.revision() }},
	{logpb.Command_OP_SETTLE, 2, false, func(l *leader, c *logpb.Command) { c.Deps = l.deps() }},
	{logpb.Command_OP_SET_GATE, 2, false, (*leader).setGate},
	{logpb.Command_OP_IMPORT, 1, false, (*leader).importKeys},
}

// maxWeight is the highest weight in operations.
const maxWeight = 20

// command returns a random command.
func (l *leader) command() *logpb.Command {
	o := pick(l, operations...)
	for l.rng.IntN(maxWeight) >= o.weight {
		o = pick(l, operations...)
	}
	c := &logpb.Command{Op: o.op}
	o.fill(l, c)
	if o.ofClient && !l.oneIn(5) {
		l.number(c)
	}
	if o.ofClient && l.oneIn(8) {
		c.Deps, c.ManyGroups = l.deps(), l.oneIn(2)
	}
	return c
}

// number puts a command in a session, which then stores its answer. Some numbers are repeated.
func (l *leader) number(c *logpb.Command) {
	c.Session = l.recent(l.sessions)
	if l.numbers[c.Session] == 0 || !l.oneIn(10) {
		l.numbers[c.Session]++
	}
	c.Number = l.numbers[c.Session]
	c.Lowest = c.Number - l.rng.Uint64N(min(c.Number, 4))
}

func (l *leader) key() string   { return pick(l, "a", "b", "p/1", "p/2", "p/3", "q/ä") }
func (l *leader) owner() string { return pick(l, "", "alice") }
func (l *leader) ttl() int64    { return pick[int64](l, 1, 1000, 1<<30) }

// value returns a number, a number at the limit, or text. A session does not store the longest value.
func (l *leader) value() []byte {
	return []byte(pick(l, "", "1", "1", "-7", "9223372036854775807", "text", strings.Repeat("long", 1100)))
}

// revision returns one of the latest revisions.
func (l *leader) revision() uint64 {
	latest := l.machine.Current().Revision
	return latest - l.rng.Uint64N(min(latest+1, 10))
}

// deps returns dependencies on a few groups or, rarely, on more than a group may have.
func (l *leader) deps() store.Deps {
	var all token.Deps
	for shard := range pick[uint32](l, 1, 1, 2, 3, token.MaxGroups) {
		d, err := token.DepsOf(store.GroupID{Keyspace: 8, Shard: shard}, kvstate.EntryOf(0, 1+l.rng.Uint64N(50)))
		all, l.err = all.Join(d), errors.Join(l.err, err)
	}
	return all.Encode()
}

// step returns a step with the fields that its operation allows.
func (l *leader) step(op logpb.Command_Op) *logpb.Step {
	s := &logpb.Step{Op: op, Key: l.key()}
	switch op {
	case logpb.Command_OP_PUT:
		s.Value = l.value()
	case logpb.Command_OP_INCREMENT:
		s.Delta = pick[int64](l, 1, -3, math.MaxInt64)
	case logpb.Command_OP_SET_TTL:
		s.TtlMs = l.ttl()
		return s
	default:
		return s
	}
	if op == logpb.Command_OP_PUT && l.oneIn(4) {
		s.Lease = l.recent(l.leases)
		return s
	}
	if l.oneIn(4) {
		s.TtlMs = l.ttl()
	}
	s.KeepTtl = l.oneIn(5)
	return s
}

func (l *leader) keyCommand(c *logpb.Command) {
	s := l.step(c.Op)
	c.Key, c.Value, c.Delta, c.Lease, c.TtlMs, c.KeepTtl = s.Key, s.Value, s.Delta, s.Lease, s.TtlMs, s.KeepTtl
	if c.TtlMs > 0 {
		c.Owner = l.owner()
	}
	switch l.rng.IntN(8) {
	case 0:
		c.Condition, c.ExpectValue = logpb.Command_CONDITION_VALUE, l.value()
	case 1:
		c.Condition, c.ExpectRevision = logpb.Command_CONDITION_REVISION, l.revision()
	case 2:
		c.Condition = logpb.Command_CONDITION_ABSENT
		c.Grant = c.Op == logpb.Command_OP_PUT && l.oneIn(2)
		c.Extendable = c.Grant
	}
}

func (l *leader) transact(c *logpb.Command) {
	c.Txn, c.Owner = &logpb.Txn{If: l.comparisons(), Then: l.steps(), Else: l.steps()}, l.owner()
}

func (l *leader) steps() (steps []*logpb.Step) {
	for range l.rng.IntN(4) {
		steps = append(steps, l.step(pick(l,
			logpb.Command_OP_GET, logpb.Command_OP_PUT, logpb.Command_OP_DELETE,
			logpb.Command_OP_INCREMENT, logpb.Command_OP_SET_TTL, logpb.Command_OP_REMOVE_TTL)))
	}
	return steps
}

func (l *leader) comparisons() (list []*logpb.Compare) {
	for range l.rng.IntN(3) {
		x := &logpb.Compare{
			Key:      l.key(),
			Target:   logpb.Compare_TARGET_VALUE + logpb.Compare_Target(l.rng.Int32N(int32(logpb.Compare_TARGET_LEASE))),
			Relation: logpb.Compare_RELATION_EQUAL + logpb.Compare_Relation(l.rng.Int32N(int32(logpb.Compare_RELATION_GREATER))),
		}
		if l.oneIn(6) {
			x.Target, x.Relation = logpb.Compare_TARGET_DELETED, logpb.Compare_RELATION_LESS
		}
		if x.Target == logpb.Compare_TARGET_VALUE {
			x.Value = l.value()
		} else {
			x.Number = pick(l, 0, 1, l.revision())
		}
		list = append(list, x)
	}
	return list
}

func (l *leader) deletePrefix(c *logpb.Command) {
	c.Key, c.Budget = pick(l, "p/", "q", "none"), pick[uint64](l, 1, kvstate.PrefixBudget)
	if l.oneIn(2) {
		c.Txn = &logpb.Txn{If: l.comparisons()}
	}
}

func (l *leader) grant(c *logpb.Command) {
	c.TtlMs, c.Owner, c.Extendable = l.ttl(), l.owner(), true
}

func (l *leader) keepAlive(c *logpb.Command) {
	c.Lease, c.Extendable = l.recent(l.leases), true
}

// setGate mostly opens the gate, because a closed one rejects the other commands.
func (l *leader) setGate(c *logpb.Command) {
	c.ExpectRevision = l.revision()
	if l.oneIn(5) {
		c.Gate = pick(l, logpb.Gate_GATE_READ_ONLY, logpb.Gate_GATE_PAUSED)
	}
}

func (l *leader) importKeys(c *logpb.Command) {
	l.imports++
	written := &logpb.KeyCopy{Key: "p/1", Values: []*logpb.Sibling{{Value: l.value()}}, TtlMs: pick(l, 0, l.ttl()), Version: l.rng.Uint64N(3)}
	c.Import = &logpb.Import{Number: l.imports, Keys: []*logpb.KeyCopy{{Key: "a"}, written}}
}
