package state

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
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
		if was.Deadline > 0 && !causal.Holds(after, was.Dot) && !mutant.M40 {
			s.batch.Delete(dueRow(was.Deadline, was.Dot))
			s.batch.Delete(dueRow(was.Deadline+s.grace, was.Dot))
		}
	}
	for _, is := range after {
		if is.Deadline == 0 || causal.Holds(before, is.Dot) || mutant.M41 {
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

// expiryTime returns the time by which values are due, or false if none may expire now.
func (a *Applier) expiryTime() (time.Time, bool) {
	if a.gate() == logpb.Gate_GATE_PAUSED {
		return time.Time{}, false
	}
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
		if a.state.work() >= batchWork {
			a.state.next = now // the next commit continues
			break
		}
		g.swept++
		a.state.batch.Delete(o.row)
		siblings, _, err := a.state.names(o.key)
		if err != nil {
			return err
		}
		ends := []causal.Dot{o.dot}
		if mutant.M40 {
			ends = dotsOf(siblings)
		}
		if !causal.Holds(siblings, o.dot) && (!mutant.M40 || len(ends) == 0) {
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

// dotsOf returns the dots of the siblings.
func dotsOf(siblings []causal.Sibling) (dots []causal.Dot) {
	for _, s := range siblings {
		dots = append(dots, s.Dot)
	}
	return dots
}
