package kvbench

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// Run is the result of one level. Latencies of an open loop are counted from when
// the operation was due.
type Run struct {
	Level   string  `json:"level"`
	Mix     string  `json:"mix"`
	Clients int     `json:"clients"`
	Ops     float64 `json:"ops_per_s"`
	P50     float64 `json:"p50_ms"`
	P99     float64 `json:"p99_ms"`
	P999    float64 `json:"p999_ms"`
	Max     float64 `json:"max_ms"`
	Errors  int     `json:"errors"`

	Rate   float64            `json:"rate_per_s,omitempty"` // that was due; 0: a closed loop
	Behind int                `json:"behind"`               // operations that were due and never begun; they count in the latencies
	Codes  map[store.Code]int `json:"errors_by_code,omitempty"`

	Reads  *Latencies `json:"reads,omitempty"` // where a run has both
	Writes *Latencies `json:"writes,omitempty"`

	Staleness *Staleness `json:"staleness,omitempty"` // nil if no read was sampled

	Curve   []Quantile `json:"percentiles"`
	Seconds []Second   `json:"seconds"`
}

// Timed reports whether the run has latencies. Operations that failed have none.
func (r Run) Timed() bool { return r.Ops > 0 || r.Max > 0 }

// Latencies are the latencies of one kind of operation.
type Latencies struct {
	Ops  int     `json:"ops"`
	P50  float64 `json:"p50_ms"`
	P99  float64 `json:"p99_ms"`
	P999 float64 `json:"p999_ms"`
	Max  float64 `json:"max_ms"`
}

// paced returns the rate of an open loop in words, or "" for a closed loop.
func (c Config) paced() string {
	if c.Rate == 0 {
		return ""
	}
	return fmt.Sprintf(", %s operations a second due", strconv.FormatFloat(c.Rate, 'f', -1, 64))
}

// run runs the load once: first for warmUp, which is not counted, then for b.Time.
func (b *bench) run(ctx context.Context) (Run, error) {
	start := time.Now()
	t := newTally(start.Add(warmUp), start.Add(warmUp+b.Time))
	b.samples.reset(t.from)
	over := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() { t.watch(over, b.Second) })
	err := b.each(func(i int, k *client.Keyspace, s *client.Session) error {
		w := &worker{load: b.load, k: k, session: s, own: b.load.key(i)}
		if err := w.begin(ctx); err != nil {
			return err
		}
		defer w.end()
		if b.Rate > 0 {
			b.openLoop(ctx, i, start, w.operate, t)
		} else {
			b.closedLoop(ctx, i, w.operate, t)
		}
		return context.Cause(ctx)
	})
	took := time.Since(t.from)
	close(over)
	watching.Wait()
	return b.result(t, took), err
}

// closedLoop runs one client that sends each operation when it has the answer to the last. It
// counts at least one operation, however long that takes.
func (b *bench) closedLoop(ctx context.Context, client int, operate func(context.Context) (opKind, error), t *tally) {
	for counted := 0; ctx.Err() == nil; {
		began := time.Now()
		if began.After(t.until) && counted > 0 {
			return
		}
		kind, err := operate(ctx)
		if ctx.Err() == nil && t.count(client, began, kind, err) {
			counted++
		}
	}
}

// openLoop runs one client that sends every b.Clients-th of the operations that are due. A late
// operation begins at once, and its latency counts from when it was due.
func (b *bench) openLoop(ctx context.Context, client int, start time.Time, operate func(context.Context) (opKind, error), t *tally) {
	for n := client; ctx.Err() == nil; n += b.Clients {
		due := start.Add(time.Duration(float64(n) / b.Rate * float64(time.Second)))
		if !due.Before(t.until) {
			return
		}
		if late := time.Now(); due.Before(t.from) && late.After(t.from) || late.After(t.until) {
			t.missed(client, due) // operations that were due in the warm-up are dropped
			continue
		}
		if wait := time.Until(due); wait > 0 && sleep.For(ctx, wait) != nil {
			return
		}
		kind, err := operate(ctx)
		if ctx.Err() == nil {
			t.count(client, due, kind, err)
		}
	}
}

func (b *bench) result(t *tally, took time.Duration) Run {
	all, kinds := t.sum()
	of := all.latencies()
	run := Run{
		Level: b.level, Mix: b.load.String(), Clients: b.Clients, Rate: b.Rate,
		Ops: math.Round(float64(of.Ops)/took.Seconds()*10) / 10,
		P50: of.P50, P99: of.P99, P999: of.P999, Max: of.Max, Staleness: b.samples.result(),
		Errors: all.failed(), Codes: all.codes, Behind: all.behind, Curve: all.curve(), Seconds: t.seconds,
	}
	if kinds[aRead].ops() > 0 && kinds[aWrite].ops() > 0 {
		run.Reads, run.Writes = new(kinds[aRead].latencies()), new(kinds[aWrite].latencies())
	}
	return run
}
