package transport

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

// No message can pass the bytes in a socket's buffers, and the size of a response is known only when it arrives. So
// each kind of call has a connection of its own to move to. This file decides which connection carries a call.

// role identifies one of the connections to a node.
type role int

const (
	first   role = iota // carries watches and backups, and all calls until another connection is needed
	bulk                // carries large messages
	bypass              // carries gets while first is busy
	control             // carries keep-alives, and other small calls while first is busy
	roles
)

// kind classifies a call by the size of its messages.
type kind int

const (
	large     kind = iota // the request is large, or the response is likely to be
	get                   // the response is likely to be small, but may have any size
	small                 // both messages are small
	keepAlive             // is small, and must not share a connection with gets, because a delay costs a lease
)

// preferences lists, for each kind of call, its own connection and all that it may use, best first. No response of
// unknown size ever uses control.
var preferences = [...]struct {
	own   role
	order []role
}{
	large:     {bulk, []role{bulk, first}},
	get:       {bypass, []role{first, bypass, bulk}},
	small:     {control, []role{first, control, bypass, bulk}},
	keepAlive: {control, []role{control, first, bypass, bulk}},
}

// load says how long a call would wait behind other messages on a connection. Lower values are better.
type load int

const (
	free    load = iota
	loaded       // a large call is in progress, but nothing shows that the link is narrow
	busy         // a transfer has lasted for liveconn.MinBacklog
	blocked      // a transfer has lasted longer than a dial takes
	absent       // the connection is not established
)

// choice is the result of choose.
type choice struct {
	use role
	// dial is set if the call's own connection should be dialed in the background, and wait if the call should
	// wait for that instead of using a connection.
	dial, wait bool
}

// choose returns the connection for a call: the most preferred of those with the least load. Large calls always
// join those on bulk. A call waits for a dial only if it would otherwise wait behind a slow transfer.
func choose(k kind, loadOf func(role) load) choice {
	p := preferences[k]
	use, least, most := first, absent, free
	for _, r := range p.order {
		l := loadOf(r)
		if k == large && r == bulk && l != absent {
			l = free
		}
		if l < least {
			use, least = r, l
		}
		if l == free {
			break
		}
		if l != absent {
			most = max(most, l)
		}
	}
	dial := (most >= busy || p.order[0] == p.own) && loadOf(p.own) == absent
	return choice{use: use, dial: dial, wait: dial && least != free && most == blocked}
}

const (
	// A lone message is small up to stall.Large. The calls in progress share that time on the link, so each other one
	// halves the size, down to minSmall.
	minSmall = 2 << 10
	// maxShared is how many bytes of a message may go through the shared stream: as many as the window of a
	// stream has at first.
	maxShared = protocol.FullBatch
)

// classify returns the kind of a read or a write, and whether it needs a unary call. Unlike the shared stream, a unary
// call stops its transfer if the caller leaves. others is the number of other calls in progress at the node.
func classify(x *Exchange, others int64, hasBulk func() bool) (k kind, unary bool) {
	// Admission lets a flood through a few calls at a time, so they may look lone. Being lone only saves a dial.
	isLarge := func(size int) bool {
		return size > max(minSmall, stall.Large>>others) || (size > admission.Small && hasBulk())
	}
	if write, ok := x.Request.(*kvpb.WriteRequest); ok {
		switch size := admission.DataSize(write); {
		case isLarge(size) || admission.HasGets(write.GetTxn()):
			return large, size > maxShared
		case write.GetOp() == kvpb.Op_OP_KEEP_ALIVE:
			return keepAlive, false
		}
		return small, false
	}
	switch read, _ := x.Request.(*kvpb.ReadRequest); {
	case largePage(read):
		return large, true
	case read.GetLimit() > 0 || read.GetCount():
		return get, false
	case isLarge(x.Expected):
		return large, x.Expected > maxShared
	}
	return get, x.Expected < 0 && others == 0
}

// largePage reports whether a read asks for a page that is likely to be large. The first page of a list of keys,
// as locks and watches read it, is small as a rule, and never larger than a value.
func largePage(r *kvpb.ReadRequest) bool {
	return r.GetLimit() > 0 && (!r.GetKeysOnly() || r.GetPage() != "")
}

// exchange sends a read or a write on one of the node's connections, and decodes its response. cc is the first.
func (cc *Conn) exchange(ctx context.Context, x *Exchange) (Reach, error) {
	others := cc.calls.Add(1) - 1
	defer cc.calls.Add(-1)
	k, unary := classify(x, others, func() bool { return cc.extras[bulk].Load().usable() })
	_, isWrite := x.Request.(*kvpb.WriteRequest)
	x.Wait.bulk = isWrite && unary
	if via := cc.connFor(ctx, k, &x.Wait); via != cc {
		if came, err := via.sendAs(ctx, k, x, unary); came != Unsent || x.Wait.Err != nil {
			return came, err
		}
		x.Wait.Now = time.Now()
	}
	return cc.sendAs(ctx, k, x, unary)
}

// sendAs is send. It counts a large call in the load of the connection.
func (cc *Conn) sendAs(ctx context.Context, k kind, x *Exchange, unary bool) (Reach, error) {
	if k == large {
		if cc.largeCalls.Add(1) == 1 {
			now := time.Now()
			cc.largeSince.Store(&now)
		}
		defer cc.largeCalls.Add(-1)
	}
	return cc.send(ctx, x, unary)
}

// recheck is how often a call that waits for a dial checks whether it still has to.
const recheck = 10 * time.Millisecond

// connFor returns the connection for a call, as choose says. cc is the first. A call waits for a dial for at most
// half of its time, and not if the last dial has failed, because a seed may be the only way to the node.
func (cc *Conn) connFor(ctx context.Context, k kind, w *Wait) *Conn {
	var began time.Time
	for {
		c := choose(k, func(r role) load { return cc.connAs(r).load(w.RoundTrip) })
		promising := c.dial && cc.dialExtra(ctx, preferences[k].own)
		if !c.wait || !promising || ctx.Err() != nil {
			return cc.connAs(c.use)
		}
		now := time.Now()
		if began.IsZero() {
			began = now
		}
		if end, ok := ctx.Deadline(); ok && now.Sub(began) >= end.Sub(now) {
			return cc.connAs(c.use)
		}
		time.Sleep(recheck)
		w.postpone(recheck)
		deadline.Extend(ctx)
	}
}

// connAs returns the node's connection with a role, or nil if no call has needed it yet. cc is the first.
func (cc *Conn) connAs(r role) *Conn {
	if r == first {
		return cc
	}
	return cc.extras[r].Load()
}

// A dial takes dialTrips round trips: for TCP, for HTTP/2 and for the node's name. A transfer counts as slower
// than that after at least minBlocked, and at most maxBlocked, because a measured round trip may include a queue.
const (
	dialTrips              = 3
	minBlocked, maxBlocked = 100 * time.Millisecond, time.Second
)

// load returns the load of the connection, which may be nil.
func (cc *Conn) load(roundTrip time.Duration) load {
	if cc == nil || (cc.extra && !cc.usable()) {
		return absent
	}
	backlog, hasLarge := cc.socket.Load().Backlog(), cc.largeCalls.Load() > 0
	if since := cc.largeSince.Load(); hasLarge && since != nil && cc.Transfers.Delays(*since) { // also covers uploads
		backlog = max(backlog, time.Since(*since))
	}
	switch {
	case backlog >= min(minBlocked+dialTrips*roundTrip, maxBlocked):
		return blocked
	case backlog > 0:
		return busy
	case hasLarge:
		return loaded
	}
	return free
}
