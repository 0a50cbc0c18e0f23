package protocol

import (
	"context"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// Local serves the requests of a client in its own process, which calls it as a function. Neither side
// changes a message, or what it refers to, after the other has it.
type Local interface {
	// Node returns the name of the node.
	Node() string
	// Read may last longer than ctx if the disk hangs.
	Read(ctx context.Context, r *kvpb.ReadRequest) *ReadAnswer
	// Write returns soon after ctx has ended.
	Write(ctx context.Context, r *kvpb.WriteRequest) *WriteAnswer
}

type localKey struct{}

// WithLocal returns a context with which a node opens its own client.
func WithLocal(ctx context.Context, l Local) context.Context {
	return context.WithValue(ctx, localKey{}, l)
}

// LocalOf returns what WithLocal has added to the context, or nil.
func LocalOf(ctx context.Context) Local {
	l, _ := ctx.Value(localKey{}).(Local)
	return l
}
