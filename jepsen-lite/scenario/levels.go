package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/tradeoff"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

// Levels is a recording of every mode and level under the same network partition.
type Levels struct {
	runs      []*run
	histories []*history.Buffer
	delays    delays
	latency   time.Duration
	distances []link.Rule // delay the links between nodes by latency
}

// RecordLevels runs one load for each mode and level, all at the same time and each on a keyspace of its own. The
// network is healthy for half of the duration, partitioned for two fifths, and then healthy again. Of load, only Rate,
// Duration, Timeout and Seed are used. latency is added one way between nodes, but not between a client and its node.
func RecordLevels(ctx context.Context, cluster Cluster, load workload.Config, latency time.Duration, progress func(string)) (*Levels, error) {
	ctx, cancel := context.WithTimeout(ctx, load.Duration+runLimit)
	defer cancel()
	l := &Levels{latency: latency, distances: delayed(cluster.Nodes(), latency)}
	if err := cluster.SetFaults(ctx, l.distances); err != nil {
		return nil, err
	}
	load.Workload, load.Clients = "register", workload.ClientsPerNode*len(cluster.Nodes())
	for _, s := range slices.Concat(guarantee.Settings(store.CP, tradeoff.Bound), guarantee.Settings(store.AP, tradeoff.Bound)) {
		load.Setting = &s
		o := Options{Load: load}.withDefaults()
		o.Load.Seed += int64(len(l.runs)) // otherwise all loads would call at the same instants, and delay each other
		l.runs = append(l.runs, &run{Options: o, configs: o.loads(), cluster: cluster, keyspaces: o.keyspaces(suffix())})
	}
	progress(fmt.Sprintf("creating %d keyspaces, one for each mode and level", len(l.runs)))
	for _, r := range l.runs {
		if err := r.create(ctx); err != nil {
			return nil, err
		}
	}
	if err := l.each(func(r *run) error { return r.await(ctx, serveLimit, r.serves) }); err != nil {
		return nil, err
	}
	for i, r := range l.runs {
		l.histories = append(l.histories, new(history.Buffer))
		r.rec = history.NewRecorder(l.histories[i])
	}
	if err := l.load(ctx, progress); err != nil {
		return nil, err
	}
	progress("waiting until the replicas are equal")
	return l, l.each(func(r *run) error { return r.dump(ctx, new(findings)) })
}

func delayed(nodes []string, latency time.Duration) (rules []link.Rule) {
	for _, from := range nodes {
		for _, to := range nodes {
			if from != to {
				rules = append(rules, link.Rule{From: from, To: to, Delay: latency})
			}
		}
	}
	return rules
}

// each calls do for all runs at the same time, and returns the first error.
func (l *Levels) each(do func(*run) error) error {
	errs := make([]error, len(l.runs))
	var running sync.WaitGroup
	for i, r := range l.runs {
		running.Go(func() {
			if err := do(r); err != nil {
				errs[i] = fmt.Errorf("%s: %w", r.Load.Setting, err)
			}
		})
	}
	running.Wait()
	return cmp.Or(errs...)
}

// load runs the loads and the partition.
func (l *Levels) load(ctx context.Context, progress func(string)) error {
	measured, partitioned := measureDelays(), make(chan error, 1)
	defer func() { l.delays = measured() }()
	go func() { partitioned <- l.partition(ctx, progress) }()
	err := l.each(func(r *run) error {
		_, err := r.runLoads(ctx, nil)
		return err
	})
	return cmp.Or(<-partitioned, err, ctx.Err())
}

// partition cuts off the largest minority for a part of the load, and records that in all histories.
func (l *Levels) partition(ctx context.Context, progress func(string)) error {
	cluster, duration := l.runs[0].cluster, l.runs[0].Load.Duration
	healthy, partitioned := duration/2, duration*2/5
	nodes := cluster.Nodes()
	minority := (len(nodes) - 1) / 2
	sides := link.FormatPartition(nodes[:minority], nodes[minority:])
	rules, err := link.ParsePartition(sides, nodes)
	if err != nil {
		return err
	}
	progress(fmt.Sprintf("healthy network for %v", healthy))
	if err := sleep.For(ctx, healthy); err != nil {
		return err
	}
	progress(fmt.Sprintf("partition %s for %v", sides, partitioned))
	for _, r := range l.runs {
		r.rec.Fault(nemesis.Partition, history.Begin, sides)
	}
	if err := cluster.SetFaults(ctx, append(rules, l.distances...)); err != nil {
		return err
	}
	since := l.now()
	err = sleep.For(ctx, partitioned)
	until := l.now()
	if err := errors.Join(err, cluster.SetFaults(context.WithoutCancel(ctx), l.distances)); err != nil {
		return err
	}
	for i, r := range l.runs {
		r.rec.HealedAfter(nemesis.Partition, sides, history.Period{Since: since[i], Until: until[i]})
	}
	progress(fmt.Sprintf("healed network for %v", duration-healthy-partitioned))
	return nil
}

// now returns the present moment of each history.
func (l *Levels) now() (moments []history.Moment) {
	for _, r := range l.runs {
		moments = append(moments, r.rec.Now())
	}
	return moments
}

// Judge checks each history against all claims of the table.
func (l *Levels) Judge() (*tradeoff.Table, error) {
	load := l.runs[0].Load
	table := &tradeoff.Table{Seed: load.Seed, Seconds: load.Duration.Seconds(), LatencyMS: format.Milliseconds(l.latency), Warning: l.delays.tooBusy()}
	for i, r := range l.runs {
		h, err := l.histories[i].History()
		if err != nil {
			return nil, err
		}
		s, o, checkers := *r.Load.Setting, r.checkOptions(h), map[guarantee.Claim]string{}
		h.Judgement = &history.Judgement{Claims: o.Claims, Seed: load.Seed}
		for _, c := range tradeoff.Claims {
			if s.Guarantees(c) {
				checkers[c] = checkerOf(s, c)
			} else {
				checkers[c], o.AllReads = string(c), append(o.AllReads, c)
			}
		}
		table.Add(tradeoff.Run{Setting: s, History: h, Report: check.Run(h, o), Checkers: checkers, Stays: workload.Stays, Timeout: load.Timeout})
	}
	return table, nil
}
