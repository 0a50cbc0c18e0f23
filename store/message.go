package store

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
)

// Call describes the data call that an application has made, for the message of its error.
type Call struct {
	Name  string // such as "put" or "strong get"
	Key   string // the key, the prefix followed by *, or the name of a lock; "" if there is no single one
	At    string // the node through which the call entered the cluster; "" if the client chose the nodes
	Write bool   // the message says whether the call was applied
}

// Error returns a message that begins with the code. For a data call, it then says what was asked for, why it
// failed, and whether it was applied:
//
//	Unavailable: put orders/42 at n1 failed: n1 cannot reach a majority (n2 and n3 do not respond). Nothing was written.
//
// For other errors it returns Detail. The wording may change between releases, so programs should use errors.Is.
func (e *Error) Error() string {
	if e.Call.Name == "" {
		return e.Detail()
	}
	result, effect := "failed", ""
	switch {
	case !e.Call.Write:
	case e.Code == NotReplicated:
		result, effect = "was not confirmed", " The write is kept, and continues to replicate."
	case e.MaybeApplied():
		result, effect = "was not confirmed", " The write may have been applied, or may be applied later."
	default:
		effect = " Nothing was written."
	}
	return string(e.Code) + ": " + e.request() + " " + result + ": " + strings.TrimSuffix(e.Why(), ".") + "." + effect
}

// request returns what the application has asked for. A long key is shortened, and an unusual one is quoted.
func (e *Error) request() string {
	const longest = 100
	target, joint := e.Keyspace, " in "
	if e.Call.Key != "" {
		target, joint = target+"/"+e.Call.Key, " "
	}
	if len(target) > longest {
		target = strings.ToValidUTF8(target[:longest], "") + "…"
	}
	if quoted := strconv.Quote(target); len(quoted) > len(target)+2 || target == "" || strings.Contains(target, " ") {
		target = quoted
	}
	if e.Call.At != "" {
		target += " at " + e.Call.At
	}
	return e.Call.Name + joint + target
}

// Why returns the reason of the failure in a few words. The cause of a temporary error is an internal step or a timeout,
// so it is left out unless it comes from the operating system.
func (e *Error) Why() string {
	why, cause := e.Msg, e.Cause
	if e.Code.Retryable() && why != "" {
		if e.Node != "" { // it need not be the node that the application has called
			why = strings.NewReplacer("this node", e.Node, "this replica", e.Node).Replace(why)
		}
		if system, ok := errors.AsType[systemError](cause); ok && !system.Timeout() {
			return why + "; " + cmp.Or[error](errors.Unwrap(system), system).Error()
		}
		return why
	}
	if inner := e.cause(); inner != nil {
		return cmp.Or(why, inner.Why())
	}
	if cause != nil {
		return strings.TrimPrefix(why+": "+cause.Error(), ": ")
	}
	return cmp.Or(why, "no reason was given")
}

// systemError is implemented by the errors of the packages net, os and syscall.
type systemError interface {
	error
	Timeout() bool
}

// Detail returns the error for debugging: the internal operation, the node that reported it, and all its causes.
func (e *Error) Detail() string {
	var b strings.Builder
	b.WriteString(string(e.Code))
	if e.Op != "" {
		b.WriteString(" " + e.Op)
	}
	if e.Node != "" {
		b.WriteString(" at " + e.Node)
	}
	if e.Msg != "" {
		b.WriteString(": " + e.Msg)
	}
	if e.Code == NotLeader && e.Leader != "" {
		b.WriteString(" (leader is " + e.Leader + ")")
	}
	if inner, ok := e.Cause.(*Error); ok { //nolint:errorlint // a wrapper has its own text
		b.WriteString(": " + inner.Detail())
	} else if e.Cause != nil {
		b.WriteString(": " + e.Cause.Error())
	}
	return b.String()
}
