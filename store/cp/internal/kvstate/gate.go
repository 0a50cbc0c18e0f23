package kvstate

import (
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// setGate applies OP_SET_GATE. A leader with an old copy of the catalog cannot undo a newer gate.
func (t *tx) setGate(c *logpb.Command) *logpb.Answer {
	if c.ExpectRevision >= t.s.meta.GateRevision {
		t.s.meta.Gate, t.s.meta.GateRevision = c.Gate, c.ExpectRevision
	}
	return &logpb.Answer{Revision: t.s.meta.Revision}
}

// checkGate returns the answer to a command that the gate rejects, or nil. Sessions must not keep that answer,
// because a node repeats the command after a pause.
func (s *state) checkGate(c *logpb.Command) *logpb.Answer {
	switch gate := s.meta.Gate; {
	case gate == logpb.Gate_GATE_OPEN,
		gate == logpb.Gate_GATE_READ_ONLY && (c.Op == logpb.Command_OP_KEEP_ALIVE || c.Op == logpb.Command_OP_EXPIRE),
		onlyReads(c):
		return nil
	}
	e := keycopy.Rejection(s.meta.Gate)
	return &logpb.Answer{Code: string(e.Code), Reason: string(e.Reason), Msg: e.Msg, Revision: s.meta.Revision}
}

// GateChanged returns a channel that is closed when a view has another gate than the one before it.
func (m *Machine) GateChanged() <-chan struct{} { return m.gateChanged.Next() }
