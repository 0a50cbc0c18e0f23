package liveness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/dialkv/dialkv/client"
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
	// isConnected is set if the client has made calls before, and makes no first cp write. It needs no extra time.
	isConnected bool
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

// anyKey returns a key without a large value, because steady reads of those would overload a narrow link.
func (k *keyspace) anyKey(rng *rand.Rand) string {
	key := keyOf(rng.Int64N(k.issued.Load() + 1))
	if _, large := k.large.Load(key); large {
		return keyOf(0)
	}
	return key
}

func (k *keyspace) nextKey() string { return keyOf(k.issued.Add(1) - 1) }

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

// resume writes to ap and cp.
func (c *caller) resume() {
	c.write(c.ap, store.WLocal)
	c.write(c.cp, store.WDefault)
}

// writeAtOnce makes n concurrent writes, and waits for them.
func (c *caller) writeAtOnce(n int, k *keyspace, w store.W) {
	var writes sync.WaitGroup
	for range n {
		writes.Go(func() { c.write(k, w) })
	}
	writes.Wait()
}

// write creates a new key with a small value.
func (c *caller) write(k *keyspace, w store.W) {
	value := []byte("1")
	if c.exceedMTU && k.issued.Load()%4 == 0 {
		value = make([]byte, mtu)
	}
	c.writeValue(k, k.nextKey(), value, w)
}

// writeValue creates a key, and reports whether it has succeeded. The history ignores the value.
func (c *caller) writeValue(k *keyspace, key string, value []byte, w store.W) bool {
	call := history.Request{Mode: k.Mode, Command: store.Command{Op: store.Put, Key: key, Value: []byte("1"), W: w}}.Call()
	var opts []client.Option
	if w != store.WDefault {
		opts = append(opts, client.WithW(w))
	}
	return c.record(k, call, func(ctx context.Context, ks *client.Keyspace) (history.Answer, error) {
		if len(value) > store.MaxValue {
			return putInParts(ctx, ks, key, value)
		}
		res, err := k.put(ctx, ks, key, value, opts)
		return history.AnswerOf(res.Proof, err), err
	})
}

// put writes a key in the way that the conflict policy requires. Counters and sets ignore the value.
func (k *keyspace) put(ctx context.Context, ks *client.Keyspace, key string, value []byte, opts []client.Option) (res client.Result, err error) {
	switch k.Policy {
	case store.Counter:
		_, res, err = ks.Increment(ctx, key, 1, opts...)
	case store.Set:
		res, err = ks.Add(ctx, key, "1", opts...)
	case store.Map:
		res, err = ks.PutField(ctx, key, "field", value, opts...)
	case store.Siblings:
		res, err = ks.Put(ctx, key, value, append([]client.Option{client.Blind()}, opts...)...)
	default:
		res, err = ks.Put(ctx, key, value, opts...)
	}
	return res, err
}

// read reads a key, and reports whether it has succeeded.
func (c *caller) read(k *keyspace, key string, level store.Level) bool {
	call := history.Request{Mode: k.Mode, Query: &store.Query{Key: key, Level: level}}.Call()
	return c.record(k, call, func(ctx context.Context, ks *client.Keyspace) (history.Answer, error) {
		item, err := ks.Get(ctx, key, client.At(level))
		a := history.AnswerOf(item.Proof, err)
		if err == nil {
			a.Found = &item.Found
			if len(item.Value) > 0 {
				a.Value = "1"
			}
		}
		return a, err
	})
}

// record completes the description of a call, and records it around send. It reports whether the call has succeeded.
func (c *caller) record(k *keyspace, call history.Call, send func(context.Context, *client.Keyspace) (history.Answer, error)) bool {
	if c.ctx.Err() != nil {
		return false
	}
	timeout := c.timeout
	needsMajority := (k == c.cp && call.Kind == history.Put) || call.W == "majority" || call.Level == "strong" || call.Level == "quorum"
	if needsMajority && !c.isConnected {
		timeout = max(timeout, majorityTrips*c.longestTrip)
	}
	ctx, cancel := context.WithTimeout(c.ctx, timeout+c.allowed())
	defer cancel()
	call.Process, call.Region, call.Node, call.Keyspace, call.Mode = c.id, c.region, c.at, k.Name, k.Mode.String()
	if c.session != nil {
		ctx, call.Session = c.client.Within(ctx, c.session), fmt.Sprint("s", c.id)
	} else {
		call.Client = fmt.Sprint("c", c.id)
	}
	id := c.rec.Invoke(call)
	c.unfinished.Store(id, true)
	defer c.unfinished.Delete(id)
	a, err := send(ctx, c.client.Keyspace(k.Name))
	a.Group = (store.GroupID{Keyspace: k.ID, Shard: k.Shard(call.Key)}).String()
	if err != nil {
		a.Message = store.AsError(err).Detail()
	}
	c.rec.Complete(id, a)
	if err == nil && call.Kind == history.Put {
		k.acknowledged.Store(call.Key, true)
	}
	return err == nil
}
