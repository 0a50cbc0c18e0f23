package liveness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

const (
	// overloadTag puts the offered load and the locks into one group. No observer follows these keys.
	overloadTag        = "{overload}/"
	burstTime, lockTTL = 6 * time.Second, 5 * time.Second
	// A small capacity keeps a seed cheap. Links carry overloadRate bytes per second, or syncs take overloadSync,
	// with which one client makes about diskCapacity cp writes per second.
	overloadRate, overloadSync, diskCapacity = 500_000, 200 * ms, 400
)

// overload is the load that one client offers to a bottleneck.
type overload struct {
	bottleneck fault
	// value describes the writes. If reads is set, the client reads one such value instead.
	value backlog
	reads bool
	// capacity is in calls per second. The steady load and the burst are multiples of it.
	capacity, steady, burst float64
	// patience is added to the timeout of the calls of the burst, so that they may queue for longer than lockTTL.
	patience time.Duration
}

// drawOverload adds an overload, unless the plan has slow faults or lasting cuts, under which the capacity is unknown.
func (p *plan) drawOverload(rng *rand.Rand, mayShare bool) {
	if p.backlog.count > 0 || slices.ContainsFunc(p.faults, func(f fault) bool { return f.permanent && f.cut != nil }) {
		return
	}
	o := &overload{steady: pick(rng, 0, 0.2, 0.4), burst: pick(rng, 2, 5, 10.0), patience: pick(rng, 0, 0, lockTTL)}
	o.value = pick(rng, backlog{mode: store.CP}, backlog{mode: store.CP}, backlog{mode: store.AP, w: store.WMajority})
	o.value.region, o.value.count, o.value.size = rng.IntN(len(regions)), 1, pick(rng, 4_000, 20_000, 100_000)
	o.bottleneck, o.capacity = p.narrow(p.nodes, overloadRate, false), overloadRate/float64(o.value.size)
	switch kind := rng.IntN(5); {
	case kind == 0 && mayShare:
		o.bottleneck = p.narrow(p.nodes, overloadRate*int64(max(len(p.nodes)-1, 1)), true)
	case kind == 1 || kind == 2:
		o.bottleneck, o.reads = p.narrow(regions, overloadRate, false), kind == 2
	case kind == 3 && o.value.mode == store.CP:
		o.bottleneck, o.capacity, o.value.size = slowDisks(p.nodes, overloadSync), diskCapacity, 128
	}
	p.overload = o
}

// burst overloads the bottleneck while each region holds a lock. The history shows the burst as a long change of
// the network, so no call is owed during it, and the grace period begins at its end.
func (p *phase) burst(ctx context.Context, o *overload) {
	c := p.apps[o.value.region].bulk
	holding, release := context.WithCancel(ctx)
	defer release()
	for _, a := range p.apps {
		a.running.Go(func() { a.bulk.holdLock(holding.Done()) })
	}
	c.repeat(c.ctx, p.rng, o.steady*o.capacity*c.stretch, c.offered(o, c.timeout))
	call := c.offered(o, c.timeout+o.patience)
	_ = sleep.For(ctx, c.timeout+c.allowed()) // until the locks are held; the caller checks ctx

	flood := []fault{{name: "flood", detail: fmt.Sprintf("from %s, %v × capacity on top of %v ×, %s values of %d bytes, reads=%v, timeout %v",
		c.region, o.burst, o.steady, o.value.mode, o.value.size, o.reads, c.timeout+o.patience)}}
	p.network.Since, p.network.Grace = p.rec.TimeOf(time.Now()), p.grace(nil)
	p.announce(flood, nil, history.Begin)
	arriving, cancel := context.WithTimeout(ctx, burstTime)
	defer cancel()
	c.repeat(arriving, p.rng, o.burst*o.capacity*c.stretch, call)
	_ = sleep.For(ctx, burstTime+o.patience)
	p.announce(flood, nil, history.End)
	p.rec.Network(p.network)

	_ = sleep.For(ctx, p.network.Grace)
	c.writeBacklog(o.value)
}

// offered returns a call of the overload. It may fail, and is not recorded.
func (c *caller) offered(o *overload, timeout time.Duration) func(*rand.Rand) {
	k, value, opts := c.cp, make([]byte, o.value.size), []client.Option{client.WithTimeout(timeout)}
	if o.value.mode == store.AP {
		k, opts = c.ap, append(opts, client.WithW(o.value.w))
	}
	ks := c.client.Keyspace(k.Name)
	if o.reads {
		key := fmt.Sprint(overloadTag, c.nextCaller())
		_, _ = k.put(c.ctx, ks, key, value, opts)
		return func(*rand.Rand) { _, _ = ks.Get(c.ctx, key, client.WithTimeout(timeout)) }
	}
	return func(rng *rand.Rand) { _, _ = k.put(c.ctx, ks, fmt.Sprint(overloadTag, rng.Uint32()), value, opts) }
}

// holdLock takes a lock and holds it until release is closed. It records one call, which fails if the lock is lost.
func (c *caller) holdLock(release <-chan struct{}) {
	call := history.Call{Kind: history.Hold, Key: fmt.Sprint(overloadTag, "lock", c.id), Level: store.Strong.String()}
	c.record(c.cp, call, func(ctx context.Context, ks *client.Keyspace) (history.Answer, error) {
		lock, err := ks.Lock(ctx, call.Key, lockTTL)
		if err == nil {
			select {
			case <-lock.Lost():
				err = &store.Error{Code: store.NotFound, Msg: "the lock was lost"}
			case <-release:
				err = lock.Unlock(c.ctx)
			}
		}
		return history.AnswerOf(store.Proof{}, err), err
	})
}
