package spacetime

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/clusterstate"
	"github.com/dialkv/dialkv/internal/kvpb"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Limits of a recording. Beyond them the oldest operations, states and keys are dropped.
const (
	maxOps    = 500
	maxStates = 1000
	maxKeys   = 16
)

// pollEvery is the time between two samples of the cluster.
const pollEvery = 100 * time.Millisecond

// Cluster is a cluster that can be recorded. Messages are recorded only if it runs in this process.
type Cluster interface {
	clusterstate.Cluster
	Nodes() []string
	KV(name string) (kvpb.KVClient, error)
}

// Recorder records a cluster until it is closed. Its methods may be called concurrently.
type Recorder struct {
	cluster Cluster
	began   time.Time
	changed func()
	stop    context.CancelFunc
	stopped chan struct{}
	turn    chan struct{} // held while a sample is taken; a mutex would block virtual time

	mu     sync.Mutex
	ops    []*Op
	keys   []key
	states []State
}

// Record begins to record a cluster. It calls changed, which may be nil and must not block, when Run
// would return something new.
func Record(ctx context.Context, cluster Cluster, changed func()) *Recorder {
	if changed == nil {
		changed = func() {}
	}
	r := &Recorder{cluster: cluster, began: time.Now(), changed: changed, stopped: make(chan struct{}), turn: make(chan struct{}, 1)}
	ctx, r.stop = context.WithCancel(ctx)
	r.Sync(ctx)
	go func() {
		defer close(r.stopped)
		for {
			select {
			case <-time.After(pollEvery):
				r.Sync(ctx)
			case <-ctx.Done():
				return
			}
		}
	}()
	return r
}

// Operation records the beginning of an operation. The caller performs it with the returned context, and
// then calls done.
func (r *Recorder) Operation(ctx context.Context, id int64, client string, call history.Call) (_ context.Context, done func(history.Answer)) {
	k := key{call.Keyspace, call.Key}
	r.mu.Lock()
	if k.name != "" && !slices.Contains(r.keys, k) {
		r.keys = append(r.keys[max(0, len(r.keys)+1-maxKeys):], k)
	}
	op := &Op{ID: id, Client: client, Node: call.Node, Do: string(call.Kind), Key: k.String(), Value: shorten(call.Value), Level: call.Level, W: call.W, Begin: r.Now()}
	r.ops = append(r.ops[max(0, len(r.ops)+1-maxOps):], op)
	r.mu.Unlock()
	r.changed()
	return ctx, func(a history.Answer) {
		r.mu.Lock()
		op.End, op.Outcome, op.Code, op.Node = r.Now(), a.Outcome, a.Code, cmp.Or(op.Node, a.ServedBy)
		if a.Values == nil && a.Value != "" {
			a.Values = []string{a.Value}
		}
		op.Values = display(a.Fields, a.Values)
		r.mu.Unlock()
		r.changed()
	}
}

// Now returns the current time of the recording.
func (r *Recorder) Now() float64 { return milliseconds(time.Since(r.began)) }

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// Sync records the current state of the cluster before it returns.
func (r *Recorder) Sync(ctx context.Context) {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return
	}
	r.mu.Lock()
	keys := slices.Clone(r.keys)
	r.mu.Unlock()
	s := sample(ctx, r.cluster, keys)
	if ctx.Err() != nil {
		return
	}
	r.mu.Lock()
	if n := len(r.states); n > 0 {
		if s.T = r.states[n-1].T; reflect.DeepEqual(s, r.states[n-1]) {
			r.mu.Unlock()
			return
		}
		s.T = r.Now()
	}
	r.states = append(r.states[max(0, len(r.states)+1-maxStates):], s)
	r.mu.Unlock()
	r.changed()
}

// Run returns a copy of the recording so far. Its slices and maps are not nil.
func (r *Recorder) Run() Run {
	r.mu.Lock()
	defer r.mu.Unlock()
	run := Run{Nodes: r.cluster.Nodes(), Ops: []Op{}, Messages: []Message{}, States: append([]State{}, r.states...), Now: r.Now()}
	for _, op := range r.ops {
		run.Ops = append(run.Ops, *op)
	}
	return run
}

// Close ends the recording.
func (r *Recorder) Close() {
	r.stop()
	<-r.stopped
}
