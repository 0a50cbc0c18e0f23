// Command bench compares dialkv with etcd, with Redis and with its last release on this machine.
// All run as processes of their own on loopback and sync each write to disk. They get the same
// load in turn, so that whatever else the machine does affects both. Each row has new servers,
// whose data is removed when the row is done.
//
//	go run .                      # five operations with 64 clients, about 6 minutes
//	go run . -ops put -clients 1  # one row
//	go run . -full -markdown      # the first table of docs/speed.md
//	go run . -regions -markdown   # three regions, 80 ms apart, about 8 minutes
//	go run . -long-link           # ap replication against bare TCP, about 3 minutes
//	go run . -overload plot.svg   # up to ten times the capacity, about 5 minutes
//	go run . -storage -markdown   # large values, the last release, and bytes on disk
//	go run . -scale -markdown     # a million keys, many groups and queues
//	go run . -growth -markdown    # new nodes, backups and imports
//	go run . -calls -markdown     # watches, locks, scans and other calls, about 8 minutes
//	go run . -calls -ops scan     # one of these rows
//	go run . -ops reshard         # puts while a million keys move from 1 group to 8
//	go run . -ops large           # 10 million keys: puts, memory, and a restart
//	go run . -ops tls-put,tls-strong,tls-stale  # the cost of TLS and of users
//	go run . -ops groups-put,groups-ap-put,groups-strong  # the cost of many groups
//	go run . -ops mode-put,redis-get  # ap beside cp, and Redis pipelines beside the Go client
//
// Machines differ and are noisy. The ratios say more than the figures, and so does the
// processor time per operation.
//
// The bench is a module of its own: the servers and clients of others stay out of dialkv's
// dependencies. Redis comes from the system's packages; its rows are left out without it.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "etcd" {
		exit(serveEtcd(os.Args[2:]))
	}
	// A closed terminal or pipe must not end the process before it has stopped the servers.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	signal.Ignore(syscall.SIGPIPE)
	defer stop()
	o, err := parse(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		exit(nil)
	}
	if err == nil {
		err = run(ctx, o)
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	exit(err)
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func run(ctx context.Context, o options) (err error) {
	if dir := os.Getenv(inNamespace); dir != "" && o.longLink {
		return runLongLink(ctx, o, dir)
	}
	o.rows = withoutMissingPeers(o.rows)
	if len(o.rows)+len(o.regions) == 0 && o.overload == "" && !o.longLink {
		return errors.New("nothing is left to compare with")
	}
	dir, err := os.MkdirTemp(o.dir, "dialkv-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	// go build creates the directory of the profiles. perf report needs the programs later.
	p, err := build(ctx, cmp.Or(o.profile, dir), slices.ContainsFunc(o.rows, against(release)))
	if err != nil {
		return err
	}
	if o.longLink {
		return runIsolated(ctx, filepath.Dir(p.current))
	}
	if o.overload != "" {
		return runOverload(ctx, o, p, filepath.Join(dir, "overload"))
	}
	if o.regions != nil {
		return runRegions(ctx, o, p, filepath.Join(dir, "regions"))
	}
	var done []row
	versions := map[string]bool{}
	for i, r := range o.rows {
		began := time.Now()
		var measured []row
		if measured, err = runRow(ctx, o, p, filepath.Join(dir, "row"), r, versions); err != nil {
			err = fmt.Errorf("%s, %d clients: %w", r.title(), r.Clients, err)
			break
		}
		done = append(done, measured...)
		for _, line := range cells(measured)[1:] {
			fmt.Fprintf(os.Stderr, "%d of %d, %v: %s\n", i+1, len(o.rows), time.Since(began).Round(time.Second), strings.Join(line, " | "))
		}
	}
	if len(done) == 0 {
		return err
	}
	return errors.Join(err, o.print(done, slices.Sorted(maps.Keys(versions))))
}

func against(peer string) func(row) bool {
	return func(r row) bool { return operations[r.Op].peer.name == peer }
}

// withoutMissingPeers removes the rows against Redis if it is not installed.
func withoutMissingPeers(rows []row) []row {
	needsRedis := against(redisAlone.name)
	if _, err := exec.LookPath("redis-server"); err == nil || !slices.ContainsFunc(rows, needsRedis) {
		return rows
	}
	fmt.Fprintln(os.Stderr, installRedis)
	return slices.DeleteFunc(rows, needsRedis)
}

// runRow starts the systems of a row in dir, compares them, stops them and removes dir. It returns the row with
// its results, or two rows for a cluster that grows. It adds the peer's version to versions.
func runRow(ctx context.Context, o options, p programs, dir string, r row, versions map[string]bool) (_ []row, err error) {
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	op := operations[r.Op]
	ours, err := op.dialkv.start(ctx, p, filepath.Join(dir, "dialkv"))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, ours.stop()) }()
	switch op.kind {
	case growing:
		return addNodes(ctx, o, r, ours.(*dialkv))
	case saving:
		return saveBackups(ctx, o, r, ours.(*dialkv))
	case resharding:
		return reshard(ctx, r, ours.(*dialkv))
	case importing:
		return importRows(ctx, o, r, ours.(*dialkv))
	}
	var peer system
	if op.peer.start != nil {
		if peer, err = op.peer.start(ctx, p, filepath.Join(dir, "peer")); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, peer.stop()) }()
		if v := peer.version(); v != "" {
			versions[v] = true
		}
	}
	r, err = compare(ctx, o, r, ours, peer)
	return []row{r}, err
}
