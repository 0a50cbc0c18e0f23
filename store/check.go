package store

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"
)

// Check returns an error for a command that no replica could apply.
func (c Command) Check() error {
	if err := c.checkOnly(); err != nil {
		return err
	}
	if c.Op.writesKey() {
		return c.checkKey()
	}
	switch c.Op {
	case OpenSession:
		return nil
	case CloseSession:
		if c.Request.Session == 0 || c.Request.Named() {
			return &Error{Code: Invalid, Msg: "a close-session names a session, and no request of it"}
		}
		return nil
	case Transact:
		return c.Txn.check()
	case DeletePrefix:
		return c.checkPrefix()
	case Grant:
		return CheckTTL(c.TTL)
	case KeepAlive, Revoke:
		if c.Lease == 0 {
			return &Error{Code: Invalid, Msg: "the lease has no id"}
		}
		return nil
	}
	return &Error{Code: Invalid, Msg: "the command has no known operation: " + c.Op.String()}
}

// checkOnly returns an error for a field that the operation does not use, because the caller
// expects an effect from it.
func (c *Command) checkOnly() error {
	if field := c.unusedField(); field != "" {
		return &Error{Code: Invalid, Msg: fmt.Sprintf("a %v has no %s", c.Op, field)}
	}
	return c.If.check()
}

// unusedField returns the first field that is set although the operation does not use it, or "".
func (c *Command) unusedField() string {
	put := c.Op == Put
	keyed := put || c.Op.writesKey()
	switch {
	case c.Delta != 0 && c.Op != Increment:
		return "delta"
	case c.TTL != 0 && !put && c.Op != Increment && c.Op != SetTTL && c.Op != Grant:
		return "TTL"
	case c.KeepTTL && !put && c.Op != Increment:
		return "keep-ttl"
	case c.InheritExpiry && (!put || c.Field != ""):
		return "expiry time to inherit"
	case c.Lease != 0 && !put && c.Op != KeepAlive && c.Op != Revoke:
		return "lease"
	case c.Enqueue && !put:
		return "queue"
	case c.Txn != nil && c.Op != Transact && c.Op != DeletePrefix:
		return "txn"
	case c.Prefix != "" && c.Op != DeletePrefix:
		return "prefix"
	case c.Key != "" && !keyed && c.Op != Get:
		return "key of its own"
	case c.If.Kind != Always && !keyed:
		return "condition of its own"
	case len(c.Value) > 0 && !put:
		return "value"
	case c.Field != "" && !put && c.Op != Delete:
		return "member or field"
	}
	return ""
}

// checkKey checks a command on one key.
func (c Command) checkKey() error {
	if err := CheckKey(c.Key); err != nil {
		return err
	}
	if c.Lease != 0 && (c.TTL != 0 || c.KeepTTL) {
		return &Error{Code: Invalid, Msg: "the put has a lease, and also sets or keeps a TTL", Try: "one of them: a TTL makes a lease of its own"}
	}
	if c.Enqueue && (c.If.Kind != IfAbsent || c.QueuePrefix() == "") {
		return &Error{Code: Invalid, Msg: "a put that enqueues needs a key with a slash, and the condition that it is absent"}
	}
	if c.TTL != 0 || c.Op == SetTTL {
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

func (c Command) checkPrefix() error {
	switch {
	case c.Prefix == "":
		return &Error{Code: Invalid, Msg: "an empty prefix would delete all keys", Try: "a longer prefix, or delete the keyspace"}
	case len(c.Prefix) > MaxKey:
		return &Error{Code: TooLarge, Msg: fmt.Sprintf("the prefix has %d bytes, the limit is %d", len(c.Prefix), MaxKey)}
	case !utf8.ValidString(c.Prefix):
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the prefix %q is not UTF-8", clip(c.Prefix)), Try: "whole characters"}
	case c.Txn == nil:
		return nil
	case len(c.Txn.Then)+len(c.Txn.Else) > 0:
		return &Error{Code: Invalid, Msg: "the txn of a delete-prefix has no steps", Try: "only comparisons"}
	}
	return c.Txn.check()
}

func (c Condition) check() error {
	switch {
	case c.Kind > IfAbsent:
		return &Error{Code: Invalid, Msg: fmt.Sprintf("condition %d is not known", c.Kind)}
	case c.Value != nil && c.Kind != IfValue:
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the condition has a value of %d bytes and does not compare values", len(c.Value))}
	case c.Revision != 0 && c.Kind != IfRevision:
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the condition has the revision %d and does not compare revisions", c.Revision)}
	}
	return CheckValue(c.Value)
}

// CheckKeyTTL accepts the TTL of a key: MinKeyTTL to MaxKeyTTL.
func CheckKeyTTL(ttl time.Duration) error {
	if ttl < MinKeyTTL || ttl > MaxKeyTTL {
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the TTL is %v, it must be between %v and 100 years", ttl, MinKeyTTL), Try: "10s, for example, or none at all"}
	}
	return nil
}

// CheckTTL accepts the TTL of a lease: MinTTL to MaxTTL.
func CheckTTL(ttl time.Duration) error {
	if ttl < MinTTL || ttl > MaxTTL {
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the TTL is %v, it must be between %v and %v", ttl, MinTTL, MaxTTL), Try: "10s, for example, or none at all"}
	}
	return nil
}

// Keys calls f with every key that the command names until f returns false. A prefix is no key.
func (c Command) Keys(f func(key string) bool) {
	if c.Txn == nil {
		if c.Key != "" {
			f(c.Key)
		}
		return
	}
	for _, x := range c.Txn.If {
		if !f(x.Key) {
			return
		}
	}
	for _, steps := range [][]Step{c.Txn.Then, c.Txn.Else} {
		for _, s := range steps {
			if !f(s.Key) {
				return
			}
		}
	}
}

func (t *Txn) check() error {
	if t == nil || len(t.If)+len(t.Then)+len(t.Else) == 0 {
		return &Error{Code: Invalid, Msg: "the transaction is empty", Try: "at least one comparison or one step"}
	}
	if n := max(len(t.If), len(t.Then), len(t.Else)); n > MaxTxnSteps {
		return &Error{Code: TooLarge, Msg: fmt.Sprintf("the transaction has %d comparisons, %d steps in then and %d in else, the limit is %d of each", len(t.If), len(t.Then), len(t.Else), MaxTxnSteps), Try: "several transactions, or one key for what changes together"}
	}
	size := 0
	for i, x := range t.If {
		if err := x.check(); err != nil {
			return within("comparison", i, err)
		}
		size += len(x.Key) + len(x.Value)
	}
	for _, steps := range [][]Step{t.Then, t.Else} {
		for i, s := range steps {
			if err := s.check(); err != nil {
				return within("step", i, err)
			}
			size += len(s.Key) + len(s.Value)
		}
	}
	if size > MaxRequest {
		return &Error{Code: TooLarge, Msg: fmt.Sprintf("the transaction has %d bytes of keys and values, the limit is %d", size, MaxRequest)}
	}
	return nil
}

func within(what string, i int, err error) error {
	e := *AsError(err)
	e.Msg = fmt.Sprintf("%s %d: %s", what, i+1, e.Msg)
	return &e
}

func (x Compare) check() error {
	if err := CheckKey(x.Key); err != nil {
		return err
	}
	switch {
	case !targetNames.has(x.Target) || !relationNames.has(x.Relation):
		return &Error{Code: Invalid, Msg: fmt.Sprintf("%v %v is not known", x.Target, x.Relation), Try: "value, version, created, changed or lease, and =, !=, < or >"}
	case x.Target == TargetDeleted && x.Relation != Less:
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the revision of a deletion cannot be compared by %v", x.Relation), Try: "<"}
	case x.Target == TargetValue && x.Number != 0:
		return &Error{Code: Invalid, Msg: "a value is compared with a number", Try: "a value to compare with, or version, created, changed or lease"}
	case x.Target != TargetValue && x.Value != nil:
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the %v, which is a number, is compared with a value of %d bytes", x.Target, len(x.Value)), Try: "a number"}
	}
	return CheckValue(x.Value)
}

func (s Step) check() error {
	if !s.Op.Has(OpIsStep) {
		return &Error{Code: Invalid, Msg: "a transaction has no step " + s.Op.String(), Try: "get, put, delete, incr, set-ttl or remove-ttl"}
	}
	c := Command{Op: s.Op, Key: s.Key, Value: s.Value, Delta: s.Delta, Lease: s.Lease, TTL: s.TTL, KeepTTL: s.KeepTTL}
	if err := c.checkOnly(); err != nil {
		return err
	}
	return c.checkKey()
}

// maxPageToken is well above the longest token of a page, which holds a key and the
// name of a node, encoded.
const maxPageToken = 4 * MaxKey

// Check returns an error for a query that no replica could serve.
func (q Query) Check() error {
	if err := checkLevel(q.Level, q.Bound); err != nil {
		return err
	}
	if q.CountStep != 0 && !q.Count {
		return &Error{Code: Invalid, Msg: "the query has a step for a count, and does not count"}
	}
	if q.Hold > HoldRelease || (q.Hold != 0 && q.Page == "") {
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the query has the hold %d; a hold is 1 to %d, and needs a page token", q.Hold, HoldRelease)}
	}
	if err := checkCandidate(&q); err != nil {
		return err
	}
	if q.Limit == 0 && !q.Count {
		if q.Prefix != "" || q.To != "" || q.Reverse || q.KeysOnly || q.Page != "" || q.Leases {
			return &Error{Code: Invalid, Msg: "a read of one key has no range", Try: "a limit, which makes it a scan"}
		}
		return CheckKey(q.Key)
	}
	if q.Limit < 0 || q.Limit > MaxPage {
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the page limit is %d, it must be between 1 and %d", q.Limit, MaxPage)}
	}
	if len(q.Key) > MaxKey || len(q.Prefix) > MaxKey || len(q.To) > MaxKey {
		return &Error{Code: TooLarge, Msg: fmt.Sprintf("a scan's first key has %d bytes, its end %d and its prefix %d, the limit is %d", len(q.Key), len(q.To), len(q.Prefix), MaxKey)}
	}
	if len(q.Page) > maxPageToken {
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the page token has %d bytes, the limit is %d", len(q.Page), maxPageToken), Try: "the next of an earlier page, as it is"}
	}
	if q.Leases && (q.Key != "" || q.Prefix != "" || q.To != "" || q.Reverse || q.KeysOnly || q.Count) {
		return &Error{Code: Invalid, Msg: "a list of leases has no range of keys, no direction and no count", Try: "a limit alone"}
	}
	return nil
}

func checkCandidate(q *Query) error {
	if q.Candidate == "" {
		return nil
	}
	wholeQueue := q.Prefix != "" && q.Prefix == Command{Key: q.Candidate}.QueuePrefix() && q.Key == "" && q.To == ""
	if !wholeQueue || !q.KeysOnly || q.Limit < 2 || q.Reverse || q.Count {
		return &Error{
			Code: Invalid, Msg: "the query names a candidate, and does not list the keys of its queue",
			Try: "the candidate's key up to its last slash as the prefix, keys only, and a limit above 1",
		}
	}
	return CheckKey(q.Candidate)
}

func checkLevel(level Level, bound time.Duration) error {
	if !levelNames.has(level) {
		return &Error{Code: Invalid, Msg: fmt.Sprintf("%v is not known", level), Try: "one of " + strings.Join(LevelNames, ", ")}
	}
	if (level == Bounded) != (bound != 0) || bound < 0 {
		return &Error{Code: Invalid, Msg: fmt.Sprintf("level %v with the bound %v: bounded needs a duration above zero, and other levels take none", level, bound)}
	}
	return nil
}

// Scan reports whether the query is of a range.
func (q Query) Scan() bool { return q.Limit > 0 || q.Count }

// Check returns an error for a watch that no replica could serve.
func (q WatchQuery) Check() error {
	n := 0
	for _, set := range []bool{q.Key != "", q.Prefix != "", q.All} {
		if set {
			n++
		}
	}
	if n != 1 {
		return &Error{Code: Invalid, Msg: "a watch covers one key, a prefix, or all keys"}
	}
	if q.From != 0 && q.Since != nil {
		return &Error{Code: Invalid, Msg: "a watch begins either at a revision or after an entry", Try: "a revision on cp, an entry on ap"}
	}
	if q.Key != "" {
		return CheckKey(q.Key)
	}
	if len(q.Prefix) > MaxKey {
		return &Error{Code: TooLarge, Msg: fmt.Sprintf("the prefix has %d bytes, the limit is %d", len(q.Prefix), MaxKey)}
	}
	return nil
}

// Matches reports whether the watch includes the key.
func (q WatchQuery) Matches(key string) bool {
	return q.All || q.Key == key && key != "" || q.Prefix != "" && strings.HasPrefix(key, q.Prefix)
}
