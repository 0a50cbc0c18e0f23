package protocol

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

const (
	// MaxMessage is the maximum size of a request, and of most answers: the largest value, or a page of
	// several, with everything else.
	MaxMessage = 5 << 20
	// MaxAnswer is the maximum size of the answer to a read and of a change, if it has a gRPC stream to
	// itself. It may hold all siblings of an ap key, twice if their dots were asked for. Seven replicas that
	// cannot reach each other may each accept 64 of 1 MiB.
	MaxAnswer = 1 << 30
)

// Flow-control windows of a stream and of a connection. They are fixed, because gRPC measures its
// own with pings, and waking both ends for those costs more than small messages do. gRPC's
// measured windows also never shrink, and each stream of a connection gets up to 16 MiB.
const (
	StreamWindow = 1 << 20
	ConnWindow   = 4 << 20
	// ReplicationWindow replaces both for the streams of ap replicas, which have smaller windows of their own.
	ReplicationWindow = 8 << 20
)

// unused is how long a connection without calls stays open.
const unused = 30 * time.Second

// KeepaliveTimeout is how long the other end of a connection may take to answer a ping.
const KeepaliveTimeout = stall.Timeout

// DialTimeout limits a dial with its handshakes. These take up to five round trips, each of which may wait in the
// queue of a saturated link.
const DialTimeout = 5 * time.Second

// WithTransfers makes the connections of [Dial] report to t.
func WithTransfers(t *liveconn.Transfers) grpc.DialOption { return transfersOption{to: t} }

type transfersOption struct {
	grpc.EmptyDialOption
	to *liveconn.Transfers
}

// OnDialed makes [Dial] pass each new connection to f, before gRPC uses it.
func OnDialed(f func(*liveconn.Conn)) grpc.DialOption { return dialedOption{f: f} }

type dialedOption struct {
	grpc.EmptyDialOption
	f func(*liveconn.Conn)
}

// Dial returns a connection to the named end. Each call that finds it not established connects
// through dial, as [Connect] describes. It resolves no names, uses no proxy, and repeats no calls.
// It closes a silent connection, and keeps a slow one: see package liveconn.
func Dial(name string, dial func(ctx context.Context, name string) (net.Conn, error), also ...grpc.DialOption) (*grpc.ClientConn, error) {
	transfers, dialed := new(liveconn.Transfers), func(*liveconn.Conn) {}
	for _, option := range also {
		switch o := option.(type) {
		case transfersOption:
			transfers = o.to
		case dialedOption:
			dialed = o.f
		}
	}
	also = append([]grpc.DialOption{ // the caller may override these
		grpc.WithIdleTimeout(unused),
		grpc.WithStaticStreamWindowSize(StreamWindow),
		grpc.WithStaticConnWindowSize(ConnWindow),
	}, also...)
	return grpc.NewClient("passthrough:///"+name, append(also,
		grpc.WithContextDialer(func(ctx context.Context, name string) (net.Conn, error) {
			raw, err := dial(ctx, name)
			if err != nil {
				return nil, err
			}
			conn := liveconn.Dialed(raw, liveconn.HTTP2, transfers)
			dialed(conn)
			return conn, nil
		}),
		grpc.WithNoProxy(),
		// Encryption and access control are below, in the connections of dial.
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithUnaryInterceptor(nameUserInCall),
		grpc.WithStreamInterceptor(nameUserInStream),
		grpc.WithChainUnaryInterceptor(connectForCall),
		grpc.WithChainStreamInterceptor(connectForStream),
		grpc.WithDisableServiceConfig(),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"`+onDemandName+`": {}}]}`),
		grpc.WithDisableRetry(),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: redialPause, Multiplier: 1, MaxDelay: redialPause},
			// gRPC's default is 20 s.
			MinConnectTimeout: DialTimeout,
		}),
		// These pings make liveconn check an idle connection. gRPC sees only whole frames, so its own timeout is long.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: time.Minute, PermitWithoutStream: true}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxAnswer), grpc.ForceCodecV2(Codec{})),
	)...)
}

// ToAnswer returns a context that ends a little before ctx, so that a decision at the deadline
// reaches the caller in time: "certainly not applied" is worth more than no answer.
func ToAnswer(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return context.WithCancel(ctx)
	}
	left := time.Until(deadline)
	return context.WithDeadline(ctx, deadline.Add(AnswerWithin(left)-left))
}

// AnswerWithin returns how much of a call's remaining time may be used to decide its answer.
func AnswerWithin(left time.Duration) time.Duration {
	return left - min(left/8, 100*time.Millisecond)
}
