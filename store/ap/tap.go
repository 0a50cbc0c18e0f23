package ap

import (
	"context"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// Peek returns the item of a key in the view of the last commit, or none. Unlike an eventual read it does
// not wait, and also works while the replica does not serve.
func (r *Replica) Peek(key string) ([]store.Item, error) {
	if v, _, _ := r.views.latest(); v == nil {
		return nil, r.fault(store.Unavailable, "get", "the replica has not started", "")
	}
	v, _, err := r.views.acquire()
	if err != nil {
		return nil, err
	}
	defer r.views.release(v)
	siblings, err := v.siblings(key)
	if siblings = r.present.alive(siblings); err != nil || len(siblings) == 0 {
		return nil, err
	}
	return []store.Item{r.present.shown(key, siblings, false)}, nil
}

func writeID(d causal.Dot) tap.WriteID { return tap.WriteID{Actor: uint64(d.Actor), Number: d.N} }

// writeIDs returns the IDs of the writes in a frame.
func writeIDs(frame *logpb.Entries) (ids []tap.WriteID) {
	for _, raw := range frame.GetWrites() {
		if d, err := dotOf(raw); err == nil {
			ids = append(ids, writeID(d))
		}
	}
	return ids
}

// heldIn returns a function that reports whether the vector has a write.
func heldIn(v causal.Vector) func(tap.WriteID) bool {
	return func(id tap.WriteID) bool { return v.Has(causal.Dot{Actor: causal.Actor(id.Actor), N: id.Number}) }
}

// tapSent reports a frame that is sent to the peer.
func (s *source) tapSent(frame *logpb.Entries) {
	if port := s.e.cfg.Tap; port.Active() {
		port.SendEntries(s.peer, writeIDs(frame))
		port.AnswerProbe(s.peer, frame.GetProbe())
	}
}

// tapReceived reports a frame that has arrived from the peer.
func (p *puller) tapReceived(frame *logpb.Entries) {
	if port := p.e.cfg.Tap; port.Active() {
		port.ReceiveEntries(p.peer, writeIDs(frame))
		port.ReceiveProbeAnswer(p.peer, frame.GetProbe())
	}
}

// tapSent reports a hello or an acknowledgement that is sent to the peer.
func (p *puller) tapSent(held *view, probe uint64) {
	if port := p.e.cfg.Tap; port.Active() && held != nil {
		port.SendAck(p.peer, heldIn(held.vector))
		port.SendProbe(p.peer, probe)
	}
}

// tapReceived reports a hello or an acknowledgement that has arrived from the peer.
func (s *source) tapReceived(held causal.Vector, probe uint64) {
	if port := s.e.cfg.Tap; port.Active() {
		port.ReceiveAck(s.peer, heldIn(held))
		port.ReceiveProbe(s.peer, probe)
	}
}

// tapAnswer reports the siblings with which the replica answers a quorum read.
func (e *endpoint) tapAnswer(ctx context.Context, key string, siblings []causal.Sibling) {
	if !e.cfg.Tap.Active() {
		return
	}
	if alive := causal.Alive(siblings); len(alive) > 0 {
		e.cfg.Tap.SetAnswer(ctx, e.cfg.Show(key, alive, false))
	}
}
