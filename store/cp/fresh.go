package cp

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/store"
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
	age, known = store.Age(*proof, began)
	return max(0, age), known // the proof may be younger than the read
}

// proofTime holds the time at which the last proof of freshness was requested.
type proofTime struct {
	atomic.Pointer[time.Time]
	used   atomic.Bool
	wanted chan struct{} // has room for one; filled by the first Load after used was reset
}

// quietProofs is the factor by which the time between two proofs of freshness grows while no reader
// uses them.
const quietProofs = 30

// Load returns the time for a reader, and makes sure that the next proof follows soon.
func (p *proofTime) Load() *time.Time {
	if !p.used.Load() && p.used.CompareAndSwap(false, true) {
		select {
		case p.wanted <- struct{}{}:
		default:
		}
	}
	return p.Pointer.Load()
}

// tooStale returns the error for a read whose bound is exceeded. It contains the age that the last
// proof had when the read began.
func (r *Replica) tooStale(bound time.Duration, began time.Time, cause error) *store.Error {
	e := &store.Error{
		Code: store.TooStale, Cause: cause,
		Msg: fmt.Sprintf("nothing proves how fresh this replica is, and the bound is %v", bound),
		Try: "a node on the majority side, a larger bound, or --level eventual",
	}
	if age, known := proofAge(r.proof.Load(), began); known {
		e.Msg = fmt.Sprintf("this replica's last proof of freshness was %v old when the read began, the bound is %v", age.Round(time.Millisecond), bound)
	}
	return e
}

// prove renews the proof of freshness when no strong read does so. While nobody uses the proof, it
// is renewed less often. The first reader who uses it again triggers a new one.
func (r *Replica) prove(ctx context.Context) {
	for {
		changed := r.changed.next()
		age, known := proofAge(r.proof.Pointer.Load(), time.Now())
		if !known || age >= r.cfg.Timing.Proof/2 {
			if out, err := r.readIndex(ctx, false); err == nil {
				r.noteProof(ctx, out)
				known = true
			}
		}
		pause, wanted := r.cfg.Timing.Proof, r.proof.wanted
		if r.proof.used.Swap(false) || !known {
			wanted = nil // the next proof follows soon anyway
		} else {
			pause *= quietProofs
		}
		next := time.NewTimer(pause)
		select {
		case <-changed: // a new leader can be asked at once
		case <-wanted:
		case <-next.C:
		case <-ctx.Done():
			next.Stop()
			return
		}
		next.Stop()
	}
}

// noteProof waits until the state has applied the round's index, and then records the time at which
// the round began as a proof of freshness. With its first proof, a replica that joined has caught
// up.
func (r *Replica) noteProof(ctx context.Context, out *round) {
	v, err := r.wait(ctx, func(v *view) bool { return v.index >= out.Index })
	if err != nil {
		return
	}
	v.Close()
	r.setProof(&out.AskedAt)
}

// setProof records a proof of freshness, unless a younger one is recorded whose age is known.
func (r *Replica) setProof(asked *time.Time) {
	for {
		at := r.proof.Pointer.Load()
		if _, known := proofAge(at, *asked); known && !at.Before(*asked) || r.proof.CompareAndSwap(at, asked) {
			break
		}
	}
	if err := r.markCaughtUp(); err != nil {
		r.fail(err)
	}
}

func (r *Replica) loadCaughtUp() error {
	_, ok, err := r.machine.state.space.Get([]byte(keyCaughtUp))
	if ok {
		r.caughtUp.happen()
	}
	return err
}

// markCaughtUp records on disk that the replica may serve reads.
func (r *Replica) markCaughtUp() error {
	if r.caughtUp.happened() {
		return nil
	}
	if err := r.mark(keyCaughtUp); err != nil {
		return err
	}
	r.caughtUp.happen()
	return nil
}
