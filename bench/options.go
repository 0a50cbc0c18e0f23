package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/dialkv/dialkv/store"
)

type options struct {
	rows     []row       // without results
	regions  []regionRow // in place of rows
	overload string      // the file of the plot about overload, in place of rows
	longLink bool        // in place of rows
	time     time.Duration
	rounds   int
	wait     time.Duration
	json     bool
	markdown bool
	dir      string
	profile  string
}

// full returns the rows of the first table of docs/speed.md.
func full() []row {
	const few = usualKeys
	const small, big = 256, 16 << 10
	return []row{
		{Op: "stale", Clients: 64, Value: small, Keys: few},
		{Op: "strong", Clients: 1, Value: small, Keys: few},
		{Op: "strong", Clients: 64, Value: small, Keys: few},
		{Op: "put", Clients: 1, Value: small, Keys: few},
		{Op: "put", Clients: 64, Value: small, Keys: few},
		{Op: "put", Clients: 1000, Value: small, Keys: few},
		{Op: "put", Clients: 64, Value: big, Keys: few},
		{Op: "local-put", Clients: 64, Value: small, Keys: few},
		{Op: "eventual", Clients: 64, Value: small, Keys: few},
	}
}

// scale returns the rows about many keys, many groups and queues.
func scale() []row {
	const few, many, size = usualKeys, 1_000_000, 256
	return []row{
		{Op: "many-put", Clients: 64, Value: size, Keys: many},
		{Op: "long-put", Clients: 64, Value: size, Keys: many},
		{Op: "stale", Clients: 64, Value: size, Keys: many},
		{Op: "warm-stale", Clients: 64, Value: size, Keys: many},
		{Op: "queue", Clients: 16, Value: size, Keys: queued.defaultKeys(size)},
		{Op: "ap-queue", Clients: 16, Value: size, Keys: queued.defaultKeys(size)},
		{Op: "groups-put", Clients: 64, Value: size, Keys: few},
		{Op: "groups-put", Clients: 1000, Value: size, Keys: few},
		{Op: "groups-strong", Clients: 64, Value: size, Keys: few},
		{Op: "put", Clients: 1, Value: size, Keys: few},
		{Op: "count", Clients: 1, Value: size, Keys: ranging.defaultKeys(size)},
	}
}

// storage returns the rows that show the cost of storing values. keys is as for rows.
func storage(keys int) ([]row, error) {
	var all []row
	for _, part := range []struct{ ops, values string }{
		{"put", "4KiB,16KiB,256KiB"},
		{"release-put,release-stale,release-eventual", ""},
		{"release-strong", "256,16KiB"},
		{"replicated-put,space,ap-space", ""},
	} {
		more, err := rows(part.ops, part.values, "64", keys)
		if err != nil {
			return nil, err
		}
		all = append(all, more...)
	}
	return all, nil
}

// calls returns the rows about watches, locks, scans and other calls, or those with one of the operations in only.
// keys is as for rows.
func calls(only []string, keys int) ([]row, error) {
	var all []row
	for _, part := range []struct{ ops, clients string }{
		{"watch,ap-watch", "4"},
		{"watch-each,ap-watch-each,watch-idle,ap-watch-idle", "64"},
		{"lock", "1,64"},
		{"lock-shared,scan,ap-scan", "16"},
		{"scan-all,ap-scan-all,ap-count", "1"},
		{"update", "16"},
		{"txn,keep-alive,ttl-put", "64"},
	} {
		more, err := rows(part.ops, "", part.clients, keys)
		if err != nil {
			return nil, err
		}
		all = append(all, more...)
	}
	for _, name := range only {
		if !slices.ContainsFunc(all, func(r row) bool { return r.Op == name }) {
			return nil, fmt.Errorf("-ops %s: -calls has no such row; see -help", name)
		}
	}
	return slices.DeleteFunc(all, func(r row) bool { return only != nil && !slices.Contains(only, r.Op) }), nil
}

// growth are the operations of the table about growing a cluster, backing it up and importing data.
const growth = "groups-ap-put,grow,ap-grow,backup,ap-backup,import,ap-import"

func parse(args []string) (o options, err error) {
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	ops := f.String("ops", "put,strong,stale,local-put,eventual", "`operations`, a row for each:\n"+explain())
	clients := f.String("clients", "64", "`numbers` of clients, a row for each; a client sends one request at a time")
	values := f.String("value", "", "`sizes` of the values, a row for each, for example 256,16KiB (default: 256; 4KiB for space and ap-space)")
	keys := f.Int("keys", 0, "how many keys the load uses (default: 10000, or as many as make 250 MiB; 125000 for space and ap-space; 10000000 for large; 200000 for backup; 1000000 for import, reshard, many-put, long-put and warm-stale; 20000 for queue; 100000 for scan-all and count; 5000 for watch-each)")
	fullTable := f.Bool("full", false, "run the first table of docs/speed.md, in place of -ops, -clients, -value and -keys")
	storageTable := f.Bool("storage", false, "run the rows about storage, about 15 minutes, in place of -ops, -clients and -value; the defaults are then -rounds 3 -time 3s")
	growthTable := f.Bool("growth", false, "run the rows about new nodes, backups and imports, about 12 minutes, in place of -ops, -clients and -value; the defaults are then -rounds 3 -time 3s -wait 20s")
	callsTable := f.Bool("calls", false, "run the rows about watches, locks, scans and other calls, about 8 minutes, in place of -clients and -value; -ops selects among them; the defaults are then -rounds 3 -time 1.5s")
	scaleTable := f.Bool("scale", false, "run the rows about a million keys, many groups and queues, about 25 minutes, in place of -ops, -clients, -value and -keys; the defaults are then -rounds 3 -time 3s")
	regionsTable := f.Bool("regions", false, "run the rows about three regions, about 8 minutes; -ops selects among "+strings.Join(regionRowNames(), ",")+"; put takes 3000 samples; a round is one stop and seven elections; the defaults are then -rounds 3 -time 8s")
	f.StringVar(&o.overload, "overload", "", "offer dialkv and etcd up to ten times their capacity, about 5 minutes, and write the plot to this SVG `file`")
	f.BoolVar(&o.longLink, "long-link", false, "compare ap replication with bare TCP at a round trip of "+longRoundTrip.String()+", about 3 minutes; it needs ip, user namespaces and /dev/net/tun")
	f.DurationVar(&o.time, "time", 5*time.Second, "how long each run counts, after a warm-up of "+warmUp.String())
	f.IntVar(&o.rounds, "rounds", 5, "runs of each system and row; the medians are printed")
	f.DurationVar(&o.wait, "wait", time.Minute, "how long space and ap-space wait after their single run, before they count the bytes, and grow after balancing; how long warm-stale reads before it counts")
	f.BoolVar(&o.json, "json", false, "print JSON, and the table on stderr")
	f.BoolVar(&o.markdown, "markdown", false, "print the table as Markdown")
	f.StringVar(&o.dir, "dir", "", "`directory` where the servers keep their data, up to about 15 GB (default: the system's temporary directory)")
	f.StringVar(&o.profile, "profile", "", "`directory` for CPU profiles of each run of dialkv: of the clients for go tool pprof, and of the servers for perf report")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	given := map[string]bool{}
	f.Visit(func(f *flag.Flag) { given[f.Name] = true })
	chosen := given["ops"] || given["clients"] || given["value"]
	if *storageTable || *growthTable || *callsTable || *scaleTable {
		o.shorten(given, *growthTable, *callsTable)
	}
	switch {
	case f.NArg() > 0:
		err = fmt.Errorf("%q is not a flag; see -help", f.Arg(0))
	case o.rounds < 1 || o.time <= 0 || o.wait <= 0:
		err = errors.New("-rounds, -time and -wait must be above 0")
	case given["keys"] && (*keys < 1 || *keys > 100_000_000):
		err = fmt.Errorf("-keys %d: a number between 1 and 100000000", *keys)
	case o.overload != "":
		err = allowOnly(given, "overload", "time", "markdown", "dir")
	case o.longLink:
		err = allowOnly(given, "long-link", "rounds", "time", "markdown", "dir")
	case *regionsTable:
		err = cmp.Or(allowOnly(given, "regions", "ops", "rounds", "time", "markdown", "dir"), o.chooseRegions(given, *ops))
	case *fullTable && (chosen || given["keys"] || *storageTable):
		err = errors.New("-full has rows of its own: leave out -ops, -clients, -value, -keys and -storage")
	case *storageTable && chosen:
		err = errors.New("-storage has rows of its own: leave out -ops, -clients and -value")
	case *growthTable && (chosen || *fullTable || *storageTable):
		err = errors.New("-growth has rows of its own: leave out -ops, -clients, -value, -full and -storage")
	case *callsTable && (given["clients"] || given["value"] || *fullTable || *storageTable || *growthTable):
		err = errors.New("-calls has rows of its own: leave out -clients, -value, -full, -storage and -growth")
	case *scaleTable && (chosen || given["keys"] || *fullTable || *storageTable || *growthTable || *callsTable):
		err = errors.New("-scale has rows of its own: leave out -ops, -clients, -value, -keys and the other tables")
	case *scaleTable:
		o.rows = scale()
	case *callsTable && given["ops"]:
		o.rows, err = calls(strings.Split(*ops, ","), *keys)
	case *callsTable:
		o.rows, err = calls(nil, *keys)
	case *fullTable:
		o.rows = full()
	case *storageTable:
		o.rows, err = storage(*keys)
	case *growthTable:
		o.rows, err = rows(growth, "", "64", *keys)
	default:
		o.rows, err = rows(*ops, *values, *clients, *keys)
	}
	return o, err
}

// allowOnly returns an error if a flag was given that is not among names. The first name selects the table.
func allowOnly(given map[string]bool, names ...string) error {
	for name := range given {
		if !slices.Contains(names, name) {
			return fmt.Errorf("-%s cannot be combined with -%s", names[0], name)
		}
	}
	return nil
}

// chooseRegions sets the rows and the defaults of -regions.
func (o *options) chooseRegions(given map[string]bool, ops string) (err error) {
	if !given["rounds"] {
		o.rounds = 3
	}
	if !given["time"] {
		o.time = 8 * time.Second
	}
	if o.regions = regionRows; given["ops"] {
		o.regions, err = selectRegionRows(strings.Split(ops, ","))
	}
	return err
}

// shorten sets the defaults of a table with many rows, except for the flags that were given.
func (o *options) shorten(given map[string]bool, shortWait, callsTable bool) {
	if !given["rounds"] {
		o.rounds = 3
	}
	if !given["time"] {
		o.time = 3 * time.Second
		if callsTable {
			o.time = 1500 * time.Millisecond
		}
	}
	if !given["wait"] && shortWait {
		o.wait = 20 * time.Second
	}
}

// rows combines each operation with each size and each number of clients. If values is "" or keys
// is 0, each operation has its default.
func rows(ops, values, clients string, keys int) ([]row, error) {
	var all []row
	for name := range strings.SplitSeq(ops, ",") {
		op, ok := operations[name]
		if !ok {
			return nil, fmt.Errorf("-ops %s: one of\n%s", name, explain())
		}
		for value := range strings.SplitSeq(cmp.Or(values, op.kind.defaultValue()), ",") {
			size, err := humanize.ParseBytes(value)
			if err != nil || size < 1 || size > store.MaxValue {
				return nil, fmt.Errorf("-value %s: a size between 1 and 1MiB", value)
			}
			if op.kind.measuresEvents() && size < stampSize {
				return nil, fmt.Errorf("-value %s: %s needs at least %d bytes, for the time of the put", value, name, stampSize)
			}
			for number := range strings.SplitSeq(clients, ",") {
				n, err := strconv.Atoi(number)
				if err != nil || n < 1 || n > 4096 {
					return nil, fmt.Errorf("-clients %s: a number between 1 and 4096", number)
				}
				all = append(all, row{Op: name, Clients: n, Value: int(size), Keys: cmp.Or(keys, op.kind.defaultKeys(int(size)))}.withSmaller()...)
			}
		}
	}
	return all, nil
}
