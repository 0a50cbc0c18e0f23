package peers

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// Timeout is how long a node has to answer at all.
const Timeout = 500 * time.Millisecond

// Client asks nodes for their status.
type Client struct {
	Node  string                      // the name of this node
	Local func() *kvpb.StatusResponse // returns the status of this node
	Admin func(node string) (kvpb.AdminClient, error)
}

// Status returns the status of a node, or nil if it does not answer. This node always answers.
func (c Client) Status(ctx context.Context, name string) *kvpb.StatusResponse {
	if name == c.Node {
		return c.Local()
	}
	return c.Call(ctx, name)
}

// Call is like Status, but also asks this node over its link.
func (c Client) Call(ctx context.Context, name string) *kvpb.StatusResponse {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	admin, err := c.Admin(name)
	if err != nil {
		return nil
	}
	s, _ := admin.Status(ctx, &kvpb.StatusRequest{}) // nil after an error
	return s
}

// Answers reports whether a node answers.
func (c Client) Answers(ctx context.Context, name string) bool { return c.Status(ctx, name) != nil }

// Statuses requests the status of nodes, all at the same time. Nodes that do not answer are
// missing in the result.
func (c Client) Statuses(ctx context.Context, names []string) map[string]*kvpb.StatusResponse {
	type answer struct {
		name   string
		status *kvpb.StatusResponse
	}
	answers := make(chan answer, len(names))
	for _, name := range names {
		go func() { answers <- answer{name, c.Status(ctx, name)} }()
	}
	all := make(map[string]*kvpb.StatusResponse)
	for range names {
		if a := <-answers; a.status != nil {
			all[a.name] = a.status
		}
	}
	return all
}
