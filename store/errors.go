package store

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// Code is the kind of an error. It is an error itself, for errors.Is(err, store.NotLeader).
type Code string

// The codes. MaybeApplied and Retryable describe them.
const (
	NotLeader          Code = "NotLeader"          // retry at Leader; not applied
	Unavailable        Code = "Unavailable"        // no replica could serve it in time; not applied
	Unknown            Code = "Unknown"            // it may have been applied
	NotReplicated      Code = "NotReplicated"      // fewer than w replicas have the write; replication continues
	LevelUnsupported   Code = "LevelUnsupported"   // this mode has no such level
	Unsupported        Code = "Unsupported"        // this mode has no such operation
	SessionUnreachable Code = "SessionUnreachable" // no reachable replica covers the session
	SessionExpired     Code = "SessionExpired"     // the request's session was evicted; it may have been applied before
	TokenMismatch      Code = "TokenMismatch"      // a token or context of another cluster or epoch
	WritesLost         Code = "WritesLost"         // the session names writes that no replica has any more
	TooStale           Code = "TooStale"           // no replica can prove the bound
	Conflict           Code = "Conflict"           // a condition did not hold; not applied
	TooManySiblings    Code = "TooManySiblings"
	NotFound           Code = "NotFound"
	NoSuchKeyspace     Code = "NoSuchKeyspace"
	AlreadyExists      Code = "AlreadyExists"
	TooLarge           Code = "TooLarge"
	Overloaded         Code = "Overloaded" // not applied; retry after RetryAfter
	QuotaExceeded      Code = "QuotaExceeded"
	Compacted          Code = "Compacted"
	CircuitOpen        Code = "CircuitOpen"
	Denied             Code = "Denied"
	Unauthenticated    Code = "Unauthenticated" // a certificate is missing or was rejected
	Invalid            Code = "Invalid"
	Corrupt            Code = "Corrupt"
)

// Canceled means that the caller canceled the call, or closed the client or the watch; nothing was applied. Only the Go
// client returns it. Nodes never send it.
const Canceled Code = "Canceled"

// ClusterReplaced means that another cluster has taken the addresses of the client's own, and that the client has
// closed; nothing was applied. Only the Go client returns it. Nodes never send it.
const ClusterReplaced Code = "ClusterReplaced"

// Codes lists every code that a node may send.
var Codes = []Code{
	NotLeader, Unavailable, Unknown, NotReplicated, LevelUnsupported, Unsupported,
	SessionUnreachable, SessionExpired, TokenMismatch, WritesLost, TooStale, Conflict,
	TooManySiblings, NotFound, NoSuchKeyspace, AlreadyExists, TooLarge, Overloaded,
	QuotaExceeded, Compacted, CircuitOpen, Denied, Unauthenticated, Invalid, Corrupt,
}

func (c Code) Error() string { return string(c) }

// Retryable reports whether the same call may succeed later or elsewhere. It does not mean that a retry is safe: it is
// true for Unknown and NotReplicated, whose write would be applied twice. Unless the write is idempotent, repeat it only
// if [Code.MaybeApplied] is false.
func (c Code) Retryable() bool {
	switch c {
	case NotLeader, Unavailable, Unknown, NotReplicated, SessionUnreachable, TooStale, Overloaded, CircuitOpen:
		return true
	}
	return false
}

// MaybeApplied reports whether a write with this error may have been applied, or may still be. If
// it returns false, the write was certainly not applied.
func (c Code) MaybeApplied() bool {
	switch c {
	case Unknown, NotReplicated, SessionExpired:
		return true
	}
	return false
}

// Reason tells apart errors of one Code that callers treat differently. Most errors have none. It is an
// error itself, for errors.Is(err, store.NotInteger).
type Reason string

// The reasons, each with its code.
const (
	NotInteger        Reason = "NotInteger"        // Invalid: the key of an increment holds no integer
	Overflow          Reason = "Overflow"          // Invalid: the sum of an increment has more than 64 bits
	TooManyDeps       Reason = "TooManyDeps"       // TooLarge: the group has no space for the dependencies of a write
	CountUnfinished   Reason = "CountUnfinished"   // Unavailable: a node began to count, and ran out of time
	KeyspaceFull      Reason = "KeyspaceFull"      // QuotaExceeded: the keyspace has reached its quota
	RemovalUnfinished Reason = "RemovalUnfinished" // Unknown: the removal of a node has begun, and continues
	ReadOnly          Reason = "ReadOnly"          // Denied: the keyspace is read-only
	NoMemory          Reason = "NoMemory"          // Overloaded: the node has no room for the call now
	WrongMode         Reason = "WrongMode"         // Unsupported: the keyspace lacks the mode or policy that a Go handle requires
	// KeyspaceMigrated means that the groups or the mode of the keyspace have changed. The code is NoSuchKeyspace for
	// a call to an old group, Conflict for an old context, and Compacted for an old position.
	KeyspaceMigrated Reason = "KeyspaceMigrated"
)

func (r Reason) Error() string { return string(r) }

// Error is the type of all errors of the contract. Clients receive it unchanged, except that Cause
// becomes text.
//
// An error whose write may have been applied matches only its own code and reason in errors.Is,
// whatever its Cause is. So does Canceled, whose Cause may be the error of another call.
type Error struct {
	Code       Code
	Op         string // the operation, such as get or put
	Keyspace   string
	Group      GroupID
	Node       string        // the node that reported the error
	Leader     string        // with NotLeader: the leader, or "" if it is unknown
	RetryAfter time.Duration // with Overloaded: how long to wait before a retry
	Msg        string        // one sentence: the field, the value's size or form, the limit
	Try        string        // a hint for the next step, in one line
	Hint       *Hint         // if set, kvctl, HTTP and Redis word Try in their own terms, unless it was replaced
	Cause      error
	Reason     Reason // optional
	// Advice is set if Try advises an operator to act. It is a JSON object with the fields "try" and "advice" of a
	// finding of kvctl doctor.
	Advice string
	// TimedOut makes the error match context.DeadlineExceeded, whatever its Cause is. Only the Go client sets it.
	// Nodes never send it.
	TimedOut bool
	// Call is set by the Go client in the errors of data calls. Nodes never send it.
	Call Call
}

// Hint identifies a hint independently of its wording.
type Hint struct {
	ID   string
	Args []string // such as the name of a keyspace
}

// Retryable reports whether the same call may succeed later or elsewhere. It does not mean that a retry is safe: it is
// true for Unknown and NotReplicated, whose write would be applied twice. Unless the write is idempotent, repeat it only
// if [Error.MaybeApplied] is false.
//
// It returns false for a write whose outcome is unknown because it was canceled, or because its cluster was replaced.
func (e *Error) Retryable() bool {
	if cause := e.cause(); e.MaybeApplied() && cause != nil {
		if cause.Code == Canceled || cause.Code == ClusterReplaced || cause.Code == Unknown {
			return e.Code.Retryable() && cause.Retryable()
		}
	}
	return e.Code.Retryable()
}

// cause returns the first Error or Code in Cause, or nil.
func (e *Error) cause() *Error {
	if e.Cause == nil || !errors.As(e.Cause, new(*Error)) && !errors.As(e.Cause, new(Code)) {
		return nil
	}
	return AsError(e.Cause)
}

// MaybeApplied reports whether the write may have happened, or may still happen.
func (e *Error) MaybeApplied() bool { return e.Code.MaybeApplied() }

// Is lets errors.Is compare with a Code, a Reason or context.DeadlineExceeded.
func (e *Error) Is(target error) bool {
	return target == e.Code || e.Reason != "" && target == e.Reason || e.TimedOut && target == context.DeadlineExceeded
}

// Unwrap returns Cause. It hides the codes in it if they would misreport the outcome: see Error.
func (e *Error) Unwrap() error {
	if (e.MaybeApplied() || e.Code == Canceled) && e.cause() != nil {
		return withoutCodes{e.Cause}
	}
	return e.Cause
}

// withoutCodes matches everything that its error matches, except for codes and reasons.
type withoutCodes struct{ error }

func (w withoutCodes) Is(target error) bool {
	return !errors.As(target, new(Code)) && !errors.As(target, new(Reason)) && errors.Is(w.error, target)
}

func (w withoutCodes) As(target any) bool {
	_, code := target.(*Code)
	return !code && errors.As(w.error, target)
}

// WithCall returns a copy of the error with those of the operation, keyspace, group and node that it
// lacks.
func (e *Error) WithCall(op, keyspace string, group GroupID, node string) *Error {
	out := *e
	out.Op, out.Keyspace = cmp.Or(e.Op, op), cmp.Or(e.Keyspace, keyspace)
	out.Group, out.Node = cmp.Or(e.Group, group), cmp.Or(e.Node, node)
	return &out
}

// AsError returns err as an *Error. An error of another type becomes Unknown, because the call may
// have been applied. nil stays nil.
func AsError(err error) *Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	if code, ok := errors.AsType[Code](err); ok {
		return &Error{Code: code}
	}
	return &Error{Code: Unknown, Cause: err}
}

// Outcome says whether a call was applied, considering all its attempts.
type Outcome string

const (
	OK      Outcome = "ok"
	Failed  Outcome = "fail"    // certainly not applied
	Unclear Outcome = "unknown" // may have been applied
)

// OutcomeOf classifies the error of a call.
func OutcomeOf(err error) Outcome {
	switch {
	case err == nil:
		return OK
	case AsError(err).MaybeApplied():
		return Unclear
	default:
		return Failed
	}
}
