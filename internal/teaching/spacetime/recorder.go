package spacetime

import (
	"context"

	"github.com/dialkv/dialkv/internal/clusterstate"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Cluster is a cluster that can be recorded. Messages are recorded only if it runs in this process.
type Cluster interface {
	clusterstate.Cluster
	Nodes() []string
}

// Recorder records a cluster until it is closed. Its methods may be called concurrently.
type Recorder struct{}

// Record begins to record a cluster. It calls changed, which may be nil and must not block, when Run
// would return something new.
func Record(ctx context.Context, cluster Cluster, changed func()) *Recorder { return &Recorder{} }

// Operation records the beginning of an operation. The caller performs it with the returned context, and
// then calls done.
func (r *Recorder) Operation(ctx context.Context, id int64, client string, call history.Call) (_ context.Context, done func(history.Answer)) {
	return ctx, func(history.Answer) {}
}

// Now returns the current time of the recording.
func (r *Recorder) Now() float64 { return 0 }

// Sync records the current state of the cluster before it returns.
func (r *Recorder) Sync(ctx context.Context) {}

// Run returns a copy of the recording so far. Its slices and maps are not nil.
func (r *Recorder) Run() Run { return Run{} }

// Close ends the recording.
func (r *Recorder) Close() {}
