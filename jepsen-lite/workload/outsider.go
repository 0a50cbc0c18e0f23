package workload

import (
	"context"
	"slices"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// outsider is a client that sends forbidden requests: for the keys of a team, and for the leases of all
// teams. It is a user with a prefix of its own, and it never creates a lease. So every lease belongs to
// another user, and none of its recorded requests may succeed.
type outsider struct {
	*process
	others scriptBase // has the keys of another user
	ownKey string     // which it may read, and which nobody writes
}

// pastLeases is how many revisions back the outsider looks for leases that exist.
const pastLeases = 10

// newOutsider returns the process of an outsider that asks for the keys of a team. Its user has the
// token after those of the teams.
func (c Config) newOutsider(target Target, rec *history.Recorder, keys *keyRotation) *process {
	id, user := c.Clients+1, c.teams()
	o := &outsider{
		process: c.newProcess(id, user, target, rec),
		others:  scriptBase{process: id, rng: c.random("outsider"), space: &c.Keyspaces[0], keys: keys},
		ownKey:  teamPrefix(user),
	}
	o.rng, o.endpoints = c.random("places of the outsider"), append(slices.Clone(target.Nodes()), "")
	o.onTick = o.request
	return o.process
}

// request makes one forbidden request.
func (o *outsider) request(ctx context.Context) error {
	at := o.chooseNode()
	c, err := o.open(ctx, at)
	if err != nil {
		return err
	}
	switch n := o.others.rng.IntN(100); {
	case n < 60:
		o.useLease(ctx, c, at)
	case n < 65:
		o.scanBeyondPrefix(ctx, c, at)
	default:
		o.send(ctx, c, at, o.keyStep())
	}
	return nil
}

// useLease revokes a lease or keeps it alive. The ID of a lease is the revision that granted it. So the
// outsider reads the current revision, which the history does not record, and names one of the next
// revisions or a recent one.
func (o *outsider) useLease(ctx context.Context, c *client.Client, at string) {
	rng := o.others.rng
	s := step{kind: history.Revoke, space: o.others.space}
	if s.space.Groups > 1 {
		s.key = o.others.keys.pick()
	}
	page, err := c.Keyspace(s.space.Name).Read(ctx, store.Query{Key: o.ownKeyBeside(s.key), Level: store.Strong}, o.options(c)...)
	if err != nil || page.Revision <= pastLeases {
		return // the next tick tries again
	}
	s.lease = leaseRef{page.Revision + 1 + rng.Uint64N(3), page.Proof.Group.Shard}
	if rng.IntN(4) == 0 {
		s.lease.id = page.Revision - rng.Uint64N(pastLeases)
	}
	if rng.IntN(4) == 0 {
		s.kind = history.KeepAlive
	}
	o.send(ctx, c, at, s)
}

// ownKeyBeside returns a key that the outsider may read, in the group of another key.
func (o *outsider) ownKeyBeside(key string) string {
	switch {
	case o.others.space.Groups == 1:
		return o.ownKey
	case shard.Tagged(key):
		return o.ownKey + key
	}
	return o.ownKey + "{" + key + "}"
}

// keyStep returns a get, a put or a delete of another user's key, or a txn that puts such a key after a
// step that is allowed.
func (o *outsider) keyStep() step {
	key := o.others.keys.pick()
	switch o.others.rng.IntN(4) {
	case 0:
		return o.others.get(key, store.Strong)
	case 1:
		return o.others.put(key)
	case 2:
		s, _ := o.others.remove(key)
		return s
	}
	steps := []store.Step{client.GetStep(o.ownKeyBeside(key)), client.PutStep(key, []byte(o.others.unique("v")))}
	return step{kind: history.Txn, space: o.others.space, txn: &store.Txn{Then: steps}}
}

// scanBeyondPrefix scans a range that begins at the outsider's own key and has no end.
func (o *outsider) scanBeyondPrefix(ctx context.Context, c *client.Client, at string) {
	s := step{kind: history.Scan, space: o.others.space, level: store.Strong}
	call := s.call()
	call.Key, call.Limit = o.ownKey, scanPage
	o.record(call, at, func() history.Answer {
		q := store.Query{Key: call.Key, Limit: call.Limit, Level: s.level}
		page, err := c.Keyspace(s.space.Name).Read(ctx, q, append(o.options(c), client.InGroup(0))...)
		return answer(page.Proof, err)
	})
}

func (o *outsider) send(ctx context.Context, c *client.Client, at string, s step) {
	o.record(s.call(), at, func() history.Answer {
		a, _ := s.send(ctx, c, o.options(c)...)
		return a
	})
}

// options gives each request a new session, because a session does not outlast a recovery of the cluster.
func (o *outsider) options(c *client.Client) []client.Option {
	return []client.Option{client.In(c.NewSession()), client.WithTimeout(o.timeout)}
}

// record records a call as forbidden, sends it, and records its answer.
func (o *outsider) record(call history.Call, at string, send func() history.Answer) {
	call.Forbidden = true
	id := o.invokeAt(at, call)
	o.complete(id, send())
}
