package cp

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/sys/realtime"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

// A proof of freshness is the time at which a read index was requested that this replica's state
// has applied since. The state thus holds every write acknowledged before that time. This node's
// clocks measure the proof's age from before the request was sent, so neither the network nor
// another node's clock can make it look younger than it is. Time during which the machine was
// suspended counts: see store.Age.

// proofAge returns how old a proof was when a read began. It returns false if there is no proof, or
// if its age cannot be determined.
func proofAge(proof *time.Time, began time.Time) (age time.Duration, known bool) {
	if proof == nil {
		return 0, false
	}
	age, known = realtime.Age(*proof, began)
	return max(0, age), known // the proof may be younger than the read
}

// freshness holds a replica's last proof of freshness, and whether the replica has ever caught up.
type freshness struct {
	group   *raftgroup.Group
	machine *kvstate.Machine
	every   time.Duration // between two proofs while readers use them

	asked  atomic.Pointer[time.Time] // when the last proof was requested
	used   atomic.Bool
	wanted chan struct{} // has room for one; filled by the first reader after used was reset

	renewals atomic.Pointer[renewals] // never nil; only run replaces it
	// renewing is closed when the latest renewal has ended. It is nil before the first.
	renewing atomic.Pointer[chan struct{}]

	caughtUp chan struct{} // closed when the replica may serve reads
	once     sync.Once     // closes it
}

func loadFreshness(group *raftgroup.Group, machine *kvstate.Machine, every time.Duration) (*freshness, error) {
	f := &freshness{group: group, machine: machine, every: every, wanted: make(chan struct{}, 1), caughtUp: make(chan struct{})}
	f.renewals.Store(new(renewals))
	caughtUp, err := machine.Flag(kvstate.CaughtUp)
	if caughtUp {
		close(f.caughtUp)
	}
	return f, err
}

// ready reports whether the replica may serve reads.
func (f *freshness) ready() bool { return wake.Closed(f.caughtUp) }

// setCaughtUp records on disk that the replica may serve reads.
func (f *freshness) setCaughtUp() error {
	if f.ready() {
		return nil
	}
	if err := f.machine.SetFlag(kvstate.CaughtUp, true); err != nil {
		return err
	}
	f.once.Do(func() { close(f.caughtUp) })
	return nil
}

// proof returns the last proof for a reader, or nil, and makes sure that the next one follows soon.
func (f *freshness) proof() *time.Time {
	if !f.used.Load() && f.used.CompareAndSwap(false, true) {
		wake.Notify(f.wanted)
	}
	return f.asked.Load()
}

// tooStale returns the error for a read whose bound is exceeded. It contains the age that the last
// proof had when the read began.
func (f *freshness) tooStale(bound time.Duration, began time.Time, cause error) *store.Error {
	e := hint.StaleCP.On(&store.Error{
		Code: store.TooStale, Cause: cause,
		Msg: fmt.Sprintf("this replica's copy may be older than the bound of %v, because no leader has confirmed it", bound),
	})
	if age, known := proofAge(f.proof(), began); known {
		e.Msg = fmt.Sprintf("this replica's copy may be %v old, over the bound of %v, because no leader has confirmed it since", age.Round(time.Millisecond), bound)
	}
	return e
}

// quietProofs is the factor by which the time between two proofs of freshness grows while no reader
// uses them.
const quietProofs = 30

// run renews the proof of freshness when no strong read does so. While nobody uses the proof, it
// is renewed less often. The first reader who uses it again triggers a new one.
func (f *freshness) run(ctx context.Context) {
	for {
		changed := f.group.LeaderChanged()
		age, known := proofAge(f.asked.Load(), time.Now())
		proved := known && age < f.every/2
		if proved {
			f.renewals.Store(new(renewals))
		} else {
			proved = f.renew(ctx)
		}
		pause, wanted := f.every, f.wanted
		if f.used.Swap(false) || !proved {
			wanted = nil // the next proof follows soon anyway
		} else {
			// All members ask at the same time of day, and so share a round. A round for each of them would
			// cost the catalog's leader the square of the number of nodes.
			quiet := f.every * quietProofs
			pause = time.Until(time.Now().Truncate(quiet).Add(quiet))
		}
		select {
		case <-changed: // a new leader can be asked at once
		case <-wanted:
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// renew gets a read index and waits until the state has applied it. It then records the time at which the round began
// as a proof of freshness, and returns true. With its first proof, a replica that joined has caught up.
func (f *freshness) renew(ctx context.Context) bool {
	ended := make(chan struct{})
	defer close(ended)
	f.renewing.Store(&ended)
	f.renewals.Store(new(f.renewals.Load().begun(time.Now())))
	out, err := f.group.ReadIndex(ctx, false)
	if err == nil {
		_, err = f.machine.Await(ctx, func(v *kvstate.View) bool { return v.Index >= out.Index })
	}
	if err != nil {
		return false
	}
	f.setProof(&out.AskedAt)
	f.renewals.Store(&renewals{took: time.Since(out.AskedAt), validUntil: time.Now().Add(2 * f.every)})
	return true
}

// awaitRenewal waits for a renewal in progress if the last proof is older than bound. That ends sooner than a new round.
func (f *freshness) awaitRenewal(ctx context.Context, bound time.Duration) {
	ended := f.renewing.Load()
	if age, known := proofAge(f.asked.Load(), time.Now()); ended == nil || (known && age <= bound) {
		return
	}
	select {
	case <-*ended:
	case <-ctx.Done():
	}
}

// setProof records a proof of freshness, unless a younger one is recorded whose age is known.
func (f *freshness) setProof(asked *time.Time) {
	for {
		at := f.asked.Load()
		if at != nil && at.Equal(*asked) { // reads share their read index
			break
		}
		if _, known := proofAge(at, *asked); (known && !at.Before(*asked)) || f.asked.CompareAndSwap(at, asked) {
			break
		}
	}
	if err := f.setCaughtUp(); err != nil {
		f.group.Fail(err)
	}
}
