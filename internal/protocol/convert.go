// Package protocol converts between the messages of package kvpb and the types of package store, and
// has the gRPC codec and dial options. Nodes and clients use the same conversions.
//
// Unknown names are Invalid. They never become a default, because an unknown level must not become
// a weaker read.
//
// The entry of a session and the context of a key are inside a token and a sealed context. The
// functions here pass those on unchanged.
package protocol

import (
	"cmp"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

var ops = map[store.Op]kvpb.Op{
	store.Put:          kvpb.Op_OP_PUT,
	store.Delete:       kvpb.Op_OP_DELETE,
	store.OpenSession:  kvpb.Op_OP_OPEN_SESSION,
	store.CloseSession: kvpb.Op_OP_CLOSE_SESSION,
	store.Increment:    kvpb.Op_OP_INCREMENT,
	store.Transact:     kvpb.Op_OP_TRANSACT,
	store.Grant:        kvpb.Op_OP_GRANT,
	store.KeepAlive:    kvpb.Op_OP_KEEP_ALIVE,
	store.Revoke:       kvpb.Op_OP_REVOKE,
	store.Get:          kvpb.Op_OP_GET,
	store.DeletePrefix: kvpb.Op_OP_DELETE_PREFIX,
	store.SetTTL:       kvpb.Op_OP_SET_TTL,
	store.RemoveTTL:    kvpb.Op_OP_REMOVE_TTL,
}

// toOp returns the operation of a command or a step. newTTL says that it has a TTL, or keeps one, in a
// way for which kv.proto has an operation of its own.
func toOp(op store.Op, newTTL bool) kvpb.Op {
	switch {
	case newTTL && op == store.Put:
		return kvpb.Op_OP_PUT_WITH_TTL
	case newTTL && op == store.Increment:
		return kvpb.Op_OP_INCREMENT_WITH_TTL
	}
	return ops[op]
}

func fromOp(op kvpb.Op) (store.Op, error) {
	switch op {
	case kvpb.Op_OP_PUT_WITH_TTL:
		return store.Put, nil
	case kvpb.Op_OP_INCREMENT_WITH_TTL:
		return store.Increment, nil
	}
	known, ok := storeOps[op]
	if !ok {
		return 0, unknown("operation", op)
	}
	return known, nil
}

var conditions = map[store.ConditionKind]kvpb.Condition_Kind{
	store.Always:     kvpb.Condition_ALWAYS,
	store.IfValue:    kvpb.Condition_VALUE,
	store.IfRevision: kvpb.Condition_REVISION,
	store.IfAbsent:   kvpb.Condition_ABSENT,
}

// storeOps is the inverse of ops, because every write needs it.
var storeOps = inverse(ops)

func inverse[K, V comparable](table map[K]V) map[V]K {
	keys := make(map[V]K, len(table))
	for k, v := range table {
		keys[v] = k
	}
	return keys
}

// lookup returns the key of a value in a table.
func lookup[K, V comparable](table map[K]V, v V, what string) (K, error) {
	for k, known := range table {
		if known == v {
			return k, nil
		}
	}
	var none K
	return none, unknown(what, v)
}

func unknown(what string, v any) error {
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%s %v is not known", what, v)}
}

// ToQuery returns a request with the fields of a query.
func ToQuery(q store.Query) *kvpb.ReadRequest {
	r := new(kvpb.ReadRequest)
	SetQuery(r, &q)
	return r
}

// SetQuery replaces the request by one with the fields of a query.
func SetQuery(m *kvpb.ReadRequest, q *store.Query) {
	*m = kvpb.ReadRequest{
		Key:       q.Key,
		Level:     LevelName(q.Level),
		Limit:     uint32(max(q.Limit, 0)),
		Prefix:    q.Prefix,
		Siblings:  q.Siblings,
		BoundNs:   int64(q.Bound),
		To:        q.To,
		Reverse:   q.Reverse,
		KeysOnly:  q.KeysOnly,
		Count:     q.Count,
		CountStep: q.CountStep,
		Page:      q.Page,
		LastPage:  q.LastPage,
		Candidate: q.Candidate,
		PageBytes: q.PageBytes,
		Leases:    q.Leases,
		Hold:      uint32(q.Hold),
		Reader:    q.Reader,
	}
}

// FromQuery returns the query of a request. The caller sets After from the token.
func FromQuery(r *kvpb.ReadRequest) (store.Query, error) {
	level, err := store.ParseLevel(r.GetLevel())
	if err != nil {
		return store.Query{}, err
	}
	return store.Query{
		Key:       r.GetKey(),
		Level:     level,
		Limit:     int(r.GetLimit()),
		Prefix:    r.GetPrefix(),
		Siblings:  r.GetSiblings(),
		Bound:     time.Duration(r.GetBoundNs()),
		To:        r.GetTo(),
		Reverse:   r.GetReverse(),
		KeysOnly:  r.GetKeysOnly(),
		Count:     r.GetCount(),
		CountStep: r.GetCountStep(),
		Page:      r.GetPage(),
		LastPage:  r.GetLastPage(),
		Candidate: r.GetCandidate(),
		PageBytes: r.GetPageBytes(),
		Leases:    r.GetLeases(),
		Hold:      store.Hold(r.GetHold()),
		Reader:    r.GetReader(),
	}, nil
}

// ToCommand returns a request with the fields of a command.
func ToCommand(c store.Command) *kvpb.WriteRequest {
	r := new(kvpb.WriteRequest)
	SetCommand(r, &c)
	return r
}

// SetCommand replaces the request by one with the fields of a command.
func SetCommand(m *kvpb.WriteRequest, c *store.Command) {
	*m = kvpb.WriteRequest{
		Op:        toOp(c.Op, c.KeepTTL || c.TTL != 0 && c.Op != store.Put),
		Key:       c.Key,
		Field:     c.Field,
		Value:     c.Value,
		Condition: toCondition(c.If),
		Context:   c.Context,
		Blind:     c.Blind,
		W:         orDefault(c.W),
		Session:   c.Request.Session,
		Number:    c.Request.Number,
		Lowest:    c.Request.Lowest,
		Retry:     c.Request.Retry,
		Delta:     c.Delta,
		TtlNs:     int64(c.TTL),
		KeepTtl:   c.KeepTTL,
		Lease:     c.Lease,
		Txn:       toTxn(c.Txn),
		Prefix:    c.Prefix,
		Enqueue:   c.Enqueue,

		InheritExpiry: c.InheritExpiry,
	}
}

// FromCommand returns the command of a request. The caller sets After from the token, and opens
// Context.
func FromCommand(r *kvpb.WriteRequest) (store.Command, error) {
	op, err := fromOp(r.GetOp())
	if err != nil {
		return store.Command{}, err
	}
	condition, err := fromCondition(r.GetCondition())
	if err != nil {
		return store.Command{}, err
	}
	w, err := store.ParseW(r.GetW())
	if err != nil {
		return store.Command{}, err
	}
	txn, err := fromTxn(r.GetTxn())
	if err != nil {
		return store.Command{}, err
	}
	return store.Command{
		Op:      op,
		Key:     r.GetKey(),
		Field:   r.GetField(),
		Value:   r.GetValue(),
		If:      condition,
		Context: r.GetContext(),
		Blind:   r.GetBlind(),
		W:       w,
		Delta:   r.GetDelta(),
		TTL:     time.Duration(r.GetTtlNs()),
		KeepTTL: r.GetKeepTtl(),
		Lease:   r.GetLease(),
		Txn:     txn,
		Prefix:  r.GetPrefix(),
		Enqueue: r.GetEnqueue(),
		Request: store.Request{Session: r.GetSession(), Number: r.GetNumber(), Lowest: r.GetLowest(), Retry: r.GetRetry()},

		InheritExpiry: r.GetInheritExpiry(),
	}, nil
}

// An unknown condition is sent as one that the other end refuses.
func toCondition(c store.Condition) *kvpb.Condition {
	if c.Kind == store.Always {
		return nil
	}
	kind, ok := conditions[c.Kind]
	if !ok {
		kind = -1
	}
	return &kvpb.Condition{Kind: kind, Value: c.Value, Revision: c.Revision}
}

func fromCondition(c *kvpb.Condition) (store.Condition, error) {
	if c == nil {
		return store.Condition{}, nil
	}
	kind, err := lookup(conditions, c.GetKind(), "condition")
	return store.Condition{Kind: kind, Value: c.GetValue(), Revision: c.GetRevision()}, err
}

// ToPage returns the answer to a read.
func ToPage(p store.Page) *kvpb.ReadResponse {
	return &kvpb.ReadResponse{
		Items:      ToItems(p.Items),
		Leases:     toLeases(p.Leases),
		Count:      p.Count,
		Next:       p.Next,
		Revision:   p.Revision,
		Context:    p.Context,
		Entry:      p.Entry,
		KeyEntry:   p.KeyEntry,
		Deps:       p.Deps,
		Signatures: p.Signatures,
		Proof:      ToProof(p.Proof),
	}
}

// FromPage returns the page or the error of an answer.
func FromPage(r *kvpb.ReadResponse) (store.Page, error) {
	if r.GetError() != nil {
		return store.Page{}, FromError(r.GetError())
	}
	proof, err := FromProof(r.GetProof())
	if err != nil {
		return store.Page{}, err
	}
	return store.Page{
		Items:      FromItems(r.GetItems()),
		Leases:     fromLeases(r.GetLeases()),
		Count:      r.GetCount(),
		Next:       r.GetNext(),
		Revision:   r.GetRevision(),
		Context:    r.GetContext(),
		Entry:      r.GetEntry(),
		KeyEntry:   r.GetKeyEntry(),
		Deps:       r.GetDeps(),
		Signatures: r.GetSignatures(),
		Proof:      proof,
	}, nil
}

// ToItems returns the items of a page.
func ToItems(items []store.Item) []*kvpb.Item {
	out := make([]*kvpb.Item, len(items))
	for i, item := range items {
		out[i] = &kvpb.Item{
			Key: item.Key, Values: item.Values, Fields: item.Fields, Revision: item.Revision,
			Created: item.Created, Version: item.Version, Lease: item.Lease,
		}
		for _, left := range item.Remaining {
			out[i].RemainingNs = append(out[i].RemainingNs, int64(left))
		}
		for _, s := range item.Siblings {
			out[i].Siblings = append(out[i].Siblings, &kvpb.Sibling{Dot: s.Dot, Stamp: s.Stamp, Field: s.Field, Value: s.Value})
		}
	}
	return out
}

// FromItems returns the items of a page.
func FromItems(items []*kvpb.Item) []store.Item {
	var out []store.Item
	for _, item := range items {
		it := store.Item{
			Key: item.GetKey(), Values: item.GetValues(), Fields: item.GetFields(), Revision: item.GetRevision(),
			Created: item.GetCreated(), Version: item.GetVersion(), Lease: item.GetLease(),
		}
		for _, left := range item.GetRemainingNs() {
			it.Remaining = append(it.Remaining, time.Duration(left))
		}
		for _, s := range item.GetSiblings() {
			it.Siblings = append(it.Siblings, store.Sibling{Dot: s.GetDot(), Stamp: s.GetStamp(), Field: s.GetField(), Value: s.GetValue()})
		}
		out = append(out, it)
	}
	return out
}

// ToResult returns the answer to a write. After an error the caller sets Error.
func ToResult(r store.Result) *kvpb.WriteResponse {
	return &kvpb.WriteResponse{
		Revision:   r.Revision,
		Replaced:   r.Replaced,
		Found:      r.Found,
		Value:      r.Value,
		Context:    r.Context,
		Acked:      uint32(r.Acked),
		Wanted:     uint32(r.Wanted),
		Entry:      r.Entry,
		Deps:       r.Deps,
		Signatures: r.Signatures,
		Proof:      ToProof(r.Proof),
		Lease:      r.Lease,
		TtlNs:      int64(r.TTL),
		Held:       r.Held,
		Steps:      toStepResults(r.Steps),
		Deleted:    r.Deleted,
		More:       r.More,
		Queued:     r.Queued,
		Ahead:      r.Ahead,
	}
}

// FromResult returns the result and the error of a write; after Conflict both are set. If the
// answer cannot be read, the outcome is Unknown.
func FromResult(r *kvpb.WriteResponse) (store.Result, error) {
	result := store.Result{
		Revision:   r.GetRevision(),
		Replaced:   r.GetReplaced(),
		Found:      r.GetFound(),
		Value:      r.GetValue(),
		Context:    r.GetContext(),
		Acked:      int(r.GetAcked()),
		Wanted:     int(r.GetWanted()),
		Entry:      r.GetEntry(),
		Deps:       r.GetDeps(),
		Signatures: r.GetSignatures(),
		Lease:      r.GetLease(),
		TTL:        time.Duration(r.GetTtlNs()),
		Held:       r.GetHeld(),
		Steps:      fromStepResults(r.GetSteps()),
		Deleted:    r.GetDeleted(),
		More:       r.GetMore(),
		Queued:     r.GetQueued(),
		Ahead:      r.GetAhead(),
	}
	var err error
	result.Proof, err = FromProof(r.GetProof())
	switch {
	case r.GetError() != nil:
		return result, FromError(r.GetError())
	case err != nil:
		return result, &store.Error{Code: store.Unknown, Msg: "the response cannot be read", Cause: err}
	}
	return result, nil
}

// ToProof returns the proof of an answer.
func ToProof(p store.Proof) *kvpb.Proof {
	return &kvpb.Proof{
		Node:        p.Node,
		Group:       orDefault(p.Group),
		Role:        p.Role,
		Term:        p.Term,
		Vector:      p.Vector,
		Asked:       LevelName(p.Asked),
		Served:      LevelName(p.Served),
		WaitedNs:    int64(p.Waited),
		WaitedFor:   p.WaitedFor,
		StalenessNs: int64(p.Staleness),
		Fresh:       p.Fresh,
		Degraded:    p.Degraded,
	}
}

// FromProof returns the proof of an answer.
func FromProof(p *kvpb.Proof) (store.Proof, error) {
	group, err1 := groupOf(p.GetGroup())
	asked, err2 := store.ParseLevel(p.GetAsked())
	served, err3 := store.ParseLevel(p.GetServed())
	if err := cmp.Or(err1, err2, err3); err != nil {
		return store.Proof{}, err
	}
	return store.Proof{
		Node:      p.GetNode(),
		Group:     group,
		Role:      p.GetRole(),
		Term:      p.GetTerm(),
		Vector:    p.GetVector(),
		Asked:     asked,
		Served:    served,
		Waited:    time.Duration(p.GetWaitedNs()),
		WaitedFor: p.GetWaitedFor(),
		Staleness: time.Duration(p.GetStalenessNs()),
		Fresh:     p.GetFresh(),
		Degraded:  p.GetDegraded(),
	}, nil
}

// LevelName returns the name for ParseLevel; "" for the default level.
func LevelName(l store.Level) string {
	if l == store.LevelDefault {
		return ""
	}
	return l.String()
}

func groupOf(name string) (store.GroupID, error) {
	if name == "" {
		return store.GroupID{}, nil
	}
	return store.ParseGroupID(name)
}

// orDefault returns the name of a value; "" for zero.
func orDefault[T interface {
	comparable
	fmt.Stringer
}](v T) string {
	var zero T
	if v == zero {
		return ""
	}
	return v.String()
}
