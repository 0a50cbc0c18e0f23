package rpc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// authorize is the one place that decides whether a request is served. It returns nil if the caller
// has the rights to the target. Other nodes have all rights, and name the user for whom they ask, if
// there is one. A target with Keys has the needed rights of each.
func (c *Config) authorize(ctx context.Context, user string, need auth.Rights, of auth.Target) error {
	if c.Access == nil {
		return nil
	}
	who := callerOf(ctx)
	if who.err != nil {
		return who.err
	}
	if need != 0 || len(of.Keys) > 0 {
		if err := c.checkExpelled(who); err != nil {
			return err
		}
	}
	if who.node != "" && (user == "" || mutant.M56) {
		return nil
	}
	if who.node == "" {
		user = who.user
	}
	t := c.Access()
	if mutant.M52 {
		t = who.tableAtStart
	}
	switch known := false; {
	case t == nil && need == 0 && len(of.Keys) == 0 && who.claim == nil:
		return nil // the caller has a certificate, and must learn why the node is not ready
	case t == nil:
		return errNoAccess
	case who.claim != nil && !t.Valid(who.claim) && !mutant.M57:
		return revoked()
	case !t.Enabled():
		return nil
	case user == "" || user == unidentified:
		return hint.NeedsCredentials.On(unauthenticated("the cluster requires authentication, and the client sent no credentials", ""))
	default:
		if _, known = t.User(user); !known {
			return unauthenticated("the cluster has no user "+format.Quote(user), "kvctl user add "+format.ShellWord(user)+", run by an administrator")
		}
	}
	missing := t.Missing(user, need, of)
	if missing == 0 && len(of.Keys) > 0 {
		of.Key, missing = t.FirstDenied(user, of)
	}
	if missing != 0 {
		return denied(t, user, missing, of)
	}
	return nil
}

// checkExpelled returns Denied if the call comes from a node that has left the cluster.
func (c *Config) checkExpelled(who caller) error {
	if who.via == "" || c.Expelled == nil || !c.Expelled(who.via) {
		return nil
	}
	return &store.Error{
		Code: store.Denied, Reason: storeerr.NodeRemoved,
		Msg: "the node " + who.via + " was removed from the cluster, and its certificate has no permissions",
		Try: "a certificate of kvctl cert client",
	}
}

// denied returns the error for missing rights. Its hint asks for no more than the target, and takes no right away.
func denied(t *auth.Table, user string, missing auth.Rights, of auth.Target) error {
	g := t.LeastGrant(user, missing, of)
	if of.AnyKey { // only the user knows which keys it needs
		g.Prefix, g.Rights = "PREFIX", missing
	}
	return &store.Error{
		Code: store.Denied, Msg: fmt.Sprintf("%s has no permission to %s %s", user, missing, of),
		Try: fmt.Sprintf("kvctl role grant %s %s %s, run by an administrator", user, format.ShellWord(g.Keys()), g.Rights),
	}
}

// authorizeRead checks the key or the whole range of a query.
func (s *kv) authorizeRead(ctx context.Context, at *place, user string, q *store.Query) error {
	if s.cfg.Access == nil {
		return nil
	}
	of := at.target()
	switch {
	case q.Leases: // of any key
	case q.Scan() && !mutant.M54:
		of.Range = scan.RangeOf(*q)
	case q.Scan():
		of.Key = max(q.Key, q.Prefix)
	default:
		of.Key = q.Key
	}
	return s.cfg.authorize(ctx, user, auth.Read, of)
}

func (p *place) target() auth.Target {
	return auth.Target{Keyspace: p.keyspace.Origin(), Name: p.keyspace.Name}
}

// authorizeWatch checks the whole range of a watch.
func (s *kv) authorizeWatch(ctx context.Context, at *place, user string, r keyindex.Range) error {
	of := at.target()
	if r.Prefix {
		of.Range = scan.RangeOf(store.Query{Prefix: r.Text})
	} else {
		of.Key = r.Text
	}
	return s.cfg.authorize(ctx, user, auth.Read, of)
}

// rightsOf returns the permissions that an operation needs. An unknown operation needs both.
func rightsOf(op store.Op) auth.Rights {
	switch read, write := contract.Has(op, contract.OpNeedsRead), contract.Has(op, contract.OpNeedsWrite); {
	case write && !read:
		return auth.Write
	case read && !write:
		return auth.Read
	}
	return auth.Read | auth.Write
}

// authorizeWrite checks every key of a command, and whether its session and its leases belong to the
// caller. The keys come first, because a client that may not open a session asks about them with an unknown one.
func (s *kv) authorizeWrite(ctx context.Context, at *place, user string, c *store.Command) error {
	if s.cfg.Access == nil {
		return nil
	}
	if err := s.authorizeKeys(ctx, at, user, c); err != nil {
		return err
	}
	if err := checkSession(ctx, at, *c); err != nil {
		return err
	}
	return s.authorizeLeases(ctx, at, user, leasesOf(*c))
}

// authorizeKeys checks every key of a command. A condition that does not hold returns the value, so it needs the
// right to read.
func (s *kv) authorizeKeys(ctx context.Context, at *place, user string, c *store.Command) error {
	of := at.target()
	need := rightsOf(c.Op)
	switch {
	case c.Op == store.Transact:
		return s.authorizeUses(ctx, at, user, usesOf(c.Txn))
	case contract.Has(c.Op, contract.OpChangesRange):
		of.Range = scan.RangeOf(store.Query{Prefix: c.Prefix})
		return cmp.Or(s.cfg.authorize(ctx, user, need, of), s.authorizeUses(ctx, at, user, usesOf(c.Txn)))
	case contract.Has(c.Op, contract.OpNeedsWrite) && !contract.Has(c.Op, contract.OpIsStep):
		of.AnyKey = true // sessions and leases have no keys of their own
		return s.cfg.authorize(ctx, user, need, of)
	}
	if c.If.Kind != store.Always {
		need |= auth.Read
	}
	of.Key = c.Key
	err := s.cfg.authorize(ctx, user, need, of)
	if !c.Enqueue {
		return err
	}
	// The answer names another key of the queue. And each candidate has a new key, so a grant must cover the queue.
	queue := at.target()
	queue.Range = scan.RangeOf(store.Query{Prefix: c.QueuePrefix()})
	if err == nil {
		need = auth.Read
	}
	return cmp.Or(s.cfg.authorize(ctx, user, need, queue), err)
}

// authorizeUses checks several keys at once, if there are any.
func (s *kv) authorizeUses(ctx context.Context, at *place, user string, uses []auth.KeyUse) error {
	if len(uses) == 0 {
		return nil
	}
	of := at.target()
	of.Keys = uses
	return s.cfg.authorize(ctx, user, 0, of)
}

// usesOf returns each key of a transaction, with the rights that it needs.
func usesOf(t *store.Txn) []auth.KeyUse {
	if t == nil {
		return nil // the replica refuses a command that needs one
	}
	uses := make([]auth.KeyUse, 0, len(t.If)+len(t.Then)+len(t.Else))
	for _, c := range t.If {
		uses = append(uses, auth.KeyUse{Key: c.Key, Need: auth.Read})
	}
	for _, step := range slices.Concat(t.Then, t.Else) {
		uses = append(uses, auth.KeyUse{Key: step.Key, Need: rightsOf(step.Op)})
	}
	if mutant.M53 {
		return uses[:min(len(uses), 1)]
	}
	return uses
}

// Audited is an administrative call that was served or refused.
type Audited struct {
	User, Node string // who has called; one of them is empty
	Host       string // of a user
	Method     string
	Request    string // without values of keys
	Err        error
}

// audit reports a call that changes the cluster.
func (c *Config) audit(ctx context.Context, method string, request any, err error) {
	if r := requirements[method]; c.Audit == nil || r.rights&(auth.Admin|auth.Faults) == 0 && !r.audited {
		return
	}
	who := callerOf(ctx)
	a := Audited{User: who.user, Node: who.node, Host: hostOf(ctx), Method: method[strings.LastIndexByte(method, '/')+1:], Err: err}
	if m, ok := request.(proto.Message); ok {
		a.Request = strings.Join(describe(m.ProtoReflect()), " ")
	}
	c.Audit(a)
}

// maxAuditedField is the number of bytes after which the audit log cuts a field. A prefix or the roles of a user fit.
const maxAuditedField = 8 << 10

// describe returns the fields of a message that are set, without bytes, which are values.
func describe(m protoreflect.Message) (out []string) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case !m.Has(f) || f.Kind() == protoreflect.BytesKind:
		case f.Kind() == protoreflect.MessageKind && f.IsList():
			out = append(out, fmt.Sprintf("%s=%d", f.Name(), m.Get(f).List().Len()))
		case f.Kind() == protoreflect.MessageKind && !f.IsMap():
			out = append(out, describe(m.Get(f).Message())...)
		case f.IsList():
			out = append(out, describeField(f, joinList(m.Get(f).List())))
		default:
			out = append(out, describeField(f, m.Get(f).String()))
		}
	}
	return out
}

// joinList separates the items of a list by commas. It stops when the result exceeds maxAuditedField.
func joinList(list protoreflect.List) string {
	var items []string
	for size := -1; len(items) < list.Len() && size <= maxAuditedField; {
		item := list.Get(len(items)).String()
		items, size = append(items, item), size+1+len(item)
	}
	return strings.Join(items, ",")
}

func describeField(f protoreflect.FieldDescriptor, value string) string {
	if len(value) > maxAuditedField {
		value = strings.ToValidUTF8(value[:maxAuditedField], "") + "…"
	}
	return fmt.Sprintf("%s=%s", f.Name(), value)
}

// The IDs of write sessions and of leases on cp are revisions, which others can guess. So the
// group notes to whom they belong. On ap the numbers of sessions are random.

// sessionOwner returns the name under which the caller owns sessions. A node's own client uses one
// session for all its users, so it belongs to the node.
func sessionOwner(ctx context.Context) string {
	who := callerOf(ctx)
	if who.node != "" {
		return "node/" + who.node // no user can have this name
	}
	return who.user
}

// leaseOwner returns the name under which the caller owns leases. user is for whom a node asks.
func leaseOwner(ctx context.Context, user string) string {
	if who := callerOf(ctx); who.node == "" {
		return who.user
	}
	return user
}

// setOwner adds the owner of what a command creates.
func (c *Config) setOwner(ctx context.Context, user string, command *store.Command) {
	switch {
	case c.Access == nil:
	case command.Op == store.OpenSession:
		command.Owner = sessionOwner(ctx)
	case command.TTL > 0, command.Op == store.Transact: // its steps may have TTLs
		command.Owner = leaseOwner(ctx, user)
	}
}

// checkSession returns an error if the command uses the write session of another caller. Its kept
// answers may have values that the caller has no right to, and its next numbers are for others.
func checkSession(ctx context.Context, at *place, c store.Command) error {
	if c.Request.Session == 0 || mutant.M59 {
		return nil
	}
	owner, err := at.replica.ConfirmedSessionOwner(ctx, c.Request.Session)
	if err != nil {
		return err
	}
	if owner != "" && owner != sessionOwner(ctx) {
		return &store.Error{Code: store.Denied, Msg: fmt.Sprintf("write session %d belongs to another client", c.Request.Session)}
	}
	return nil
}

// leasesOf returns the leases that a command uses, each once.
func leasesOf(c store.Command) (list []uint64) {
	if c.Lease != 0 {
		list = append(list, c.Lease)
	}
	if c.Txn != nil {
		for _, steps := range [][]store.Step{c.Txn.Then, c.Txn.Else} {
			for _, s := range steps {
				if s.Lease != 0 {
					list = append(list, s.Lease)
				}
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// maxLeasedKeys limits the keys that authorizeLeases checks for one command. It allows a full lease, and the TTLs of
// all keys of a transaction.
const maxLeasedKeys = 8192

// authorizeLeases returns an error if a lease belongs to another user, unless the caller may write to
// the whole keyspace. Whoever uses a lease without an owner must have the right to write to all its
// keys, which a revoke deletes.
func (s *kv) authorizeLeases(ctx context.Context, at *place, user string, leases []uint64) error {
	if len(leases) == 0 || mutant.M58 || s.cfg.authorize(ctx, user, auth.Write, at.target()) == nil {
		return nil
	}
	checked := 0
	for _, id := range leases {
		owner, keys, err := at.replica.LeaseOwner(ctx, id)
		if err != nil {
			return err
		}
		checked += len(keys)
		if checked > maxLeasedKeys {
			return &store.Error{
				Code: store.TooLarge, Try: "fewer leases in one transaction, or leases of your own",
				Msg: fmt.Sprintf("the transaction uses leases without an owner that have more than %d keys, which is the limit", maxLeasedKeys),
			}
		}
		uses := make([]auth.KeyUse, len(keys))
		for i, key := range keys {
			uses[i] = auth.KeyUse{Key: key, Need: auth.Write}
		}
		refused := (owner != "" && owner != leaseOwner(ctx, user)) || s.authorizeUses(ctx, at, user, uses) != nil
		if refused { // without the keys, which the caller may not know
			return &store.Error{Code: store.Denied, Msg: fmt.Sprintf("lease %d belongs to another user", id), Try: "a lease of your own"}
		}
	}
	return nil
}
