// Package requestgroup lets requests that arrived in one message share the results that each of
// them needs.
package requestgroup

import (
	"context"
	"sync"
)

type contextKey struct{}

// Group holds the results that its requests share. A nil Group holds nothing.
type Group struct {
	mu      sync.Mutex
	results map[any]any
}

// With returns a context for requests that have all arrived.
func With(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, new(Group))
}

// Of returns the group of a request, or nil if it arrived alone.
func Of(ctx context.Context) *Group {
	g, _ := ctx.Value(contextKey{}).(*Group)
	return g
}

// Load returns the result that a request of the group has stored under key, or nil.
func (g *Group) Load(key any) any {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.results[key]
}

// Store keeps a result for the other requests of the group.
func (g *Group) Store(key, result any) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.results == nil {
		g.results = make(map[any]any)
	}
	g.results[key] = result
}
