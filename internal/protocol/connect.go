package protocol

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"
)

// redialPause is the time between a failed dial and the next one. It limits the dials of all calls on a
// connection together.
const redialPause = 25 * time.Millisecond

// ErrDialFailed is returned by Connect if the dial or the handshake after it has failed.
var ErrDialFailed = errors.New("no connection was established")

// Connect waits until a connection of Dial is established, or ctx ends. It gives up only after a dial that began
// after it was called, because an earlier one says nothing about a node that has started since. Concurrent callers
// share their dials.
func Connect(ctx context.Context, cc *grpc.ClientConn) error {
	fresh, failed := false, false // fresh: the dial that ends next has begun after this call
	for {
		state := cc.GetState()
		switch state {
		case connectivity.Ready:
			return nil
		case connectivity.Idle:
			cc.Connect()
		case connectivity.TransientFailure:
			if fresh {
				return ErrDialFailed
			}
			failed = true
		case connectivity.Shutdown:
			return errors.New("the connection was closed")
		}
		fresh = fresh || state != connectivity.Connecting
		switch {
		case cc.WaitForStateChange(ctx, state):
		case failed: // it says more than the end of ctx
			return ErrDialFailed
		default:
			return context.Cause(ctx)
		}
	}
}

func connectForCall(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	_ = Connect(ctx, cc) // the call reports the failure, as a status
	return call(ctx, method, req, reply, cc, opts...)
}

func connectForStream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	_ = Connect(ctx, cc) // opening reports the failure, as a status
	stream, err := open(ctx, desc, cc, method, opts...)
	if err == nil && desc.ClientStreams && desc.ServerStreams {
		stream.Context() // disables transparent retries: they dial under a mutex that SendMsg needs, which hangs synctest
	}
	return stream, err
}

// onDemandName is the name of onDemand in gRPC's registry.
const onDemandName = "dialkv_on_demand"

func init() { balancer.Register(onDemandBuilder{}) }

type onDemandBuilder struct{}

func (onDemandBuilder) Name() string { return onDemandName }

func (onDemandBuilder) Build(cc balancer.ClientConn, _ balancer.BuildOptions) balancer.Balancer {
	return &onDemand{cc: cc}
}

// onDemand is a gRPC balancer for a single address. It dials only when a call needs the connection, and reports each
// state of the dial. The default, pick_first, dials in the background and stays in TransientFailure until one
// succeeds (gRFC A62), so Connect could neither start a dial nor see it end. gRPC calls one method at a time.
type onDemand struct {
	cc  balancer.ClientConn
	sub balancer.SubConn // nil until the address is known
}

func (b *onDemand) UpdateClientConnState(s balancer.ClientConnState) (err error) {
	if b.sub == nil {
		//nolint:staticcheck // only its use with several addresses is deprecated
		b.sub, err = b.cc.NewSubConn(s.ResolverState.Addresses, balancer.NewSubConnOptions{StateListener: b.report})
		b.ExitIdle()
	}
	return err
}

func (b *onDemand) report(s balancer.SubConnState) {
	if s.ConnectivityState != connectivity.Shutdown {
		b.cc.UpdateState(balancer.State{ConnectivityState: s.ConnectivityState, Picker: picker{b.sub, s}})
	}
}

func (b *onDemand) ExitIdle() {
	if b.sub != nil {
		b.sub.Connect()
	}
}

func (b *onDemand) Close() {
	if b.sub != nil {
		b.sub.Shutdown()
	}
}

// ResolverError does nothing, because Dial resolves no names.
func (b *onDemand) ResolverError(error) {}

// UpdateSubConnState does nothing, because gRPC calls report instead.
func (b *onDemand) UpdateSubConnState(balancer.SubConn, balancer.SubConnState) {}

// picker decides what a call does in one state of the connection.
type picker struct {
	sub   balancer.SubConn
	state balancer.SubConnState
}

func (p picker) Pick(balancer.PickInfo) (balancer.PickResult, error) {
	switch p.state.ConnectivityState {
	case connectivity.Ready:
		return balancer.PickResult{SubConn: p.sub}, nil
	case connectivity.TransientFailure:
		return balancer.PickResult{}, p.state.ConnectionError
	case connectivity.Idle:
		p.sub.Connect()
	}
	return balancer.PickResult{}, balancer.ErrNoSubConnAvailable // the call waits for the next state
}
