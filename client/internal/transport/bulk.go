package transport

import (
	"context"
	"time"

	"google.golang.org/grpc/connectivity"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

const (
	// A lone message is small up to maxSmall bytes, which take half a second at 256 kbit/s. Each other call in
	// progress halves that size, down to minSmall.
	minSmall, maxSmall = 2 << 10, 16 << 10
	// dialWait is how long calls wait for the bulk connection, beyond the round trips of its handshakes.
	dialWait = 600 * time.Millisecond
)

// exchange sends a read or a write, and decodes its response. No message can pass the bytes in a socket's
// buffers, so large messages use the bulk connection. A get that turns out to be large is repeated there.
func (cc *Conn) exchange(ctx context.Context, x *Exchange) (came Reach, err error) {
	w, small, began := &x.Wait, max(minSmall, maxSmall>>(cc.calls.Add(1)-1)), time.Now()
	defer cc.calls.Add(-1)
	spare := time.Hour // the time that a dial or a repetition may take
	if end, ok := ctx.Deadline(); ok {
		spare = end.Sub(began) - 3*w.RoundTrip
	}
	sendBulk := func(alone bool) (Reach, error) {
		if spare > 0 && cc.connectBulk(ctx, w, spare) {
			if came, err := cc.bulk.send(ctx, x, alone); came != Unsent || w.Err != nil {
				return came, err
			}
		}
		return cc.send(ctx, x, alone)
	}
	write, _ := x.Request.(*kvpb.WriteRequest)
	read, _ := x.Request.(*kvpb.ReadRequest)
	switch size := len(write.GetValue()) + proto.Size(write.GetTxn()); {
	case cc.isBulk(size, small) || admission.HasGets(write.GetTxn()) || largePage(read):
		w.bulk = size > maxShared
		return sendBulk(w.bulk || read != nil)
	case read == nil || read.Limit > 0 || read.Count || read.PageBytes > 0 || spare <= 0:
		return cc.send(ctx, x, false)
	case cc.isBulk(x.Expected, small):
		came, err = sendBulk(x.Expected > maxShared)
	default:
		read.PageBytes = uint32(small)
		came, err = cc.send(ctx, x, false)
		read.PageBytes = 0
	}
	if err == nil && x.Response.GetError().GetCode() == string(store.TooLarge) {
		w.postpone(time.Since(began))
		came, err = sendBulk(true) // unlike the stream, a unary call stops its transfer if the caller leaves
	}
	return came, err
}

// isBulk reports whether a message of a known size belongs on the bulk connection. Admission lets a flood through a
// few calls at a time, so they may look lone. Being lone therefore only saves a dial.
func (cc *Conn) isBulk(size, small int) bool {
	return size > small || size > admission.Small && cc.bulk.GetState() == connectivity.Ready
}

// connectBulk reports whether the bulk connection is established. Calls wait for it only briefly, and not again
// until a dial has succeeded, because a seed may be the only way to the node.
func (cc *Conn) connectBulk(ctx context.Context, w *Wait, spare time.Duration) bool {
	ready, began := cc.bulk.GetState() == connectivity.Ready, time.Now()
	if !ready {
		if cc.bulkFailed.Load() {
			spare = 0
		}
		ctx, cancel := context.WithTimeout(ctx, min(dialWait+3*w.RoundTrip, spare/2))
		defer cancel()
		if ready = protocol.Connect(ctx, cc.bulk.ClientConn) == nil; ready {
			w.postpone(time.Since(began))
		}
	}
	cc.bulkFailed.Store(!ready)
	return ready
}
