package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// roundTrip is the round trip between any two regions, in the rows with equal distances.
const roundTrip = 80 * time.Millisecond

var (
	equalDistances   = roundTrips{roundTrip, roundTrip, roundTrip}
	unequalDistances = roundTrips{20 * time.Millisecond, roundTrip, 150 * time.Millisecond}
)

// regional is a system with a server in each region.
type regional interface {
	leaderRegion(context.Context) (int, error)
	// connectIn returns the connection of one client in a region.
	connectIn(ctx context.Context, region int) (connection, error)
	// signal, respawn and stop are the methods of children.
	signal(region int, s os.Signal) error
	respawn(ctx context.Context, region int) error
	stop() error
}

// regionRow is a row of the table about regions.
type regionRow struct {
	name, title string
	limit       string // as the table shows it
	withEtcd    bool
	distances   roundTrips
	measure     func(*regionRun, context.Context) error
}

// regionRows are measured in this order. Rows with the same distances share a cluster, so the one that adds groups
// is the last on its cluster.
var regionRows = []regionRow{
	{"put", "put in the leader's region", "80", true, equalDistances, (*regionRun).putAtLeader},
	{"strong", "strong get in the leader's region", "80", true, equalDistances, (*regionRun).getAtLeader},
	{"far-strong", "strong get in a follower's region", "160", true, equalDistances, (*regionRun).getAtFollower},
	{"new-client", "first ap get of a new client", "local", false, equalDistances, (*regionRun).firstGet},
	{"idle", "first put after 23 idle seconds", "80", true, equalDistances, (*regionRun).putAfterIdle},
	{"stop", "gap in writes when the leader gets SIGTERM", "200", true, equalDistances, (*regionRun).stopLeader},
	{"groups", "cp put next to ap puts, 16 groups each", "80 or 160", false, equalDistances, (*regionRun).putIntoGroups},
	{"local-put", "w=local put after a cp put, unequal distances", "local", false, unequalDistances, (*regionRun).localPutAfterCP},
	{"election", "gap in writes when the leader hangs, unequal distances", "1 500", false, unequalDistances, (*regionRun).loseLeader},
}

func regionRowNames() (names []string) {
	for _, r := range regionRows {
		names = append(names, r.name)
	}
	return names
}

// selectRegionRows returns the rows with the names.
func selectRegionRows(names []string) ([]regionRow, error) {
	for _, name := range names {
		if !slices.Contains(regionRowNames(), name) {
			return nil, fmt.Errorf("-ops %s: -regions has no such row; see -help", name)
		}
	}
	return slices.DeleteFunc(slices.Clone(regionRows), func(r regionRow) bool { return !slices.Contains(names, r.name) }), nil
}

const regionsLegend = "× is the multiple of the limit. A local call needs no other region, and is shown as a multiple of 80 ms."

// runRegions measures the rows about regions, and prints those that it has finished.
func runRegions(ctx context.Context, o options, p programs, dir string) error {
	results := map[string][][]string{} // lines of the table, by the name of the row
	var err error
	for _, c := range []regionCluster{
		{"dialkv", equalDistances, startRegionalDialkv},
		{"etcd", equalDistances, startRegionalEtcd},
		{"dialkv", unequalDistances, startRegionalDialkv},
	} {
		err = errors.Join(err, c.measure(ctx, o, p, dir, results))
	}
	table := [][]string{{"call", "system", "limit, ms", "samples", "p50, ms", "p90, ms", "p99, ms", "failed calls"}}
	for _, r := range o.regions {
		table = append(table, results[r.name]...)
	}
	return errors.Join(err, o.printTable(table, regionsLegend))
}

// printTable prints a table, its legend and the machine.
func (o options) printTable(table [][]string, legend string) error {
	write := writeColumns
	if o.markdown {
		write = writeMarkdown
	}
	err := write(os.Stdout, table)
	fmt.Printf("\n%s\n%s.\n", legend, measuredOn([]string{new(etcd).version()}))
	return err
}

// regionCluster is a cluster that rows share.
type regionCluster struct {
	name      string
	distances roundTrips
	start     func(context.Context, programs, string) (regional, error)
}

func startRegionalEtcd(ctx context.Context, p programs, dir string) (regional, error) {
	s, err := startEtcd(ctx, p, dir)
	r, _ := s.(regional) // nil after an error
	return r, err
}

// with starts the cluster in dir, calls use, stops the cluster and removes dir.
func (c regionCluster) with(ctx context.Context, p programs, dir string, bandwidth int, use func(regional) error) (err error) {
	p.wan = &wan{roundTrips: c.distances, bandwidth: bandwidth}
	defer p.wan.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := c.start(ctx, p, dir)
	if err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	defer func() { err = errors.Join(err, s.stop(), os.RemoveAll(dir)) }()
	return use(s)
}

// measure adds a line to results for each row of the cluster.
func (c regionCluster) measure(ctx context.Context, o options, p programs, dir string, results map[string][][]string) error {
	rows := slices.DeleteFunc(slices.Clone(o.regions), func(r regionRow) bool {
		return r.distances != c.distances || c.name == etcdCluster.name && !r.withEtcd
	})
	if len(rows) == 0 {
		return nil
	}
	return c.with(ctx, p, dir, 0, func(s regional) error {
		for _, r := range rows {
			run, began := &regionRun{system: s, dir: dir, time: o.time, rounds: o.rounds}, time.Now()
			if err := cmp.Or(r.measure(run, ctx), ctx.Err()); err != nil {
				return fmt.Errorf("%s, %s: %w", c.name, r.title, err)
			}
			line := append([]string{r.title + run.remark, c.name, r.limit}, run.cells()...)
			results[r.name] = append(results[r.name], line)
			fmt.Fprintf(os.Stderr, "%v: %s\n", time.Since(began).Round(time.Second), strings.Join(line, " | "))
			if run.causes != "" {
				fmt.Fprintln(os.Stderr, " ", run.causes)
			}
			if len(run.failures) > 0 {
				fmt.Fprintln(os.Stderr, "  first failure:", run.failures[0])
			}
		}
		return nil
	})
}

// samples are the results of a row for one system. Its methods add and failed are safe for concurrent use.
type samples struct {
	mu        sync.Mutex
	took      []time.Duration
	multiples []float64 // of each sample's own limit
	failures  []error
}

func (s *samples) add(took, limit time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.took, s.multiples = append(s.took, took), append(s.multiples, float64(took)/float64(limit))
}

// failed reports whether err is an error, and records it if so.
func (s *samples) failed(err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.failures = append(s.failures, err)
	}
	return err != nil
}

// cells returns the number of samples, their percentiles, and the number of failures.
func (s *samples) cells() []string {
	slices.Sort(s.took)
	slices.Sort(s.multiples)
	cells := []string{count(int64(len(s.took)))}
	for _, percent := range []int{50, 90, 99} {
		cell := ""
		if i := len(s.took) * percent / 100; i < len(s.took) {
			cell = fmt.Sprintf("%.2f × (%s)", s.multiples[i], number(s.took[i].Seconds()*1000, 0))
		}
		cells = append(cells, cell)
	}
	return append(cells, count(int64(len(s.failures))))
}
