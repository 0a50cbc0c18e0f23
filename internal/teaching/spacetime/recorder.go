package spacetime

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/observe/inside"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Limits of a recording. Beyond them the oldest operations and states are dropped, and the key that has
// not been used for the longest time.
const (
	maxOps    = 500
	maxStates = 2000
	maxKeys   = 16
)

// Cluster is a cluster that can be recorded. Messages are recorded only if it runs in this process, as a
// localcluster.Memory does.
type Cluster interface {
	clusterstate.Cluster
	Nodes() []string
	KV(name string) (kvpb.KVClient, error)
}

// Recorder records a cluster until it is closed. Its methods may be called concurrently.
type Recorder struct {
	cluster Cluster
	local   localCluster // the same cluster if it runs in this process, or nil
	began   time.Time
	changed func()
	stop    context.CancelFunc
	stopped chan struct{} // closed when the recording has ended
	asking  chan struct{} // held while other processes are asked; a mutex would block virtual time
	actors  inside.Actors

	mu        sync.Mutex
	ops       []*operation
	elections []*operation // one for each group that an operation has used; only Group and tapped are set
	keys      []key        // in the order of their last use
	states    []State      // not changed after they were added
	insides   []Inside
	ended     bool
	length    float64 // of the recording, once it has ended
}

// operation is an operation with its messages.
type operation struct {
	Op
	tapped *tap.Operation // nil if messages are not recorded

	servedBy string
	vectors  []string // of the response
}

func (op *operation) release() {
	if op.tapped != nil {
		op.tapped.Release()
	}
}

// Record begins to record a cluster, until ctx ends or Close is called. It calls changed when Run may
// return something new. changed may be nil. It must not block, because the nodes wait for it.
func Record(ctx context.Context, cluster Cluster, changed func()) *Recorder {
	if changed == nil {
		changed = func() {}
	}
	r := &Recorder{cluster: cluster, began: time.Now(), changed: changed, stopped: make(chan struct{}), asking: make(chan struct{}, 1)}
	ctx, r.stop = context.WithCancel(ctx)
	interval, unobserve := remoteInterval, func() {}
	if r.local, _ = cluster.(localCluster); r.local != nil {
		interval, unobserve = localInterval, r.local.Tap().Observe(tap.Observer{Applied: r.sampleValues, Changed: r.sampleLocal})
	}
	r.Sync(ctx)
	go func() {
		for sleep.For(ctx, interval) == nil {
			r.Sync(ctx)
		}
		unobserve()
		r.end()
	}()
	return r
}

func (r *Recorder) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, op := range slices.Concat(r.ops, r.elections) {
		op.release()
	}
	r.length, r.ended = r.now(), true
	close(r.stopped)
}

// Operation records the beginning of an operation. The caller performs it with the returned context, and
// then calls done.
func (r *Recorder) Operation(ctx context.Context, id int64, client string, call history.Call) (_ context.Context, done func(history.Answer)) {
	k := key{call.Keyspace, call.Key}
	if r.use(k) && r.local != nil {
		r.sampleLocal() // the values from before the operation
	}
	op := &operation{Op: Op{
		ID: id, Client: shorten(client), Node: call.Node, Do: string(call.Kind), Key: k.String(),
		Value: writtenBy(call), Level: call.Level, W: call.W,
	}}
	r.update(func() bool {
		if r.local != nil {
			ctx, op.tapped = r.local.Tap().Begin(ctx, r.changed)
			op.Group = r.recordElections(k)
		}
		op.Begin = r.now()
		if r.ops = append(r.ops, op); len(r.ops) > maxOps {
			r.dropOldestOp()
		}
		return true
	})
	return ctx, func(a history.Answer) {
		r.update(func() bool {
			op.End, op.Outcome, op.Code, op.Values = r.now(), a.Outcome, a.Code, returnedBy(a)
			op.servedBy, op.vectors = a.ServedBy, a.Vectors
			if op.Node = cmp.Or(op.Node, a.ServedBy); op.tapped != nil {
				op.tapped.End()
				op.RoundTrips = op.tapped.RoundTrips(op.Node)
			}
			return true
		})
	}
}

// recordElections records the elections in the group of a key from now on. It returns the name of the group,
// or "" if there is none. The caller holds r.mu.
func (r *Recorder) recordElections(k key) string {
	group, known := r.local.GroupOf(k.keyspace, k.name)
	if !known {
		return ""
	}
	name := group.String()
	if !slices.ContainsFunc(r.elections, func(e *operation) bool { return e.Group == name }) {
		r.elections = append(r.elections, &operation{Op: Op{Group: name}, tapped: r.local.Tap().Elections(group, r.changed)})
	}
	return name
}

// use adds a key to those whose values are recorded, and reports whether it is new.
func (r *Recorder) use(k key) (added bool) {
	if k.name == "" {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.Index(r.keys, k)
	switch {
	case i >= 0:
		r.keys = slices.Delete(r.keys, i, i+1)
	case len(r.keys) == maxKeys:
		r.keys = slices.Delete(r.keys, 0, 1)
	}
	r.keys = append(r.keys, k)
	return i < 0
}

func (r *Recorder) dropOldestOp() {
	r.ops[0].release()
	r.ops = slices.Delete(r.ops, 0, 1)
}

// update calls change with r.mu held, unless the recording has ended. change reports whether it has
// changed anything.
func (r *Recorder) update(change func() bool) {
	r.mu.Lock()
	changed := !r.ended && change()
	r.mu.Unlock()
	if changed {
		r.changed()
	}
}

// Now returns the current time of the recording.
func (r *Recorder) Now() float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.now()
}

func (r *Recorder) now() float64 {
	if r.ended {
		return r.length
	}
	return milliseconds(time.Since(r.began))
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// Sync records the current state of the cluster before it returns.
func (r *Recorder) Sync(ctx context.Context) {
	if r.local != nil {
		r.sampleLocal()
	} else {
		r.sampleRemote(ctx)
	}
}

// Run returns a copy of the recording so far. Its slices are not nil, except Inside. The slices and maps within
// their elements are shared, and must not be changed.
func (r *Recorder) Run() Run {
	r.mu.Lock()
	defer r.mu.Unlock()
	run := Run{Nodes: r.cluster.Nodes(), Ops: make([]Op, len(r.ops)), Messages: r.messages(), States: append([]State{}, r.states...)}
	for i, op := range r.ops {
		run.Ops[i] = op.Op
		run.Ops[i].Seen = r.seenBy(op)
	}
	run.Inside, run.Now = slices.Clone(r.insides), r.now()
	return run
}

// messages returns the messages of all operations and elections, by Sent. The caller holds r.mu.
func (r *Recorder) messages() []Message {
	list := []Message{}
	if r.local == nil {
		return list
	}
	_, latency := r.local.Links()
	for _, op := range slices.Concat(r.ops, r.elections) {
		list = append(list, network{r.began, milliseconds(latency), r.states}.messagesOf(op)...)
	}
	for i, m := range list {
		if m.Unawaited && m.Value != "" && !m.Reply {
			list[i].Unawaited = !slices.ContainsFunc(r.ops, func(op *operation) bool { return op.waitedFor(m) })
		}
	}
	slices.SortStableFunc(list, func(a, b Message) int { return cmp.Compare(a.Sent, b.Sent) })
	return list
}

// Close ends the recording. Run still returns it.
func (r *Recorder) Close() {
	r.stop()
	<-r.stopped
}
