// Package localcluster runs a cluster on one machine: [Memory] in this process, with an in-memory
// network and in-memory disks, or [Procs] as real processes with real sockets and disks. Both run
// the same node.
package localcluster

import (
	"context"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// Cluster is the interface of both kinds of cluster. Methods take the names of nodes, and return
// store.Invalid for an unknown name.
type Cluster interface {
	// Nodes returns the names of the nodes, in order.
	Nodes() []string
	// Client returns a client whose calls enter at the named node. If at is empty, the client finds
	// the right nodes itself. The caller closes it.
	Client(ctx context.Context, at string) (*client.Client, error)
	// Outside returns the configuration for a client that the caller opens.
	Outside() (client.Config, error)
	// Admin returns the admin API of a node. The cluster owns the connection, to which no fault
	// applies.
	Admin(name string) (kvpb.AdminClient, error)
	// KV returns the data API of a node, without routing and retries, on the connection of Admin.
	KV(name string) (kvpb.KVClient, error)
	// SetFaults replaces all link rules on every running node. Nodes that are restarted later get
	// the same rules.
	SetFaults(ctx context.Context, rules []link.Rule) error
	// Kill ends a node as kill -9 does.
	Kill(ctx context.Context, name string) error
	// Restart starts a node again with the data on its disk, and returns when it is ready. A
	// running node is stopped first, in an orderly way.
	Restart(ctx context.Context, name string) error
	// Pause stops a node as SIGSTOP does, and Resume continues it as SIGCONT does. They return
	// Unsupported for nodes in this process.
	Pause(ctx context.Context, name string) error
	Resume(ctx context.Context, name string) error
	// Add starts one more node, which joins the cluster. It returns the node's name when the node
	// is ready and votes in the catalog's group. If name is empty, Add chooses the next free name.
	// A name that a node has or had is AlreadyExists.
	Add(ctx context.Context, name string) (string, error)
	// Remove takes a node out of the cluster for good. Unless dead is set, the node first transfers
	// its leaderships and replicas to others. Remove returns the groups that another node took
	// over. If progress is not nil, it is called with each step. The node's data is not deleted.
	Remove(ctx context.Context, name string, dead bool, progress func(string)) (moved []string, err error)
	// Close stops every node in an orderly way.
	Close() error
}
