package contract

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dialkv/dialkv/store"
)

// CheckCommand returns an error for a command that no replica could apply.
func CheckCommand(c store.Command) error {
	if err := checkOnly(&c); err != nil {
		return err
	}
	if writesKey(c.Op) {
		return checkKeyed(&c)
	}
	switch c.Op {
	case store.OpenSession:
		return nil
	case store.CloseSession:
		if c.Request.Session == 0 || c.Request.Named() {
			return &store.Error{Code: store.Invalid, Msg: "a close-session names a session, and no request of it"}
		}
		return nil
	case store.Transact:
		return checkTxn(c.Txn)
	case store.DeletePrefix:
		return checkPrefix(&c)
	case store.Grant:
		return CheckTTL(c.TTL)
	case store.KeepAlive, store.Revoke:
		if c.Lease == 0 {
			return &store.Error{Code: store.Invalid, Msg: "the lease has no id"}
		}
		return nil
	}
	return &store.Error{Code: store.Invalid, Msg: "the command has no known operation: " + c.Op.String()}
}

// checkOnly returns an error for a field that the operation does not use, because the caller
// expects an effect from it.
func checkOnly(c *store.Command) error {
	if field := unusedField(c); field != "" {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("a %v has no %s", c.Op, field)}
	}
	return checkCondition(c.If)
}

// unusedField returns the first field that is set although the operation does not use it, or "".
func unusedField(c *store.Command) string {
	put := c.Op == store.Put
	keyed := put || writesKey(c.Op)
	switch {
	case c.Delta != 0 && c.Op != store.Increment:
		return "delta"
	case c.TTL != 0 && !put && c.Op != store.Increment && c.Op != store.SetTTL && c.Op != store.Grant:
		return "TTL"
	case c.KeepTTL && !put && c.Op != store.Increment:
		return "keep-ttl"
	case c.InheritExpiry && (!put || c.Field != ""):
		return "expiry time to inherit"
	case c.Lease != 0 && !put && c.Op != store.KeepAlive && c.Op != store.Revoke:
		return "lease"
	case c.Enqueue && !put:
		return "queue"
	case c.Txn != nil && c.Op != store.Transact && c.Op != store.DeletePrefix:
		return "txn"
	case c.Prefix != "" && c.Op != store.DeletePrefix:
		return "prefix"
	case c.Key != "" && !keyed && c.Op != store.Get:
		return "key of its own"
	case c.If.Kind != store.Always && !keyed:
		return "condition of its own"
	case len(c.Value) > 0 && !put:
		return "value"
	case c.Field != "" && !put && c.Op != store.Delete:
		return "member or field"
	}
	return ""
}

// checkKeyed checks a command on one key.
func checkKeyed(c *store.Command) error {
	if err := CheckKey(c.Key); err != nil {
		return err
	}
	if c.Lease != 0 && (c.TTL != 0 || c.KeepTTL) {
		return &store.Error{Code: store.Invalid, Msg: "the put has a lease, and also sets or keeps a TTL", Try: "one of them: a TTL makes a lease of its own"}
	}
	if c.Enqueue && (c.If.Kind != store.IfAbsent || c.QueuePrefix() == "") {
		return &store.Error{Code: store.Invalid, Msg: "a put that enqueues needs a key with a slash, and the condition that it is absent"}
	}
	if c.TTL != 0 || c.Op == store.SetTTL {
		if err := CheckKeyTTL(c.TTL); err != nil {
			return err
		}
	}
	if c.Field != "" {
		if err := CheckField(c.Field); err != nil {
			return err
		}
	}
	return CheckValue(c.Value)
}

func checkPrefix(c *store.Command) error {
	switch {
	case c.Prefix == "":
		return &store.Error{Code: store.Invalid, Msg: "an empty prefix would delete all keys", Try: "a longer prefix, or delete the keyspace"}
	case len(c.Prefix) > store.MaxKey:
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the prefix has %d bytes, the limit is %d", len(c.Prefix), store.MaxKey)}
	case !utf8.ValidString(c.Prefix):
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the prefix %.40q is not UTF-8", c.Prefix), Try: "whole characters"}
	case c.Txn == nil:
		return nil
	case len(c.Txn.Then)+len(c.Txn.Else) > 0:
		return &store.Error{Code: store.Invalid, Msg: "the txn of a delete-prefix has no steps", Try: "only comparisons"}
	}
	return checkTxn(c.Txn)
}

func checkCondition(c store.Condition) error {
	switch {
	case c.Kind > store.IfAbsent:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("condition %d is not known", c.Kind)}
	case c.Value != nil && c.Kind != store.IfValue:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the condition has a value of %d bytes and does not compare values", len(c.Value))}
	case c.Revision != 0 && c.Kind != store.IfRevision:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the condition has the revision %d and does not compare revisions", c.Revision)}
	}
	return CheckValue(c.Value)
}

func checkTxn(t *store.Txn) error {
	if t == nil || len(t.If)+len(t.Then)+len(t.Else) == 0 {
		return &store.Error{Code: store.Invalid, Msg: "the transaction is empty", Try: "at least one comparison or one step"}
	}
	if n := max(len(t.If), len(t.Then), len(t.Else)); n > store.MaxTxnSteps {
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the transaction has %d comparisons, %d steps in then and %d in else, the limit is %d of each", len(t.If), len(t.Then), len(t.Else), store.MaxTxnSteps), Try: "several transactions, or one key for what changes together"}
	}
	size := 0
	for i, x := range t.If {
		if err := checkCompare(x); err != nil {
			return within("comparison", i, err)
		}
		size += len(x.Key) + len(x.Value)
	}
	for _, steps := range [][]store.Step{t.Then, t.Else} {
		for i, s := range steps {
			if err := checkStep(s); err != nil {
				return within("step", i, err)
			}
			size += len(s.Key) + len(s.Value)
		}
	}
	if size > store.MaxRequest {
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the transaction has %d bytes of keys and values, the limit is %d", size, store.MaxRequest)}
	}
	return nil
}

func within(what string, i int, err error) error {
	e := *store.AsError(err)
	e.Msg = fmt.Sprintf("%s %d: %s", what, i+1, e.Msg)
	return &e
}

func checkCompare(x store.Compare) error {
	if err := CheckKey(x.Key); err != nil {
		return err
	}
	switch {
	case x.Target < store.TargetValue || x.Target > store.TargetDeleted || x.Relation < store.Equal || x.Relation > store.Greater:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%v %v is not known", x.Target, x.Relation), Try: "value, version, created, changed or lease, and =, !=, < or >"}
	case x.Target == store.TargetDeleted && x.Relation != store.Less:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the revision of a deletion cannot be compared by %v", x.Relation), Try: "<"}
	case x.Target == store.TargetValue && x.Number != 0:
		return &store.Error{Code: store.Invalid, Msg: "a value is compared with a number", Try: "a value to compare with, or version, created, changed or lease"}
	case x.Target != store.TargetValue && x.Value != nil:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the %v, which is a number, is compared with a value of %d bytes", x.Target, len(x.Value)), Try: "a number"}
	}
	return CheckValue(x.Value)
}

func checkStep(s store.Step) error {
	if !Has(s.Op, OpIsStep) {
		return &store.Error{Code: store.Invalid, Msg: "a transaction has no step " + s.Op.String(), Try: "get, put, delete, incr, set-ttl or remove-ttl"}
	}
	c := store.Command{Op: s.Op, Key: s.Key, Value: s.Value, Delta: s.Delta, Lease: s.Lease, TTL: s.TTL, KeepTTL: s.KeepTTL}
	if err := checkOnly(&c); err != nil {
		return err
	}
	return checkKeyed(&c)
}

// maxPageToken is well above the longest token of a page, which holds a key and the
// name of a node, encoded.
const maxPageToken = 4 * store.MaxKey

// CheckQuery returns an error for a query that no replica could serve.
func CheckQuery(q store.Query) error {
	if err := checkLevel(q.Level, q.Bound); err != nil {
		return err
	}
	if q.CountStep != 0 && !q.Count {
		return &store.Error{Code: store.Invalid, Msg: "the query has a step for a count, and does not count"}
	}
	if q.Hold > store.HoldRelease || (q.Hold != 0 && q.Page == "") {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the query has the hold %d; a hold is 1 to %d, and needs a page token", q.Hold, store.HoldRelease)}
	}
	if err := checkCandidate(&q); err != nil {
		return err
	}
	if q.Limit == 0 && !q.Count {
		if q.Prefix != "" || q.To != "" || q.Reverse || q.KeysOnly || q.Page != "" || q.Leases {
			return &store.Error{Code: store.Invalid, Msg: "a read of one key has no range", Try: "a limit, which makes it a scan"}
		}
		return CheckKey(q.Key)
	}
	if q.Limit < 0 || q.Limit > store.MaxPage {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the page limit is %d, it must be between 1 and %d", q.Limit, store.MaxPage)}
	}
	if len(q.Key) > store.MaxKey || len(q.Prefix) > store.MaxKey || len(q.To) > store.MaxKey {
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("a scan's first key has %d bytes, its end %d and its prefix %d, the limit is %d", len(q.Key), len(q.To), len(q.Prefix), store.MaxKey)}
	}
	if len(q.Page) > maxPageToken {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the page token has %d bytes, the limit is %d", len(q.Page), maxPageToken), Try: "the next of an earlier page, as it is"}
	}
	if q.Leases && (q.Key != "" || q.Prefix != "" || q.To != "" || q.Reverse || q.KeysOnly || q.Count) {
		return &store.Error{Code: store.Invalid, Msg: "a list of leases has no range of keys, no direction and no count", Try: "a limit alone"}
	}
	return nil
}

func checkCandidate(q *store.Query) error {
	if q.Candidate == "" {
		return nil
	}
	wholeQueue := q.Prefix != "" && q.Prefix == store.Command{Key: q.Candidate}.QueuePrefix() && q.Key == "" && q.To == ""
	if !wholeQueue || !q.KeysOnly || q.Limit < 2 || q.Reverse || q.Count {
		return &store.Error{
			Code: store.Invalid, Msg: "the query names a candidate, and does not list the keys of its queue",
			Try: "the candidate's key up to its last slash as the prefix, keys only, and a limit above 1",
		}
	}
	return CheckKey(q.Candidate)
}

func checkLevel(level store.Level, bound time.Duration) error {
	if level > store.Strong {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%v is not known", level), Try: "one of " + strings.Join(store.LevelNames, ", ")}
	}
	if (level == store.Bounded) != (bound != 0) || bound < 0 {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("level %v with the bound %v: bounded needs a duration above zero, and other levels take none", level, bound)}
	}
	return nil
}

// CheckWatch returns an error for a watch that no replica could serve.
func CheckWatch(q store.WatchQuery) error {
	n := 0
	for _, set := range []bool{q.Key != "", q.Prefix != "", q.All} {
		if set {
			n++
		}
	}
	if n != 1 {
		return &store.Error{Code: store.Invalid, Msg: "a watch covers one key, a prefix, or all keys"}
	}
	if q.From != 0 && q.Since != nil {
		return &store.Error{Code: store.Invalid, Msg: "a watch begins either at a revision or after an entry", Try: "a revision on cp, an entry on ap"}
	}
	if q.Key != "" {
		return CheckKey(q.Key)
	}
	if len(q.Prefix) > store.MaxKey {
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the prefix has %d bytes, the limit is %d", len(q.Prefix), store.MaxKey)}
	}
	return nil
}
