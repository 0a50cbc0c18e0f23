package protocol

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/store"
)

// Served returns err as a node reports it to its callers. Canceled becomes Unavailable, because it is
// the node's own client that has ended, and another node may serve the call. nil stays nil.
func Served(err error) *store.Error {
	if err == nil {
		return nil
	}
	e := storeerr.Copy(err)
	if e.Code == store.Canceled {
		e.Code = store.Unavailable
	}
	return e
}

// ToError converts an error for the wire, as Served returns it. Cause becomes text.
func ToError(e *store.Error) *kvpb.Error {
	if e == nil {
		return nil
	}
	e = Served(e)
	out := &kvpb.Error{
		Code:         string(e.Code),
		Op:           e.Op,
		Keyspace:     e.Keyspace,
		Group:        orDefault(e.Group),
		Node:         e.Node,
		Leader:       e.Leader,
		RetryAfterNs: int64(e.RetryAfter),
		Msg:          e.Msg,
		Try:          hint.Word(e, hint.Kvctl),
		Reason:       string(reasonOf(e)),
		Advice:       e.Advice,
	}
	if h, args := hint.Of(e); h != nil {
		out.Hint, out.HintArgs = e.Hint.ID, args
	}
	if e.Cause != nil {
		out.Cause = e.Cause.Error()
	}
	if gap, ok := errors.AsType[*token.Gap](e.Cause); ok {
		out.Gap = &kvpb.Gap{Revision: gap.Revision, Entry: gap.Entry}
	}
	return out
}

// reasonOf returns the reason of an error or, if it has none, that of a cause with the same code.
func reasonOf(e *store.Error) store.Reason {
	if cause, ok := errors.AsType[*store.Error](e.Cause); ok && e.Reason == "" && cause.Code == e.Code {
		return reasonOf(cause)
	}
	return e.Reason
}

// FromError converts an error from the wire. An unknown code, perhaps of a later release, becomes
// Unknown.
func FromError(e *kvpb.Error) *store.Error {
	if e == nil {
		return nil
	}
	group, _ := groupOf(e.GetGroup()) // only names the place; an odd one is left out
	out := &store.Error{
		Code:       store.Code(e.GetCode()),
		Op:         e.GetOp(),
		Keyspace:   e.GetKeyspace(),
		Group:      group,
		Node:       e.GetNode(),
		Leader:     e.GetLeader(),
		RetryAfter: time.Duration(e.GetRetryAfterNs()),
		Msg:        e.GetMsg(),
		Try:        e.GetTry(),
		Reason:     store.Reason(e.GetReason()),
		Advice:     e.GetAdvice(),
	}
	hint.Restore(out, e.GetHint(), e.GetHintArgs())
	if gap := e.GetGap(); gap != nil {
		out.Cause = &token.Gap{Revision: gap.GetRevision(), Entry: gap.GetEntry()}
	} else if e.GetCause() != "" {
		out.Cause = errors.New(e.GetCause())
	}
	if !slices.Contains(store.Codes, out.Code) {
		out.Msg = fmt.Sprintf("the error code %.40q is not known: %s", e.GetCode(), out.Msg)
		out.Code = store.Unknown
	}
	return out
}

// statusCodes maps errors to gRPC codes for other gRPC tools. Our own ends read the details.
var statusCodes = map[store.Code]codes.Code{
	store.NotLeader:          codes.FailedPrecondition,
	store.Unavailable:        codes.Unavailable,
	store.NotReplicated:      codes.Aborted,
	store.LevelUnsupported:   codes.Unimplemented,
	store.Unsupported:        codes.Unimplemented,
	store.SessionUnreachable: codes.Unavailable,
	store.SessionExpired:     codes.FailedPrecondition,
	store.TokenMismatch:      codes.FailedPrecondition,
	store.WritesLost:         codes.DataLoss,
	store.TooStale:           codes.Unavailable,
	store.Conflict:           codes.Aborted,
	store.TooManySiblings:    codes.FailedPrecondition,
	store.NotFound:           codes.NotFound,
	store.NoSuchKeyspace:     codes.NotFound,
	store.AlreadyExists:      codes.AlreadyExists,
	store.TooLarge:           codes.InvalidArgument,
	store.Overloaded:         codes.ResourceExhausted,
	store.QuotaExceeded:      codes.ResourceExhausted,
	store.Compacted:          codes.OutOfRange,
	store.CircuitOpen:        codes.Unavailable,
	store.Denied:             codes.PermissionDenied,
	store.Unauthenticated:    codes.Unauthenticated,
	store.Invalid:            codes.InvalidArgument,
	store.Corrupt:            codes.DataLoss,
}

// Status returns err as a gRPC status with the whole error in its details, for services whose
// answers have no field for it. It returns a status and nil unchanged.
func Status(err error) error {
	if _, ok := status.FromError(err); ok && unclear(err) == nil {
		return err
	}
	e := Served(err)
	code, ok := statusCodes[e.Code]
	if !ok {
		code = codes.Unknown
	}
	s := status.New(code, e.Error())
	if detailed, err := s.WithDetails(ToError(e)); err == nil {
		s = detailed
	}
	return s.Err()
}

// unclear returns the store.Error in err if its write may have been applied, and otherwise nil. A
// status in its Cause must not replace it, because that may say that nothing was applied.
func unclear(err error) *store.Error {
	if e, ok := errors.AsType[*store.Error](err); ok && e.MaybeApplied() {
		return e
	}
	return nil
}

// FromStatus converts the error of a gRPC call. If it comes from the transport and not from a node,
// the outcome is Unknown, except for a method that the node does not have. nil stays nil.
func FromStatus(err error) error {
	if err == nil {
		return nil
	}
	if stranger, ok := errors.AsType[StrangerError](err); ok {
		return stranger
	}
	if e := cmp.Or(unclear(err), Carried(err)); e != nil {
		return e
	}
	s, _ := status.FromError(err)
	if s.Code() == codes.Unimplemented {
		return &store.Error{Code: store.Unsupported, Msg: "the node does not have this call", Cause: err}
	}
	return &store.Error{Code: store.Unknown, Msg: "no response was received", Cause: err}
}

// Carried returns the error in the details of a status; nil if there is none.
func Carried(err error) *store.Error {
	s, _ := status.FromError(err)
	for _, detail := range s.Proto().GetDetails() { // s.Details would look for the type in the global registry
		if e := new(kvpb.Error); detail.UnmarshalTo(e) == nil {
			return FromError(e)
		}
	}
	return nil
}
