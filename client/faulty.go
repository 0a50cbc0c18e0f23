package client

import (
	"context"

	"github.com/dialkv/dialkv/client/internal/appfault"
	"github.com/dialkv/dialkv/store"
)

// faulty adds the faults that package clienttest injects to the writes of a dispatcher.
type faulty struct {
	dispatcher
	faults  *appfault.Instance
	timeout usualTimeout
}

func (f faulty) write(ctx context.Context, w *groupWrite, s *Session) error {
	if ctx.Err() != nil {
		return f.dispatcher.write(ctx, w, s)
	}
	if !managesLease(&w.command) {
		f.faults.OfferPause()
	}
	f.faults.AwaitResume()
	if ctx.Err() != nil {
		// A process can be paused between its last check of the context and the system call that sends the write.
		timed := f.timeout.limit(context.WithoutCancel(ctx), 0)
		defer timed.End()
		ctx = timed
	}
	if w.command.OnlyReads() || !f.faults.LosesResponse() {
		return f.dispatcher.write(ctx, w, s)
	}
	_ = f.dispatcher.write(ctx, w, s.branch()) // neither the caller nor its session learns the result
	w.result = store.Result{}
	// The client repeats a write until its deadline, so a response that is really lost is a timeout, too.
	lost := &store.Error{Code: store.Unknown, Msg: "the response was lost (clienttest.Config.LostResponses)", Cause: context.DeadlineExceeded}
	return lost.WithCall(w.command.Name(), w.keyspace.Name, w.group, "")
}

// managesLease reports whether a command takes, renews or releases a lease or a lock. No fencing token protects it.
func managesLease(c *store.Command) bool {
	return c.Enqueue || c.Op == store.Grant || c.Op == store.KeepAlive || c.Op == store.Revoke
}
