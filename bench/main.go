// Command bench compares dialkv with etcd and with Redis on this machine. All run as
// processes of their own on loopback and sync each write to disk. They get the same load
// in turn, so that whatever else the machine does affects both.
//
//	go run .                      # every operation with 64 clients, about 5 minutes
//	go run . -ops put -clients 1  # one row
//	go run . -full -markdown      # the table of docs/speed.md
//	go run . -ops tls-put,tls-strong,tls-stale  # the cost of TLS and of users
//
// Machines differ and are noisy. The ratios say more than the figures, and so does the
// processor time per operation.
//
// The bench is a module of its own: the servers and clients of others stay out of dialkv's
// dependencies. Redis comes from the system's packages; its rows are left out without it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/dialkv/dialkv/store"
)

type options struct {
	rows     []row // without results
	time     time.Duration
	rounds   int
	json     bool
	markdown bool
	dir      string
	profile  string
}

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
	dir, err := os.MkdirTemp(o.dir, "dialkv-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	s, err := start(ctx, dir, o.rows)
	defer func() { err = errors.Join(err, s.stop()) }()
	if err != nil {
		return err
	}
	o.rows = slices.DeleteFunc(o.rows, func(r row) bool { return s.peers[operations[r.Op].peer] == nil })
	if len(o.rows) == 0 {
		return errors.New("nothing is left to compare with")
	}
	each := time.Duration(2*o.rounds) * (warmUp + o.time)
	fmt.Fprintf(os.Stderr, "rows: %d, of %v each and the time to write the keys\n", len(o.rows), each)
	var done []row
	for i, r := range o.rows {
		if r, err = compare(ctx, o, s, r); err != nil {
			break
		}
		done = append(done, r)
		fmt.Fprintf(os.Stderr, "%d of %d: %s, %d clients: %.2f × the throughput of %s\n",
			i+1, len(o.rows), r.title(), r.Clients, r.ratios.Ops, r.Against)
	}
	if len(done) == 0 {
		return err
	}
	return errors.Join(err, o.print(done, s.versions()))
}

// full are the rows of docs/speed.md. Those that write most come last, because
// the data stays.
func full() []row {
	const few, many = 10_000, 1_000_000
	const small, large = 256, 16 << 10
	return []row{
		{Op: "stale", Clients: 64, Value: small, Keys: few},
		{Op: "strong", Clients: 1, Value: small, Keys: few},
		{Op: "strong", Clients: 64, Value: small, Keys: few},
		{Op: "put", Clients: 1, Value: small, Keys: few},
		{Op: "put", Clients: 64, Value: small, Keys: few},
		{Op: "put", Clients: 256, Value: small, Keys: few},
		{Op: "local-put", Clients: 64, Value: small, Keys: few},
		{Op: "eventual", Clients: 64, Value: small, Keys: few},
		{Op: "stale", Clients: 1000, Value: small, Keys: few},
		{Op: "put", Clients: 1000, Value: small, Keys: few},
		{Op: "strong", Clients: 64, Value: large, Keys: few},
		{Op: "put", Clients: 64, Value: large, Keys: few},
		{Op: "stale", Clients: 64, Value: small, Keys: many},
		{Op: "put", Clients: 64, Value: small, Keys: many},
	}
}

func parse(args []string) (options, error) {
	var o options
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	ops := f.String("ops", "put,strong,stale,local-put,eventual", "`operations`, a row for each:\n"+explain())
	clients := f.String("clients", "64", "`numbers` of clients, a row for each; a client sends one request at a time")
	values := f.String("value", "256", "`sizes` of the values, a row for each, for example 256,16KiB")
	keys := f.Int("keys", 10_000, "how many keys are written before and used by the load")
	all := f.Bool("full", false, "run the rows of docs/speed.md, about 20 minutes, in place of -ops, -clients, -value and -keys")
	f.DurationVar(&o.time, "time", 5*time.Second, "how long each run counts, after a warm-up of "+warmUp.String())
	f.IntVar(&o.rounds, "rounds", 5, "runs of each system and row; the medians are printed")
	f.BoolVar(&o.json, "json", false, "print JSON, and the table on stderr")
	f.BoolVar(&o.markdown, "markdown", false, "print the table as Markdown")
	f.StringVar(&o.dir, "dir", "", "`directory` where the servers keep their data, about 15 GB with -full (default: the system's temporary directory)")
	f.StringVar(&o.profile, "profile", "", "`directory` for CPU profiles of this process, a file for each run of dialkv")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("%q is not a flag; see -help", f.Arg(0))
	}
	if o.rounds < 1 || o.time <= 0 {
		return o, errors.New("-rounds and -time must be above 0")
	}
	if *all {
		var other error
		f.Visit(func(f *flag.Flag) {
			if slices.Contains([]string{"ops", "clients", "value", "keys"}, f.Name) {
				other = fmt.Errorf("-full has rows of its own: leave out -%s", f.Name)
			}
		})
		o.rows = full()
		return o, other
	}
	if *keys < 1 || *keys > 100_000_000 {
		return o, fmt.Errorf("-keys %d: a number between 1 and 100000000", *keys)
	}
	var err error
	o.rows, err = rows(*ops, *values, *clients, *keys)
	return o, err
}

// rows combines each operation with each size and each number of clients.
func rows(ops, values, clients string, keys int) ([]row, error) {
	var all []row
	for op := range strings.SplitSeq(ops, ",") {
		if _, ok := operations[op]; !ok {
			return nil, fmt.Errorf("-ops %s: one of\n%s", op, explain())
		}
		for value := range strings.SplitSeq(values, ",") {
			size, err := humanize.ParseBytes(value)
			if err != nil || size < 1 || size > store.MaxValue {
				return nil, fmt.Errorf("-value %s: a size between 1 and 1MiB", value)
			}
			for number := range strings.SplitSeq(clients, ",") {
				n, err := strconv.Atoi(number)
				if err != nil || n < 1 || n > 4096 {
					return nil, fmt.Errorf("-clients %s: a number between 1 and 4096", number)
				}
				all = append(all, row{Op: op, Clients: n, Value: int(size), Keys: keys})
			}
		}
	}
	return all, nil
}
