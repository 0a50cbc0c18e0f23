package transport

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// Local calls the node in whose process the client runs as a function, and uses another transport for
// everything else.
type Local struct {
	node   protocol.Local
	others Transport
	next   chan func() // has no room: only a goroutine that waits takes a function
	closed <-chan struct{}
}

// NewLocal returns a transport whose idle goroutines end when closed is closed.
func NewLocal(node protocol.Local, others Transport, closed <-chan struct{}) *Local {
	return &Local{node, others, make(chan func()), closed}
}

// RoundTrip lets the node decide a little before the wait ends, as it does for other clients, so that
// its reason comes in time.
func (l *Local) RoundTrip(ctx context.Context, x *Exchange) error {
	if x.Node != l.node.Node() || x.Request == nil {
		return l.others.RoundTrip(ctx, x)
	}
	x.Wait.begin(ctx, nil)
	at := x.Wait.nodeDeadline(ctx)
	if now := time.Now(); !at.IsZero() {
		at = now.Add(protocol.AnswerWithin(at.Sub(now)))
	}
	r, isRead := x.Request.(*kvpb.ReadRequest)
	fetches := r.GetLevel() == store.Quorum.String() // the value comes from other replicas
	parent := ctx
	if isRead && !fetches {
		parent = deadline.Outer(ctx) // the wait below watches the deadline, so ctx needs no timer
	}
	limited := deadline.With(parent, at)
	defer limited.Free()
	if r, ok := x.Request.(*kvpb.WriteRequest); ok {
		if deadline.IsSoft(ctx) {
			limited.Soften(nil)
		}
		x.Reach, x.Response = Answered, l.node.Write(limited, r)
		return nil
	}
	if fetches {
		fetch := new(liveconn.Transfers)
		x.Wait.transfers = fetch
		limited.Soften(func(context.Context) { fetch.Note() })
	}
	came := make(chan *protocol.ReadAnswer, 1)
	l.run(func() { came <- l.node.Read(limited, r) }) // the disk may hang
	for x.Wait.Err == nil {
		var due <-chan time.Time // a timer costs less than a context with a deadline
		if at := x.Wait.Due(ctx); !at.IsZero() {
			due = time.After(time.Until(at))
		}
		select {
		case x.Response = <-came:
			x.Reach = Answered
			return nil
		case <-due:
			x.Wait.Err = x.Wait.Check(ctx)
		case <-parent.Done():
			x.Wait.Err = parent.Err()
		}
	}
	x.Request, x.Reach = proto.Clone(r), Unanswered // the read still uses r
	return protocol.FromStatus(x.Wait.Err)
}

// restFor is how long a goroutine waits for the next function.
const restFor = 10 * time.Second

// run runs f in a goroutine that then waits for the next function. A new goroutine would first have to
// grow its stack, which costs a tenth of a small read.
func (l *Local) run(f func()) {
	select {
	case l.next <- f:
	default:
		go l.work(f)
	}
}

func (l *Local) work(f func()) {
	rested := time.NewTimer(restFor)
	defer rested.Stop()
	for {
		f()
		rested.Reset(restFor)
		select {
		case f = <-l.next:
		case <-rested.C:
			return
		case <-l.closed:
			return
		}
	}
}
