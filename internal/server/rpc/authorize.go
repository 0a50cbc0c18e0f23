package rpc

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/scan"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// authorize is the one place that decides whether a request is served. It returns nil if the caller
// has the rights to the target. Other nodes have all rights, and name the user for whom they ask, if
// there is one.
func (c Config) authorize(ctx context.Context, user string, need auth.Rights, of auth.Target) error {
	if c.Access == nil {
		return nil
	}
	who := callerOf(ctx)
	if who.err != nil {
		return who.err
	}
	if need != 0 {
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
	case t == nil && need == 0 && who.claim == nil:
		return nil // the caller has a certificate, and must learn why the node is not ready
	case t == nil:
		return errNoAccess
	case who.claim != nil && !t.Valid(who.claim) && !mutant.M57:
		return revoked()
	case !t.Enabled():
		return nil
	case user == "" || user == unidentified:
		return unauthenticated("the cluster has users, and nothing identifies the client", "client.Config.Certs with a certificate of the cluster's CA, or client.Config.Token")
	default:
		if _, known = t.User(user); !known {
			return unauthenticated("the cluster has no user "+user, "kvctl user add "+user+", by somebody who may administer it")
		}
	}
	if missing := t.Missing(user, need, of); missing != 0 {
		return &store.Error{
			Code: store.Denied, Msg: fmt.Sprintf("%s has no right to %s %s", user, missing, of),
			Try: fmt.Sprintf("kvctl role grant %s %s %s, by somebody who may administer the cluster", user, grantable(of), missing),
		}
	}
	return nil
}

// checkExpelled returns Denied if the call comes from a node that has left the cluster.
func (c Config) checkExpelled(who caller) error {
	if who.via == "" || c.Expelled == nil || !c.Expelled(who.via) {
		return nil
	}
	return &store.Error{
		Code: store.Denied, Msg: "the node " + who.via + " was removed from the cluster, and its certificate has no rights",
		Try: "a certificate of kvctl cert client",
	}
}

// grantable returns the target as kvctl role grant takes it.
func grantable(of auth.Target) string {
	if of.Keyspace == 0 {
		return "'" + auth.Everything + "'"
	}
	return of.Name
}

// authorizeRead checks the key or the whole range of a query.
func (s *kv) authorizeRead(ctx context.Context, at *place, user string, q store.Query) error {
	if s.cfg.Access == nil {
		return nil
	}
	of := at.target()
	switch {
	case q.Leases: // of any key
	case q.Scan() && !mutant.M54:
		of.Range = scan.RangeOf(q)
	case q.Scan():
		of.Key = max(q.Key, q.Prefix)
	default:
		of.Key = q.Key
	}
	return s.cfg.authorize(ctx, user, auth.Read, of)
}

func (p *place) target() auth.Target {
	return auth.Target{Keyspace: p.keyspace.ID, Name: p.keyspace.Name}
}

// authorizeWatch checks the whole range of a watch.
func (s *kv) authorizeWatch(ctx context.Context, at *place, r *kvpb.WatchRequest) error {
	of := at.target()
	if r.GetKey() != "" {
		of.Key = r.GetKey()
	} else {
		of.Range = scan.RangeOf(store.Query{Prefix: r.GetPrefix()})
	}
	return s.cfg.authorize(ctx, r.GetUser(), auth.Read, of)
}

// operationRights are the rights that each operation needs. The answer to an increment has the sum.
var operationRights = map[store.Op]auth.Rights{
	store.Get: auth.Read, store.Put: auth.Write, store.Delete: auth.Write, store.Increment: auth.Read | auth.Write,
}

// authorizeWrite checks every key of a command, and whether its session and its leases belong to the
// caller. A condition that does not hold returns the value, so it needs the right to read.
func (s *kv) authorizeWrite(ctx context.Context, at *place, user string, c store.Command) error {
	if s.cfg.Access == nil {
		return nil
	}
	if err := checkSession(ctx, at, c); err != nil {
		return err
	}
	of := at.target()
	allow := func(key string, need auth.Rights) error {
		of.Key = key
		return s.cfg.authorize(ctx, user, need, of)
	}
	switch c.Op {
	case store.Transact:
		return cmp.Or(eachKey(c.Txn, allow), s.authorizeLeases(ctx, at, user, leasesOf(c)))
	case store.Put, store.Delete, store.Increment:
		need := operationRights[c.Op]
		if c.If.Kind != store.Always {
			need |= auth.Read
		}
		return cmp.Or(allow(c.Key, need), s.authorizeLeases(ctx, at, user, leasesOf(c)))
	}
	of.AnyKey = true // sessions and leases have no keys of their own
	return cmp.Or(s.cfg.authorize(ctx, user, auth.Write, of), s.authorizeLeases(ctx, at, user, leasesOf(c)))
}

// eachKey calls allow with each key of a transaction until it returns an error.
func eachKey(t *store.Txn, allow func(key string, need auth.Rights) error) error {
	if t == nil {
		return nil // the replica refuses it
	}
	for _, c := range t.If {
		if err := allow(c.Key, auth.Read); err != nil || mutant.M53 {
			return err
		}
	}
	for _, step := range slices.Concat(t.Then, t.Else) {
		if err := allow(step.Key, operationRights[step.Op]); err != nil || mutant.M53 {
			return err
		}
	}
	return nil
}
