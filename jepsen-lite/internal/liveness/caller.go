package liveness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// caller makes and records the calls of one client or one named session. It is safe for concurrent use.
type caller struct {
	*application
	client  *client.Client
	at      string          // client.Config.At
	session *client.Session // nil for the client's own
	id      int
}

// anyCall makes one call of a random kind, on cp or ap.
func (c *caller) anyCall(rng *rand.Rand) {
	switch rng.IntN(9) {
	case 0, 1:
		c.write(c.cp, store.WDefault)
	case 2:
		c.write(c.ap, store.WMajority)
	case 3:
		c.read(c.cp, c.cp.anyKey(rng), store.Strong)
	case 4: // no other call uses this key, so the client needs nothing for it
		c.read(c.ap, fmt.Sprint(keyPrefix, "absent-", rng.Uint32()), store.Quorum)
	default:
		c.localCall(rng)
	}
}

// localCall makes a write with w=local or an eventual read.
func (c *caller) localCall(rng *rand.Rand) {
	if rng.IntN(2) == 0 {
		c.write(c.ap, store.WLocal)
		return
	}
	k := pick(rng, c.ap, c.cp)
	c.read(k, k.anyKey(rng), store.Eventual)
}

func (k *keyspace) anyKey(rng *rand.Rand) string { return keyOf(rng.Int64N(k.issued.Load() + 1)) }

// newSession makes the calls of a new named session. Its reads inherit the dependencies of other sessions.
func (c *caller) newSession(rng *rand.Rand) {
	s := *c
	s.session, s.id = c.client.NewSession(), c.nextCaller()
	first, last := pick(rng, c.ap, c.ap, c.cp), pick(rng, c.ap, c.cp)
	s.read(first, first.anyKey(rng), store.Causal)
	s.write(c.ap, store.WLocal)
	s.read(last, last.anyKey(rng), store.Causal)
	s.write(last, store.WDefault)
}

// resumeAfter waits for d, and then writes to ap and cp.
func (c *caller) resumeAfter(d time.Duration) {
	if sleep.For(c.ctx, d) == nil {
		c.write(c.ap, store.WLocal)
		c.write(c.cp, store.WDefault)
	}
}

// writeAtOnce makes n concurrent writes, and waits for them.
func (c *caller) writeAtOnce(n int, k *keyspace, w store.W) {
	var writes sync.WaitGroup
	for range n {
		writes.Go(func() { c.write(k, w) })
	}
	writes.Wait()
}

// write creates a new key, in the way that the conflict policy requires.
func (c *caller) write(k *keyspace, w store.W) {
	key := keyOf(k.issued.Add(1) - 1)
	call := history.Call{Kind: history.Put, Key: key, Value: "1"}
	var opts []client.Option
	if w != store.WDefault {
		call.W, opts = w.String(), append(opts, client.WithW(w))
	}
	c.record(k, call, func(ctx context.Context, ks *client.Keyspace) (history.Answer, error) {
		var res client.Result
		var err error
		switch k.Policy {
		case store.Counter:
			_, res, err = ks.Increment(ctx, key, 1, opts...)
		case store.Set:
			res, err = ks.Add(ctx, key, call.Value, opts...)
		case store.Map:
			res, err = ks.PutField(ctx, key, "field", []byte(call.Value), opts...)
		case store.Siblings:
			res, err = ks.Put(ctx, key, []byte(call.Value), append(opts, client.Blind())...)
		default:
			res, err = ks.Put(ctx, key, []byte(call.Value), opts...)
		}
		return history.AnswerOf(res.Proof, err), err
	})
}

func (c *caller) read(k *keyspace, key string, level store.Level) {
	call := history.Call{Kind: history.Get, Key: key, Level: level.String()}
	c.record(k, call, func(ctx context.Context, ks *client.Keyspace) (history.Answer, error) {
		item, err := ks.Get(ctx, key, client.At(level))
		a := history.AnswerOf(item.Proof, err)
		if err == nil {
			a.Found, a.Value = &item.Found, string(item.Value)
		}
		return a, err
	})
}

// record completes the description of a call, and records it around send.
func (c *caller) record(k *keyspace, call history.Call, send func(context.Context, *client.Keyspace) (history.Answer, error)) {
	if c.ctx.Err() != nil {
		return
	}
	timeout := c.timeout
	if k == c.cp && call.Kind == history.Put || call.W == "majority" || call.Level == "strong" || call.Level == "quorum" {
		timeout = max(timeout, majorityTrips*c.longestTrip)
	}
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	call.Process, call.Region, call.Node, call.Keyspace, call.Mode = c.id, c.region, c.at, k.Name, k.Mode.String()
	if c.session != nil {
		ctx, call.Session = c.client.Within(ctx, c.session), fmt.Sprint("s", c.id)
	} else {
		call.Client = fmt.Sprint("c", c.id)
	}
	id := c.rec.Invoke(call)
	a, err := send(ctx, c.client.Keyspace(k.Name))
	if a.Group = (store.GroupID{Keyspace: k.ID, Shard: k.Shard(call.Key)}).String(); err != nil {
		a.Message = err.Error()
	}
	c.rec.Complete(id, a)
}
