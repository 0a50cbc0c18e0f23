package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// row is one comparison: the medians of all rounds.
type row struct {
	Op      string  `json:"op"`
	Clients int     `json:"clients"`
	Value   int     `json:"value_bytes"`
	Keys    int     `json:"keys"`
	Phase   string  `json:"phase,omitempty"` // what happens to the cluster, in the rows of growth.go
	Against string  `json:"against"`         // "" if there is no peer
	Ours    figures `json:"dialkv"`
	Peer    figures `json:"peer"`
	ratios
	// Failures are attempts that failed and were repeated, such as those that an overloaded
	// server refused. A request's time includes them.
	Failures        int            `json:"dialkv_failures"`
	PeerFailures    int            `json:"peer_failures"`
	Crash           *crash         `json:"crash,omitempty"`
	Memory          *importMemory  `json:"import_memory,omitempty"`
	Migration       *migrationCost `json:"migration,omitempty"`
	WatchErrors     watchErrors    `json:"dialkv_watch_errors,omitzero"`
	PeerWatchErrors watchErrors    `json:"peer_watch_errors,omitzero"`
	Idle            *idleCost      `json:"idle,omitempty"`
	Counts          *counts        `json:"dialkv_counts,omitempty"` // for each request of all rounds
	PeerCounts      *counts        `json:"peer_counts,omitempty"`
}

// figures are the results of one run. A request's CPU time is that of all server
// processes, or that of this process, divided by the number of requests.
type figures struct {
	Ops       float64 `json:"ops_per_s"`
	P50       float64 `json:"p50_ms"`
	P99       float64 `json:"p99_ms"`
	CPU       float64 `json:"server_cpu_us_per_op"`
	ClientCPU float64 `json:"client_cpu_us_per_op"`
	// Written is the most that one server wrote to disk, divided by the bytes of all values that
	// were put. Kept is the size of the largest data directory, divided by the bytes of the
	// current values. Both are 0 for reads.
	Written float64 `json:"written_per_byte"`
	Kept    float64 `json:"kept_per_byte"`
}

// ratios are dialkv's figures divided by the peer's.
type ratios struct {
	Ops       float64 `json:"throughput_ratio"`
	P50       float64 `json:"p50_ratio"`
	P99       float64 `json:"p99_ratio"`
	CPU       float64 `json:"cpu_ratio"`
	ClientCPU float64 `json:"client_cpu_ratio"`
	Written   float64 `json:"written_ratio"`
	Kept      float64 `json:"kept_ratio"`
}

// contender is one of the systems of a row.
type contender struct {
	system
	name     string
	row      row    // the load, without results
	profile  string // directory for CPU profiles, or ""
	busiest  bool   // the servers' CPU time is that of the busiest one, and not the sum
	ballast  int    // bytes of values that the load does not use
	runs     []figures
	length   time.Duration // of the last run
	failures int
	counted  counts // by the servers, in all recorded runs
	requests int64  // of these runs

	watched     []string // the prefixes of the watches that are open during a run
	watchErrors watchErrors
}

// compare measures dialkv and the peer, which is nil if the row has none.
func compare(ctx context.Context, o options, r row, ours, peer system) (row, error) {
	op := operations[r.Op]
	all := []*contender{{system: ours, name: "dialkv", row: r, profile: o.profile, watched: watchedPrefixes(r)}}
	if peer != nil {
		all = append(all, &contender{system: peer, name: op.peer.name, row: r})
	}
	var err error
	switch op.kind {
	case timed, ranging:
		err = alternate(ctx, o, all)
	case watchingAll, watchingEach:
		all[1].watched = all[0].watched
		err = alternate(ctx, o, all)
	case watchingNone:
		if err = alternate(ctx, o, all); err == nil {
			r.Idle, err = all[0].measureIdle(ctx)
		}
	case sustained, scaled:
		if op.kind == scaled {
			all[1].row.Keys = max(1, r.Keys/100)
		}
		err = sustain(ctx, all, max(1, r.Keys/2))
	case warmed:
		err = alternateAfter(ctx, o, all, func(c *contender) error { return c.warm(ctx, o.wait) })
	case queued:
		err = alternateAfter(ctx, o, all, func(c *contender) error { return c.drainQueue(ctx, c == all[0]) })
	case space:
		err = overwrite(ctx, o, all)
	case large:
		all[1].row.Keys = max(1, r.Keys/10)
		if err = alternate(ctx, o, all); err == nil {
			r.Crash, err = crashAfterLoad(ctx, o, all[0])
		}
	}
	if err != nil {
		return r, err
	}
	r.Ours, r.Failures, r.WatchErrors = medians(all[0].runs), all[0].failures, all[0].watchErrors
	if r.Counts = all[0].countsPerRequest(); peer == nil {
		return r, nil
	}
	r.PeerCounts = all[1].countsPerRequest()
	r.PeerWatchErrors = all[1].watchErrors
	r.Against, r.Peer, r.PeerFailures = op.peer.name, medians(all[1].runs), all[1].failures
	r.ratios = ratios(r.Ours.over(r.Peer))
	return r, nil
}

// alternate writes the keys, and then runs the systems in turn.
func alternate(ctx context.Context, o options, all []*contender) error {
	return alternateAfter(ctx, o, all, func(c *contender) error { return c.fill(ctx) })
}

// alternateAfter prepares the systems, and then runs them in turn. Each begins every other round. A
// system finishes its background work before the other one runs, and is charged for it.
func alternateAfter(ctx context.Context, o options, all []*contender, prepare func(*contender) error) error {
	for _, c := range all {
		if err := prepare(c); err != nil {
			return err
		}
	}
	for round := range o.rounds {
		for i := range all {
			c := all[(i+round)%len(all)]
			res, err := c.run(ctx, forTime(o.time))
			if err != nil {
				return err
			}
			c.awaitIdle(ctx)
			c.record(res)
		}
	}
	return ctx.Err()
}

// fill writes the keys, and waits for the background work that this causes.
func (c *contender) fill(ctx context.Context) error {
	if err := c.prepare(ctx); err != nil {
		return fmt.Errorf("%s, writing the keys: %w", c.name, err)
	}
	c.awaitIdle(ctx)
	return nil
}

// overwrite puts each key twice in each system, and measures the systems after o.wait. The peer
// goes first, so that the work with which dialkv frees space does not slow the peer down.
func overwrite(ctx context.Context, o options, all []*contender) error {
	results := make([]result, len(all))
	for i, c := range slices.Backward(all) {
		var err error
		if results[i], err = c.run(ctx, eachKeyTwice(c.row.Keys)); err != nil {
			return err
		}
		if i > 0 {
			c.awaitIdle(ctx)
		}
	}
	if err := sleep.For(ctx, o.wait); err != nil {
		return err
	}
	for i, c := range all {
		c.record(results[i])
	}
	return nil
}

// record adds the figures of a run. They include all that the servers have used since it began.
func (c *contender) record(res result) {
	used := c.usage().since(res.before)
	c.counted, c.requests = c.counted.plus(c.counts(), res.counted), c.requests+res.requests
	if c.busiest {
		used.cpu = slices.Max(used.cpus)
	}
	slices.Sort(res.took)
	n := len(res.took)
	ms := func(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
	each := func(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) / float64(res.requests) }
	f := figures{
		Ops: float64(n) / res.length.Seconds(),
		P50: ms(res.took[n/2]), P99: ms(res.took[n*99/100]),
		CPU: each(used.cpu), ClientCPU: each(res.ownCPU),
	}
	if op := operations[c.row.Op]; op.request == put && !op.kind.measuresEvents() {
		size := float64(c.row.Value)
		f.Written = float64(used.mostWritten()) / (size * float64(res.requests))
		f.Kept = float64(c.kept()) / (size*float64(c.row.Keys) + float64(c.ballast))
	}
	c.runs, c.length = append(c.runs, f), res.length
}

func (f figures) over(g figures) figures {
	divide := func(a, b float64) float64 {
		if b == 0 {
			return 0 // the figure was not measured, or the run was too short for it
		}
		return a / b
	}
	return figures{
		divide(f.Ops, g.Ops), divide(f.P50, g.P50), divide(f.P99, g.P99), divide(f.CPU, g.CPU),
		divide(f.ClientCPU, g.ClientCPU), divide(f.Written, g.Written), divide(f.Kept, g.Kept),
	}
}

// medians returns the median of each figure by itself.
func medians(runs []figures) figures {
	of := func(figure func(figures) float64) float64 {
		all := make([]float64, len(runs))
		for i, r := range runs {
			all[i] = figure(r)
		}
		slices.Sort(all)
		return all[len(all)/2]
	}
	return figures{
		Ops:       of(func(f figures) float64 { return f.Ops }),
		P50:       of(func(f figures) float64 { return f.P50 }),
		P99:       of(func(f figures) float64 { return f.P99 }),
		CPU:       of(func(f figures) float64 { return f.CPU }),
		ClientCPU: of(func(f figures) float64 { return f.ClientCPU }),
		Written:   of(func(f figures) float64 { return f.Written }),
		Kept:      of(func(f figures) float64 { return f.Kept }),
	}
}

// crash is the result of killing a node.
type crash struct {
	// PeakMemory is the largest resident size that a node had, before the crash or after it.
	PeakMemory int64 `json:"peak_memory_bytes"`
	// Restart is the time from kill -9 until the node is ready and has answered a strong get.
	Restart float64 `json:"restart_s"`
}

// restarter is a system whose nodes can be killed.
type restarter interface {
	// restart kills a node and starts it again. It returns when the node has answered the read.
	restart(ctx context.Context, read request) error
	peakMemory() int64
}

// crashAfterLoad kills a node at the end of another run, so that it has a log to replay.
func crashAfterLoad(ctx context.Context, o options, c *contender) (*crash, error) {
	nodes := c.system.(restarter)
	unrecorded := contender{system: c.system, name: c.name, row: c.row}
	if _, err := unrecorded.run(ctx, forTime(o.time)); err != nil {
		return nil, err
	}
	peak, killed := nodes.peakMemory(), time.Now()
	if err := nodes.restart(ctx, request{key: key(c.row.Value, c.row.Keys-1), value: make([]byte, c.row.Value)}); err != nil {
		return nil, fmt.Errorf("restart: %w", err)
	}
	return &crash{Restart: time.Since(killed).Seconds(), PeakMemory: max(peak, nodes.peakMemory())}, nil
}
