package ap

import "time"

// gather puts all queued writes into one batch, and reports whether there is something to commit.
// Local writes come first: a stream sends everything before a local write in the log along with it,
// and the writes of peers are on their way to the other members already.
func (r *Replica) gather(g *group) (changed bool, err error) {
	g.now = r.clocks.now()
	if g.due {
		if err := r.expire(g); err != nil {
			return false, err
		}
	}
	if err := r.gatherLocal(g); err != nil {
		return false, err
	}
	if err := r.gatherRemote(g); err != nil {
		return false, err
	}
	trimmed, err := r.trim(g)
	if err != nil {
		return false, err
	}
	swept, err := r.sweep(g)
	if err != nil || g.applied+g.swept == 0 && !trimmed && !swept {
		return false, err
	}
	return true, r.state.seal()
}

// gatherLocal executes queued writes of clients.
func (r *Replica) gatherLocal(g *group) error {
	for w := g.first; ; w = nil {
		if w == nil && g.bytes < batchBytes {
			w = r.nextLocal(g)
		}
		if w == nil {
			return nil
		}
		if err := r.applyLocal(g, w); err != nil {
			return err
		}
	}
}

// gatherRemote applies queued batches of peers.
func (r *Replica) gatherRemote(g *group) error {
	for i := 0; ; i++ {
		if i == len(g.batches) && g.bytes < batchBytes {
			select {
			case b := <-r.fromPeers():
				g.batches = append(g.batches, b)
			default:
			}
		}
		if i == len(g.batches) {
			return nil
		}
		if err := r.applyRemote(g, g.batches[i]); err != nil {
			return err
		}
	}
}

const (
	// manyLocal is the number of local writes in a commit at or above which the next commit waits for their
	// callers to write again. A few callers are never delayed.
	manyLocal = 8
	// maxGather limits that wait.
	maxGather = 3 * time.Millisecond
)

// expectation is how many local writes a commit waits for, and how long. A commit of many writes costs
// little more than one of a few. The zero value waits for none.
type expectation struct {
	writes int
	until  time.Time
}

// expect returns the expectation after a commit whose local writes are about to be answered.
// Callers who then wait for other members do not return soon.
func (r *Replica) expect(answered int, took time.Duration) expectation {
	if answered < manyLocal || r.awaited.Load() > 0 {
		return expectation{}
	}
	return expectation{answered + len(r.local), time.Now().Add(min(2*took, maxGather))}
}

// nextLocal returns the next write of a client for the group, or nil if none is queued or expected.
func (r *Replica) nextLocal(g *group) *localWrite {
	select {
	case w := <-r.local:
		return w
	default:
	}
	wait := time.Until(g.expected.until)
	if len(g.writes) >= g.expected.writes || wait <= 0 {
		return nil
	}
	select {
	case w := <-r.local:
		g.now = r.clocks.now() // a stamp must not be older than its write
		return w
	case <-time.After(wait):
		return nil
	}
}
