package transport

import (
	"context"
	"time"

	"google.golang.org/grpc/connectivity"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

const (
	// A lone message is small up to maxSmall bytes, which take half a second at 256 kbit/s. Each other call in
	// progress halves that size, down to minSmall.
	minSmall, maxSmall = 2 << 10, 16 << 10
	// bulkRun is how many gets go straight to the bulk connection after a large response has arrived quickly.
	bulkRun = 16
	// dialWait is how long calls wait for the bulk connection, beyond the round trips of its handshakes.
	dialWait = 600 * time.Millisecond
)

// sender sends a read or a write over one connection. alone asks for a unary call.
type sender func(cc *Conn, ctx context.Context, w *Wait, request proto.Message, response Response, alone bool) (Reach, error)

// exchange sends a read or a write, and decodes the answer into response. No message can pass the bytes in a socket's
// buffers, so large messages use the bulk connection. A get that turns out to be large is repeated there.
func (cc *Conn) exchange(ctx context.Context, w *Wait, request proto.Message, response Response, send sender) (came Reach, err error) {
	small, began := max(minSmall, maxSmall>>(cc.calls.Add(1)-1)), time.Now()
	defer cc.calls.Add(-1)
	spare := time.Hour // the time that a dial or a repetition may take
	if end, ok := ctx.Deadline(); ok {
		spare = end.Sub(began) - 3*w.RoundTrip
	}
	sendBulk := func(alone bool) (Reach, error) {
		if spare > 0 && cc.connectBulk(ctx, w, spare) {
			if came, err := send(cc.bulk, ctx, w, request, response, alone); came != Unsent || w.Err != nil {
				return came, err
			}
		}
		return send(cc, ctx, w, request, response, alone)
	}
	write, _ := request.(*kvpb.WriteRequest)
	read, _ := request.(*kvpb.ReadRequest)
	switch size := sizeOf(write); {
	case size > small || hasGets(write.GetTxn()) || largePage(read):
		return sendBulk(size > maxShared || read != nil)
	case read == nil || read.Limit > 0 || read.Count || read.PageBytes > 0 || spare <= 0:
		return send(cc, ctx, w, request, response, false)
	case cc.bulkGets.Add(-1) >= 0:
		came, err = sendBulk(false)
	default:
		read.PageBytes = uint32(small)
		came, err = send(cc, ctx, w, read, response, false)
		read.PageBytes = 0
	}
	if err == nil && response.GetError().GetCode() == string(store.TooLarge) {
		w.postpone(time.Since(began))
		came, err = sendBulk(true) // unlike the stream, a unary call stops its transfer if the caller leaves
	}
	if err != nil || time.Since(began) > stall.Slow+2*w.RoundTrip {
		cc.bulkGets.Store(0)
	} else if protocol.ValueBytes(response) > small {
		cc.bulkGets.Store(bulkRun)
	}
	return came, err
}

// connectBulk reports whether the bulk connection is established. Calls wait for it only briefly, and not again
// until a dial has succeeded, because a seed may be the only way to the node.
func (cc *Conn) connectBulk(ctx context.Context, w *Wait, spare time.Duration) bool {
	if cc.bulk.GetState() != connectivity.Ready {
		began := time.Now()
		until := began.Add(dialWait + 3*w.RoundTrip)
		if !cc.dialUntil.CompareAndSwap(0, until.UnixNano()) {
			until = time.Unix(0, cc.dialUntil.Load())
		}
		ctx, cancel := context.WithTimeout(ctx, min(until.Sub(began), spare/2))
		defer cancel()
		if protocol.Connect(ctx, cc.bulk.ClientConn) != nil {
			return false
		}
		w.postpone(time.Since(began))
	}
	cc.dialUntil.Store(0)
	return true
}
