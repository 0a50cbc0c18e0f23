package protocol

import (
	"context"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/dialkv/dialkv/internal/sys/deadline"
)

// ForWait is ToAnswer for a request with the field wait_ns. Unless that is 0, it adds a soft deadline, whose
// extensions are reported to the caller.
func ForWait(ctx context.Context, waitNs int64) (context.Context, context.CancelFunc) {
	ctx, cancel := ToAnswer(ctx)
	if waitNs <= 0 {
		return ctx, cancel
	}
	soft := deadline.Soft(ctx, AnswerWithin(time.Duration(waitNs)))
	soft.Soften(ReportProgress)
	return soft, func() { soft.Free(); cancel() }
}

// Reporting returns a context without a deadline of its own, on which deadline.Extend calls ReportProgress. It
// needs no cleanup if ctx is that of a handler.
func Reporting(ctx context.Context) context.Context {
	c := deadline.With(ctx, time.Time{})
	c.Soften(ReportProgress)
	return c
}

// ReportProgress tells the caller of a gRPC handler that its request is advancing, so that it keeps waiting.
func ReportProgress(ctx context.Context) {
	if p, ok := peer.FromContext(ctx); ok {
		if conn, ok := p.AuthInfo.(interface{ SendReceipt() }); ok {
			conn.SendReceipt()
		}
	}
}

type softTimeoutsKey struct{}

// WithSoftTimeouts makes the option client.WithTimeout set a soft deadline, for tools with a default of their own.
func WithSoftTimeouts(ctx context.Context) context.Context {
	return context.WithValue(ctx, softTimeoutsKey{}, true)
}

// HasSoftTimeouts reports whether ctx comes from WithSoftTimeouts.
func HasSoftTimeouts(ctx context.Context) bool { return ctx.Value(softTimeoutsKey{}) != nil }
