package rpc

import (
	"fmt"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/store"
)

// fit returns the answer to a read or a write in the form that encode gives it: asResponse for a
// unary call, asFrame for a stream, and asIs for the node's own client. All answers pass through it,
// so every caller gets the same one. If encode refuses the answer, fit shrinks it and encodes it
// again.
func fit[A, M any](answer A, encode func(A) (M, error)) M {
	m, err := encode(answer)
	if err != nil {
		shrink(answer, err)
		m, _ = encode(answer) // nothing is left to remove
	}
	return m
}

// shrink replaces the data in an answer by an error. The answer to a write, for example to a
// transaction with many gets, still says whether the write was applied.
func shrink(answer any, why error) {
	switch a := answer.(type) {
	case *protocol.ReadAnswer:
		e := *store.AsError(why)
		e.Op, e.Node, e.Group, e.Try = "read", a.Proof.Node, a.Group, "fewer items a page"
		*a = protocol.ReadAnswer{Envelope: protocol.Envelope{Error: protocol.ToError(&e), Mode: a.Mode, Group: a.Group}}
	case *protocol.WriteAnswer:
		if a.GetError() == nil {
			a.Error = protocol.ToError(&store.Error{
				Code: store.Unknown, Op: "write", Node: a.Proof.Node, Group: a.Group,
				Msg: fmt.Sprintf("it was applied at revision %d, but what it read does not fit into an answer", a.Revision),
				Try: "fewer gets in a transaction", Cause: why,
			})
		}
		a.Value, a.Steps, a.Context, a.Spans = nil, nil, nil, nil
	}
}

func asIs[A any](answer A) (A, error) { return answer, protocol.CheckSize(answer) }

func asResponse[A interface{ Response() R }, R any](answer A) (R, error) {
	return asIs(answer.Response())
}

// asFrame returns an empty frame with its error. That tells a caller that the outcome is unknown.
func asFrame[A any](answer A) (protocol.Sealed, error) {
	kind := protocol.ReadAnswered
	if _, ok := any(answer).(*protocol.WriteAnswer); ok {
		kind = protocol.WriteAnswered
	}
	frame, err := protocol.Seal(kind, answer)
	if err != nil {
		frame = protocol.SealNothing()
	}
	return frame, err
}

// errorEnvelope returns an envelope with only an error.
func errorEnvelope(err error) protocol.Envelope {
	return protocol.Envelope{Error: protocol.ToError(store.AsError(err))}
}
