package state

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// A value with a TTL carries its deadline, in wall time, to all replicas. After the deadline, the
// node that accepted the write deletes exactly this value with a write of its own. So all replicas
// show the same, and none hides a value that another one shows. If that node is gone, the other
// members delete the value after a grace period. Two such deletes have the same effect as one.
const (
	expiryGrace = 10 * time.Second
	// expiryStep is the additional grace of each member, in the order of their names. So usually
	// only one of them writes the delete.
	expiryStep = 500 * time.Millisecond
	// expiryBatch limits the deletes of one commit, so that writes need not wait for all of them.
	expiryBatch = 256
	// expiryLook is the longest time between two readings of the wall clock while there is a
	// deadline, because the wall clock may jump.
	expiryLook = time.Second
)

// deadlines is the applier's index of the values with a TTL. Each value has a row, sorted by the
// time at which this replica deletes it.
type deadlines struct {
	own   causal.Actor // the current actor; values of other actors are deleted after the grace
	grace uint64       // in milliseconds
	next  uint64       // time of the first row, or earlier; 0 if there is none
}

// graceOf returns how long after the deadline this member deletes a value that another node
// accepted.
func graceOf(c Config) uint64 {
	rank := slices.Index(c.Placement.Members, c.Node)
	return uint64((expiryGrace + time.Duration(rank)*expiryStep).Milliseconds())
}

// deadlineOf returns the deadline of a value that is written now, in milliseconds since 1970,
// rounded up. It returns 0 if there is no TTL.
func deadlineOf(now time.Time, ttl time.Duration) uint64 {
	if ttl == 0 {
		return 0
	}
	return uint64(max(1, now.Add(ttl+time.Millisecond-1).UnixMilli()))
}

// inheritedDeadline returns the deadline that a read shows for the superseded siblings. If a concurrent write has
// replaced them, it returns that of all siblings.
func inheritedDeadline(policy store.Policy, siblings []causal.Sibling, superseded []causal.Dot) uint64 {
	if len(superseded) > 0 {
		siblings = slices.DeleteFunc(slices.Clone(siblings), func(s causal.Sibling) bool { return !slices.Contains(superseded, s.Dot) })
	}
	if policy == store.LWW {
		winner, _ := causal.Winner(siblings)
		return winner.Deadline
	}
	return causal.LastDeadline(siblings)
}

// dueRow returns the key of the row for the write d, which is due at the given time.
func dueRow(due uint64, d causal.Dot) []byte {
	return numbered(rowDeadline, due, uint64(d.Actor), d.N)
}

// schedule updates the deadline rows of a key whose siblings change. It deletes the rows for both
// possible times, because an earlier life of this replica may have accepted the write.
func (s *state) schedule(key string, before, after []causal.Sibling) {
	for _, was := range before {
		if was.Deadline > 0 && !slices.ContainsFunc(after, sameDot(was)) && !mutant.M40 {
			s.batch.Delete(dueRow(was.Deadline, was.Dot))
			s.batch.Delete(dueRow(was.Deadline+s.grace, was.Dot))
		}
	}
	for _, is := range after {
		if is.Deadline == 0 || slices.ContainsFunc(before, sameDot(is)) || mutant.M41 {
			continue
		}
		due := is.Deadline
		if is.Dot.Actor != s.own {
			due += s.grace
		}
		s.batch.Set(dueRow(due, is.Dot), []byte(key))
		if s.next == 0 || due < s.next {
			s.next = due
		}
	}
}

func sameDot(a causal.Sibling) func(causal.Sibling) bool {
	return func(b causal.Sibling) bool { return a.Dot == b.Dot }
}

// overdue is a value that is due to be deleted.
type overdue struct {
	row []byte
	dot causal.Dot
	key string
}

// overdue returns up to most values that are due, earliest first, and sets next.
func (s *state) overdue(now uint64, most int) ([]overdue, error) {
	var list []overdue
	var failed error
	s.next = 0
	for row, key := range s.rows(rowDeadline, &failed) {
		if len(row) != 25 {
			return nil, codec.Corrupt(fmt.Sprintf("the deadline %x", row), nil)
		}
		due := binary.BigEndian.Uint64(row[1:])
		if due > now || len(list) == most {
			s.next = due
			break
		}
		dot := causal.Dot{Actor: causal.Actor(binary.BigEndian.Uint64(row[9:])), N: binary.BigEndian.Uint64(row[17:])}
		list = append(list, overdue{row: slices.Clone(row), dot: dot, key: string(key)})
	}
	return list, failed
}

// untilDue returns how long the applier may wait before it checks the deadlines again.
func (a *Applier) untilDue() time.Duration {
	if a.state.next == 0 || !a.Tracker.Current().TakesWrites() {
		return time.Hour // a new deadline, or a placement that allows writes, wakes the applier earlier
	}
	now, ok := a.expiryTime()
	if !ok {
		return expiryLook / 10
	}
	return min(max(time.UnixMilli(int64(a.state.next)).Sub(now), 0), expiryLook)
}

func (a *Applier) expiryTime() (time.Time, bool) {
	return a.Tracker.Clocks.ForExpiry(len(a.Tracker.Current().Members) > 1)
}

// expire deletes the values that are due by the clocks of the group.
func (a *Applier) expire(g *group) error {
	if a.state.next == 0 || !a.Tracker.Current().TakesWrites() {
		return nil
	}
	at, ok := a.expiryTime()
	now := uint64(max(0, at.UnixMilli()))
	if !ok || a.state.next > now {
		return nil
	}
	list, err := a.state.overdue(now, expiryBatch)
	if err != nil {
		return err
	}
	for _, o := range list {
		if g.bytes >= batchBytes {
			a.state.next = now // the next commit continues
			break
		}
		g.swept++
		a.state.batch.Delete(o.row)
		siblings, err := a.state.siblings(o.key)
		if err != nil {
			return err
		}
		ends := []causal.Dot{o.dot}
		if mutant.M40 {
			ends = dotsOf(siblings)
		}
		if !slices.ContainsFunc(siblings, func(s causal.Sibling) bool { return s.Dot == o.dot }) && (!mutant.M40 || len(ends) == 0) {
			continue // a stale row, written with a different grace
		}
		if err := a.logExpiry(g, o.key, ends); err != nil {
			return err
		}
	}
	return nil
}

// logExpiry logs a delete of exactly the given values. A value that was written meanwhile stays.
func (a *Applier) logExpiry(g *group, key string, value []causal.Dot) error {
	e := &codec.Entry{Key: key, Expired: true, Write: causal.Write{
		Dot:        a.nextDot(),
		Stamp:      a.state.clock.Next(a.Tracker.Clocks.Now()),
		Supersedes: value,
		Delete:     true,
	}}
	e.Encode()
	g.local++
	return a.applyEntry(g, e)
}

// dotsOf returns the dots of the siblings. The planted bug M40 deletes all values of the key with
// it.
func dotsOf(siblings []causal.Sibling) (dots []causal.Dot) {
	for _, s := range siblings {
		dots = append(dots, s.Dot)
	}
	return dots
}

// settled is the stable cut. For each member it has a vector that the member has applied durably
// and this replica has applied, too. A write is settled if all of these vectors include it. Then
// this replica has already applied everything that any member sent, or will send, from a state
// without that write. Only the applier uses it.
type settled struct {
	members map[string]*settling
}

// settling is the part of one member. The newest acknowledgement is nearly always ahead of the
// writes that have arrived from the member. So one acknowledgement is kept until this replica
// covers it, and only then is the next one read.
type settling struct {
	had  causal.Vector // the settled part
	next causal.Vector // acknowledged by the member, not covered by this replica yet
}

func newSettled(peers []string) settled {
	s := settled{members: make(map[string]*settling, len(peers))}
	for _, peer := range peers {
		s.members[peer] = &settling{}
	}
	return s
}

// advance updates the cut. here is the vector of this replica, and said returns the last
// acknowledgement of a peer.
func (s settled) advance(here causal.Vector, said func(peer string) causal.Vector) {
	for peer, m := range s.members {
		if m.next == nil {
			m.next = said(peer)
		}
		if m.next != nil && here.Covers(m.next) {
			m.had, m.next = m.next, nil
		}
	}
}

// has reports whether the write d is settled.
func (s settled) has(d causal.Dot) bool {
	for _, m := range s.members {
		if !m.had.Has(d) {
			return false
		}
	}
	return true
}

// sweepKeys limits the keys of one sweep.
const sweepKeys = 4096

// sweep removes what counters keep of settled deletes, and reports whether it changed anything. On
// a keyspace without fsync nothing settles, because a member may lose writes that it has
// acknowledged.
func (a *Applier) sweep(g *group) (bool, error) {
	if a.cfg.Policy != store.Counter || !a.syncs() {
		return false, nil
	}
	placement := a.Tracker.Current().Epoch
	a.settled.advance(a.state.vector, func(peer string) causal.Vector { return a.Tracker.Acks.Latest(peer, placement, math.MaxUint64) })
	if !g.idle {
		return false, nil
	}
	return a.state.sweep(a.settled.has)
}

// sweep visits the keys that keep remains of a delete, and removes those that are settled.
func (s *state) sweep(settled func(causal.Dot) bool) (bool, error) {
	var failed error
	left, swept := sweepKeys, false
	for row := range s.rows(rowGone, &failed) {
		if left--; left < 0 {
			break
		}
		key := string(row[1:])
		siblings, err := s.siblings(key)
		if err != nil {
			return false, err
		}
		kept := causal.Settled(siblings, settled)
		if len(kept) == len(siblings) && len(causal.Alive(siblings)) < len(siblings) {
			continue
		}
		swept = true
		s.batch.Delete(row)
		s.store(key, siblings, kept, engine.ValueID{})
	}
	return swept, failed
}
