package ap

import (
	"time"

	"github.com/dialkv/dialkv/internal/sys/groupcommit"
)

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
	for g.bytes < batchBytes {
		w := r.nextLocal(g)
		if w == nil {
			return nil
		}
		if err := r.applyLocal(g, w); err != nil {
			return err
		}
	}
	return nil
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

func newWriteQueue() *groupcommit.Queue[*localWrite] {
	return groupcommit.New(groupcommit.Limit{Writes: queueLen, Bytes: queueBytes},
		groupcommit.Limit{Writes: queueLen, Bytes: batchBytes}, (*localWrite).size)
}

// expect makes the next commit wait for the callers that are about to be answered. Callers who then
// wait for other members do not return soon. A caller who misses a commit waits for it and for the
// next one.
func (r *Replica) expect(answered int, took time.Duration) {
	if r.awaited.Load() > 0 {
		answered = 0
	}
	r.local.Committed(answered, 2*took)
}

// nextLocal returns the next write of a client for the group, or nil if none is queued or expected.
func (r *Replica) nextLocal(g *group) *localWrite {
	if w := r.local.Take(); w != nil {
		return w
	}
	w := r.local.Next(len(g.writes))
	if w != nil {
		g.now = r.clocks.now() // a stamp must not be older than its write
	}
	return w
}
