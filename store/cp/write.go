package cp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
)

// Write replicates c through the leader, which must be this replica, and returns when a majority
// has it on disk and it is applied here. Most keep-alives without a request number return earlier: see extendLease.
//
// After NotLeader, Overloaded and Unavailable nothing was done. After Unknown the command may be
// applied. If the request has a number, the same request returns the result. If the group has no room
// for c.Deps, the error is TooLarge, and the request may be repeated with fewer of them.
func (r *Replica) Write(ctx context.Context, c store.Command) (result store.Result, err error) {
	defer func() {
		if err != nil {
			err = r.opError(r.group.Redirect(err), c.Name())
		}
	}()
	if err := r.admit(ctx, &c); err != nil {
		return result, err
	}
	began := time.Now()
	command := commandOf(&c)
	command.Grant = c.Enqueue
	command.Extendable = c.Enqueue || c.Op == store.Grant || c.Op == store.KeepAlive
	if c.Op == store.KeepAlive && c.Request.Number == 0 {
		if result, err := r.extendLease(ctx, c.Lease); err != nil || result.TTL > 0 {
			return result, err
		}
	}
	if err := r.machine.SearchDeletions(ctx, command.Txn.GetIf()); err != nil {
		return result, err
	}
	if err := r.machine.Preload(ctx, command); err != nil {
		return result, err
	}
	if c.Op == store.OpenSession {
		defer r.sessions.reserve(ctx)()
	}
	p := newPending(ctx, command)
	if len(c.Deps) > 0 {
		if err := r.reserve(ctx, p, token.Deps{}); err != nil {
			return result, err
		}
	}
	p.began, p.progress = began, r.Progress()
	answer, err := r.proposer.await(ctx, p)
	if c.OnlyReads() && errors.Is(err, store.Unknown) {
		err = &store.Error{Code: store.Unavailable, Msg: "a majority has not confirmed the leader in time", Cause: store.AsError(err).Cause}
	}
	if err != nil {
		return result, err
	}
	result = resultOf(answer, r.machine.Expiry())
	if v := r.machine.Current(); v != nil {
		result.Deps = v.EncodedDeps
	}
	result.Proof = r.proof()
	result.Proof.Waited, result.Proof.WaitedFor = time.Since(began), "commit"
	if answer.Code != "" {
		code := store.Code(answer.Code)
		return result, &store.Error{Code: code, Reason: store.Reason(answer.Reason), Msg: answer.Msg, Try: tryFor(c, code)}
	}
	if c.Enqueue {
		r.addAhead(ctx, c.Key, &result)
	}
	return result, nil
}

// extendLease renews a lease in the leader's memory, after a majority has confirmed the term. The result is
// empty if the renewal must go through the log.
func (r *Replica) extendLease(ctx context.Context, id uint64) (store.Result, error) {
	confirmed, err := r.group.ReadIndex(ctx, false)
	if err != nil {
		return store.Result{}, cmp.Or[error](r.group.CheckLeader(ctx), &store.Error{Code: store.Unavailable, Msg: "no majority has confirmed the leader", Cause: err})
	}
	v, err := r.machine.Await(ctx, func(v *kvstate.View) bool { return v.Index >= confirmed.Index })
	if err != nil || !r.group.Leads() || r.group.Term() != v.Term || v.Gate == logpb.Gate_GATE_PAUSED {
		return store.Result{}, err
	}
	ttl := r.machine.Expiry().Extend(id, v.Term)
	if ttl == 0 {
		return store.Result{}, nil
	}
	r.janitor.extended.Store(id, nil)
	wake.Notify(r.janitor.unrecorded)
	return store.Result{Revision: v.Revision, Entry: slices.Clone(v.Entry), Deps: v.EncodedDeps, Lease: id, TTL: ttl, Proof: r.proof()}, nil
}

// addAhead adds to the result of a put which key is ahead of the one that it has created. That is read after the
// write, so the log and the replicated state do not depend on it. After an error the result stays as it is,
// because the write has succeeded; the caller then reads the queue itself.
func (r *Replica) addAhead(ctx context.Context, key string, result *store.Result) {
	if r.machine.Enter() != nil {
		return
	}
	defer r.machine.Leave()
	v, at, err := r.machine.Locate(ctx, key)
	if err != nil {
		return
	}
	defer v.Close()
	if at.Created != result.Revision {
		return
	}
	result.Ahead, result.Queued = at.Ahead, true
	// The last holder of a lock may have written and left since the put. The next one must see its writes.
	result.Entry, result.Deps = slices.Clone(v.Entry), v.EncodedDeps
}

// admit returns an error if this replica cannot write c now. Then nothing was done.
func (r *Replica) admit(ctx context.Context, c *store.Command) error {
	if err := checkCommand(c); err != nil {
		return err
	}
	if err := r.group.CheckLeader(ctx); err != nil {
		return err
	}
	// The session may have seen the group before it was restored. A leader has everything else that
	// a session can have seen, or it cannot commit the command.
	after, err := seenIn(c.After)
	if err != nil {
		return err
	}
	if v := r.machine.Current(); v != nil {
		if err := after.check(v); err != nil {
			return err
		}
	}
	if c.Op == store.KeepAlive { // a lease must not end because others write too much
		return nil
	}
	return r.cfg.Engine.Admit()
}

// checkCommand returns an error if c is invalid, or has options of ap keyspaces.
func checkCommand(c *store.Command) error {
	if c.W != store.WDefault {
		return &store.Error{Code: store.Unsupported, Msg: "w applies only to ap keyspaces; this one is cp, and always writes to a majority", Try: "the same write without the option w"}
	}
	if c.Context != nil || c.Blind || c.InheritExpiry {
		return &store.Error{
			Code: store.Unsupported, Msg: "contexts, blind writes and inherited TTLs apply only to ap keyspaces; this one is cp",
			Try: "the same write without that option; to detect concurrent writes, add a condition on the revision",
		}
	}
	if c.Field != "" {
		return &store.Error{
			Code: store.Unsupported, Msg: "members of sets and fields of maps belong to ap keyspaces of those policies",
			Try: "a key of its own, and a txn where several must agree",
		}
	}
	return contract.CheckCommand(*c)
}

// These tables translate the constants of package store into those of the log. Commands are checked
// before they are translated, so every constant is in its table.

var conditions = map[store.ConditionKind]logpb.Command_Condition{
	store.Always:     logpb.Command_CONDITION_ALWAYS,
	store.IfValue:    logpb.Command_CONDITION_VALUE,
	store.IfRevision: logpb.Command_CONDITION_REVISION,
	store.IfAbsent:   logpb.Command_CONDITION_ABSENT,
}

var ops = map[store.Op]logpb.Command_Op{
	store.Put:          logpb.Command_OP_PUT,
	store.Delete:       logpb.Command_OP_DELETE,
	store.OpenSession:  logpb.Command_OP_OPEN_SESSION,
	store.CloseSession: logpb.Command_OP_CLOSE_SESSION,
	store.Increment:    logpb.Command_OP_INCREMENT,
	store.Transact:     logpb.Command_OP_TRANSACT,
	store.Grant:        logpb.Command_OP_GRANT,
	store.KeepAlive:    logpb.Command_OP_KEEP_ALIVE,
	store.Revoke:       logpb.Command_OP_REVOKE,
	store.Get:          logpb.Command_OP_GET,
	store.DeletePrefix: logpb.Command_OP_DELETE_PREFIX,
	store.SetTTL:       logpb.Command_OP_SET_TTL,
	store.RemoveTTL:    logpb.Command_OP_REMOVE_TTL,
}

var targets = map[store.Target]logpb.Compare_Target{
	store.TargetValue:   logpb.Compare_TARGET_VALUE,
	store.TargetVersion: logpb.Compare_TARGET_VERSION,
	store.TargetCreated: logpb.Compare_TARGET_CREATED,
	store.TargetChanged: logpb.Compare_TARGET_CHANGED,
	store.TargetLease:   logpb.Compare_TARGET_LEASE,
	store.TargetDeleted: logpb.Compare_TARGET_DELETED,
}

var relations = map[store.Relation]logpb.Compare_Relation{
	store.Equal:    logpb.Compare_RELATION_EQUAL,
	store.NotEqual: logpb.Compare_RELATION_NOT_EQUAL,
	store.Less:     logpb.Compare_RELATION_LESS,
	store.Greater:  logpb.Compare_RELATION_GREATER,
}

// ttlMS rounds a TTL up to milliseconds, because a lease may last longer than requested, but not shorter.
func ttlMS(ttl time.Duration) int64 { return (ttl + time.Millisecond - 1).Milliseconds() }

// commandOf returns c as it is stored in the log.
func commandOf(c *store.Command) *logpb.Command {
	out := &logpb.Command{
		Op: ops[c.Op], Key: c.Key, Value: c.Value,
		Condition: conditions[c.If.Kind], ExpectValue: c.If.Value, ExpectRevision: c.If.Revision,
		Session: c.Request.Session, Number: c.Request.Number, Lowest: c.Request.Lowest,
		Delta: c.Delta, TtlMs: ttlMS(c.TTL), KeepTtl: c.KeepTTL, Lease: c.Lease, Txn: txnOf(c.Txn),
		Deps: c.Deps, Owner: c.Owner,
	}
	if c.OnlyReads() { // a repetition reads again, so no session needs to keep the answer
		out.Session, out.Number, out.Lowest = 0, 0, 0
	}
	if c.Op == store.DeletePrefix {
		out.Key, out.Budget = c.Prefix, kvstate.PrefixBudget
	}
	return out
}

func txnOf(t *store.Txn) *logpb.Txn {
	if t == nil {
		return nil
	}
	out := &logpb.Txn{Then: stepsOf(t.Then), Else: stepsOf(t.Else)}
	for _, x := range t.If {
		out.If = append(out.If, &logpb.Compare{Key: x.Key, Target: targets[x.Target], Relation: relations[x.Relation], Value: x.Value, Number: x.Number})
	}
	return out
}

func stepsOf(steps []store.Step) []*logpb.Step {
	all, out := make([]logpb.Step, len(steps)), make([]*logpb.Step, len(steps))
	for i, s := range steps {
		all[i] = logpb.Step{Op: ops[s.Op], Key: s.Key, Value: s.Value, Delta: s.Delta, Lease: s.Lease, TtlMs: ttlMS(s.TTL), KeepTtl: s.KeepTTL}
		out[i] = &all[i]
	}
	return out
}

func resultOf(a *logpb.Answer, expiry *kvstate.Expiry) store.Result {
	r := store.Result{
		Revision: a.Revision, Replaced: a.Replaced, Found: a.Found, Value: a.Value,
		Entry: kvstate.EntryOf(a.Epoch, a.Revision),
		Lease: a.Lease, TTL: time.Duration(a.TtlMs) * time.Millisecond, Held: a.Held,
		Deleted: a.Deleted, More: a.More,
	}
	r.Steps = slices.Grow(r.Steps, len(a.Steps))
	for _, s := range a.Steps {
		r.Steps = append(r.Steps, store.StepResult{
			Found: s.Found, Value: s.Value, Revision: s.Revision, Replaced: s.Replaced, Remaining: remainingOf(s, expiry),
		})
	}
	return r
}

// remainingOf returns how long the key of a get step has left. The answer has the time by the lease clock,
// which is slow after an election. So the time that a read would report counts if it is shorter. An extension
// that has not reached the log yet counts too.
func remainingOf(s *logpb.StepAnswer, expiry *kvstate.Expiry) time.Duration {
	if s.Lease == 0 {
		return 0
	}
	left := time.Duration(s.RemainingMs) * time.Millisecond
	if now, ok := expiry.Lookup(s.Lease); ok {
		left = min(left, now)
	}
	return max(left, expiry.Extended(s.Lease), time.Millisecond)
}

// tryFor returns what to try after the group has refused c because of a lease or its size, or "". Refusals
// for other reasons have other codes.
func tryFor(c store.Command, code store.Code) string {
	switch {
	case code == store.TooLarge && c.OnlyReads():
		return "several transactions, or a scan"
	case code == store.TooLarge && c.Op == store.Transact:
		return "several transactions; a change of a TTL writes the value again"
	case code == store.NotFound && c.Op == store.KeepAlive:
		return "a new lease, and its keys put again"
	case code == store.NotFound && c.Op == store.Revoke:
		return "nothing, if it was granted in this group: it has expired or was revoked"
	case code == store.NotFound:
		return "a new lease, granted in the group of the key"
	case code == store.QuotaExceeded && (c.TTL > 0 || (c.Txn != nil && slices.ContainsFunc(slices.Concat(c.Txn.Then, c.Txn.Else), hasTTL))):
		return "one lease for several keys, or revoke unused leases"
	case code == store.QuotaExceeded, code == store.TooLarge && c.Lease != 0:
		return "a second lease for the other keys"
	}
	return ""
}

func hasTTL(s store.Step) bool { return s.TTL > 0 }

// A node checks the owner of a session or a lease before it proposes a command. That is safe because
// an owner never changes, and because an ID is the revision that created it: an ID up to the current
// revision is never given out again. A higher ID is refused, since another user may get it before the
// command is applied. The state machine checks nothing.

// SessionOwner returns to whom a write session belongs, or "" if it is not known. Use
// ConfirmedSessionOwner to check rights.
func (r *Replica) SessionOwner(id uint64) string {
	owner, _ := r.machine.SessionOwner(id)
	return owner
}

// ConfirmedSessionOwner returns to whom a write session belongs. The owner is "" if the session
// has ended, or belongs to nobody in particular. It returns SessionExpired if the session may still be
// opened, and NotLeader if only the leader can tell.
func (r *Replica) ConfirmedSessionOwner(ctx context.Context, id uint64) (string, error) {
	if owner, ok := r.machine.SessionOwner(id); ok {
		return owner, nil
	}
	if err := r.group.CheckLeader(ctx); err != nil { // the table of a follower is empty while it installs a snapshot
		return "", err
	}
	unborn := &store.Error{Code: store.SessionExpired, Msg: fmt.Sprintf("the group has no session %d", id)}
	err := r.withRevision(ctx, id, unborn, func(*kvstate.View) error { return nil })
	return r.SessionOwner(id), err
}

// LeaseOwner returns to whom a lease belongs or, if it has no owner, the keys that a Revoke would delete.
// The owner is "" if the lease has ended, is the TTL of a key, or was granted to nobody in particular. It
// returns NotFound if the lease may still be granted.
func (r *Replica) LeaseOwner(ctx context.Context, id uint64) (owner string, keys []string, err error) {
	err = r.withRevision(ctx, id, kvstate.NoLease(id), func(v *kvstate.View) (err error) {
		owner, keys, err = v.Lease(id)
		return err
	})
	return owner, keys, err
}

// withRevision calls read with a view that includes the revision. It returns unborn if the group has
// not reached that revision.
func (r *Replica) withRevision(ctx context.Context, revision uint64, unborn error, read func(*kvstate.View) error) error {
	if err := r.machine.Enter(); err != nil {
		return err
	}
	defer r.machine.Leave()
	v, err := r.machine.Latest()
	if err != nil {
		return err
	}
	if v.Revision < revision && !mutant.AdmitUnbornIDs {
		v.Close()
		if err := r.group.CheckLeader(ctx); err != nil {
			return err
		}
		latest, err := r.acquireView(ctx, &store.Query{Level: store.Strong}, time.Now()) // a new leader may lag
		if err != nil {
			return err
		}
		v = latest.View
		if v.Revision < revision {
			v.Close()
			return unborn
		}
	}
	defer v.Close()
	return read(v)
}
