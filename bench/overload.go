package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/dialkv/dialkv/internal/axis"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// overloadBandwidth, in bytes per second, makes the links between the servers the bottleneck. If the CPU were the
// bottleneck, ten times the capacity would mostly measure the load generator, which shares it.
const overloadBandwidth = 2_000_000

// offeredLoads are multiples of the capacity.
var offeredLoads = []float64{0.9, 2, 5, 10}

// curve has the successful puts of one system and value size for each of offeredLoads, in percent of the capacity.
type curve struct {
	name       string
	successful []float64
}

// runOverload prints the table about overload, and writes its plot.
func runOverload(ctx context.Context, o options, p programs, dir string) error {
	table := [][]string{{"puts", "capacity, puts/s", "at 0.9 ×", "at 2 ×", "at 5 ×", "at 10 ×"}}
	var curves []curve
	near := roundTrips{time.Millisecond, time.Millisecond, time.Millisecond}
	for _, size := range []int{4 << 10, 128 << 10} {
		for _, c := range []regionCluster{{"dialkv", near, startRegionalDialkv}, {"etcd", near, startRegionalEtcd}} {
			line, capacity := curve{name: fmt.Sprintf("%s, %d KiB", c.name, size>>10)}, 0.0
			var cells []string
			for _, load := range offeredLoads { // each has new servers, because a backlog can last for minutes
				err := c.withPuts(ctx, p, dir, size, func(put func() error) {
					if capacity == 0 {
						capacity = measureCapacity(ctx, o.time, overloadBandwidth/2/size, put)
					}
					ok, rejected, failed := offer(ctx, o.time, load*capacity, put)
					line.successful = append(line.successful, 100*ok/capacity)
					cells = append(cells, fmt.Sprintf("%s : %s : %s", number(ok, 0), number(rejected, 0), number(failed, 0)))
					fmt.Fprintf(os.Stderr, "%s, %v × %.1f/s: %.1f/s succeed; %.1f %% of the calls and %.1f %% of the failures are rejections\n",
						line.name, load, capacity, ok, 100*rejected/(load*capacity), 100*rejected/cmp.Or(rejected+failed, 1))
				})
				if err != nil {
					return fmt.Errorf("%s: %w", line.name, err)
				}
			}
			curves, table = append(curves, line), append(table, append([]string{line.name, number(capacity, 0)}, cells...))
		}
	}
	err := o.printTable(table, "Each cell has the puts per second that succeed : are rejected as overload : fail otherwise.")
	return errors.Join(err, os.WriteFile(o.overload, plotOverload(curves), 0o644))
}

// withPuts starts the cluster with narrow links, and gives use the put of one client next to the leader.
func (c regionCluster) withPuts(ctx context.Context, p programs, dir string, size int, use func(put func() error)) error {
	return c.with(ctx, p, dir, overloadBandwidth, func(s regional) error {
		return (&regionRun{system: s}).withClient(ctx, 0, func(conn connection, _ int) error {
			value := make([]byte, size)
			_, _ = newRandom().Read(value)
			use(func() error {
				ctx, cancel := context.WithTimeout(ctx, regionTimeout)
				defer cancel()
				return conn.put(ctx, request{key: key(size, rand.IntN(usualKeys)), value: value})
			})
			return ctx.Err()
		})
	})
}

// measureCapacity returns the successful calls per second of callers that send back to back, and at least 1.
func measureCapacity(ctx context.Context, d time.Duration, callers int, call func() error) float64 {
	var ok atomic.Int64
	var running sync.WaitGroup
	began := time.Now()
	for range callers {
		running.Go(func() {
			for time.Since(began) < d && ctx.Err() == nil {
				if call() == nil {
					ok.Add(1)
				}
			}
		})
	}
	running.Wait()
	return max(1, float64(ok.Load())/time.Since(began).Seconds())
}

// offer starts calls at a rate, and returns their outcomes per second. It counts the calls that return within d,
// after a warm-up in which queues fill and the first calls time out.
func offer(ctx context.Context, d time.Duration, rate float64, call func() error) (ok, rejected, failed float64) {
	var mu sync.Mutex
	counts := time.Now().Add(regionTimeout + warmUp)
	stop := startOpenLoop(ctx, rate, func() error {
		err := call()
		mu.Lock()
		defer mu.Unlock()
		switch since := time.Since(counts); {
		case since < 0 || since >= d:
		case err == nil:
			ok++
		case errors.Is(err, store.Overloaded) || errors.Is(err, rpctypes.ErrTooManyRequests):
			rejected++
		default:
			failed++
		}
		return err
	})
	_ = sleep.For(ctx, time.Until(counts)+d) // the caller checks ctx
	stop()
	return ok / d.Seconds(), rejected / d.Seconds(), failed / d.Seconds()
}

// plotOverload returns an SVG image. The curves alternate between the two systems.
func plotOverload(curves []curve) []byte {
	x, y := axis.Scale{To: 10, Low: 56, High: 540}, axis.Scale{To: 125, Low: 240, High: 34}
	svg := []byte(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 290" width="720" height="290" font-family="sans-serif" font-size="13">
<rect width="720" height="290" fill="#fff"/><text x="12" y="20">Successful puts, as a share of the capacity</text>
<text x="298" y="282" text-anchor="middle">Offered load, as a multiple of the capacity</text>`)
	for _, v := range offeredLoads {
		svg = fmt.Appendf(svg, `<text x="%.0f" y="260" text-anchor="middle">%v ×</text>`+"\n", x.At(v), v)
	}
	for _, v := range y.Ticks(7) {
		svg = fmt.Appendf(svg, `<path d="M56 %.0fH540" stroke="#d1d9e0"/><text x="50" y="%.0[1]f" dy="4" text-anchor="end">%v %%</text>`+"\n", y.At(v), v)
	}
	for i, c := range curves {
		svg = fmt.Appendf(svg, `<text x="600" y="%d" dy="4">%s</text><path d="M560 %[1]dh32M`, 75+24*i, c.name)
		for j, v := range c.successful {
			svg = fmt.Appendf(svg, " %.0f,%.0f", x.At(offeredLoads[j]), y.At(v))
		}
		svg = fmt.Appendf(svg, `" fill="none" stroke="%s" stroke-width="%d" stroke-dasharray="6 %d"/>`+"\n", []string{"#0b57d0", "#b3261e"}[i%2], 2+i/2, i/2*5)
	}
	return append(svg, "</svg>\n"...)
}
