package ap

import (
	"time"

	"github.com/dialkv/dialkv/internal/sys/groupcommit"
)

// gather puts all queued writes into one batch, and reports whether there is something to commit.
// Local writes come first: a stream sends everything before a local write in the log along with it,
// and the writes of peers are on their way to the other members already.
func (a *applier) gather(g *group) (changed bool, err error) {
	g.now = a.tracker.clocks.now()
	if g.due {
		if err := a.expire(g); err != nil {
			return false, err
		}
	}
	if err := a.gatherLocal(g); err != nil {
		return false, err
	}
	if err := a.gatherRemote(g); err != nil {
		return false, err
	}
	trimmed, err := a.trim(g)
	if err != nil {
		return false, err
	}
	swept, err := a.sweep(g)
	if err != nil || g.applied+g.swept == 0 && !trimmed && !swept {
		return false, err
	}
	return true, a.state.seal()
}

// gatherLocal executes queued writes of clients.
func (a *applier) gatherLocal(g *group) error {
	for g.bytes < batchBytes {
		w := a.nextLocal(g)
		if w == nil {
			return nil
		}
		if err := a.applyLocal(g, w); err != nil {
			return err
		}
	}
	return nil
}

// gatherRemote applies queued batches of peers.
func (a *applier) gatherRemote(g *group) error {
	for i := 0; ; i++ {
		if i == len(g.batches) && g.bytes < batchBytes {
			select {
			case b := <-a.fromPeers():
				g.batches = append(g.batches, b)
			default:
			}
		}
		if i == len(g.batches) {
			return nil
		}
		if err := a.applyRemote(g, g.batches[i]); err != nil {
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
func (a *applier) expect(answered int, took time.Duration) {
	if a.tracker.acks.awaited.Load() > 0 {
		answered = 0
	}
	a.local.Committed(answered, 2*took)
}

// nextLocal returns the next write of a client for the group, or nil if none is queued or expected.
func (a *applier) nextLocal(g *group) *localWrite {
	if w := a.local.Take(); w != nil {
		return w
	}
	w := a.local.Next(len(g.writes))
	if w != nil {
		g.now = a.tracker.clocks.now() // a stamp must not be older than its write
	}
	return w
}
