package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// fake is a system in memory whose requests take a fixed time.
type fake struct {
	takes   time.Duration
	refuses atomic.Int64 // the next so many puts
	sync.Map

	// Each put writes its value twice at once, and once more in the background, which takes so long.
	background time.Duration
	cpu        time.Duration
	written    atomic.Int64
	pending    atomic.Int64 // puts with unfinished background work
	peer       *fake
	overlapped atomic.Bool // a put came while the peer had background work

	puts      atomic.Int64
	restarted bool
}

func (f *fake) connect(context.Context, int) (connection, error) { return f, nil }
func (f *fake) pids() []int                                      { return nil }
func (f *fake) version() string                                  { return "1" }
func (f *fake) stop() error                                      { return nil }
func (f *fake) close()                                           {}

// usage reports two servers, of which the first writes half as much. Their processor time grows
// with each call during background work.
func (f *fake) usage() usage {
	if f.pending.Load() > 0 {
		f.cpu += time.Second
	}
	return usage{cpu: f.cpu, written: []int64{f.written.Load() / 2, f.written.Load()}}
}

// kept counts the current values, and those whose background work is not finished.
func (f *fake) kept() (sum int64) {
	size := int64(0)
	for _, value := range f.Range {
		size = int64(len(value.([]byte)))
		sum += size
	}
	return sum + size*f.pending.Load()
}

func (f *fake) restart(ctx context.Context, r request) error {
	time.Sleep(7 * time.Second)
	f.restarted = true
	return f.get(ctx, r)
}

func (f *fake) peakMemory() int64 {
	if f.restarted {
		return 1 << 20
	}
	return 900 << 20
}

func (f *fake) put(_ context.Context, r request) error {
	time.Sleep(f.takes)
	if f.refuses.Add(-1) >= 0 {
		return &store.Error{Code: store.Overloaded, RetryAfter: 20 * time.Millisecond}
	}
	if f.peer != nil && f.peer.pending.Load() > 0 {
		f.overlapped.Store(true)
	}
	f.Store(r.key, bytes.Clone(r.value))
	f.puts.Add(1)
	size := int64(len(r.value))
	f.written.Add(2 * size)
	f.pending.Add(1)
	time.AfterFunc(f.background, func() {
		f.written.Add(size)
		f.pending.Add(-1)
	})
	return nil
}

func (f *fake) get(_ context.Context, r request) error {
	time.Sleep(f.takes)
	value, _ := f.Load(r.key)
	found, _ := value.([]byte)
	return r.check(found)
}

func (f *fake) staleGet(ctx context.Context, r request) error { return f.get(ctx, r) }

func (f *fake) fill(_ context.Context, puts []request) error {
	for _, r := range puts {
		f.Store(r.key, r.value)
	}
	return nil
}

// compared returns a row that was measured with two such systems, in three rounds of a second.
func compared(t *testing.T, ours, peer system, r row) row {
	r, err := compare(t.Context(), options{time: time.Second, rounds: 3, wait: time.Minute}, r, ours, peer)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestCompareDividesByThePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, peer := &fake{takes: time.Millisecond}, &fake{takes: 4 * time.Millisecond}
		r := compared(t, ours, peer, row{Op: "strong", Clients: 2, Value: 300, Keys: 1000})
		if r.ratios.Ops < 3.9 || r.ratios.Ops > 4.1 || r.ratios.P50 != 0.25 {
			t.Errorf("dialkv answers four times as fast, and has %.2f × the throughput and %.2f × the median", r.ratios.Ops, r.ratios.P50)
		}
		for n := range 1000 {
			if _, ok := peer.Load(key(300, n)); !ok {
				t.Fatalf("key %d was not written before the run", n)
			}
		}
	})
}

func TestRefusedRequestsAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, peer := &fake{takes: time.Millisecond}, &fake{takes: time.Millisecond}
		ours.refuses.Store(5)
		r := compared(t, ours, peer, row{Op: "put", Clients: 1, Value: 1, Keys: 1})
		if r.Failures != 5 || r.PeerFailures != 0 {
			t.Errorf("%d failures of dialkv and %d of the peer, want 5 and 0", r.Failures, r.PeerFailures)
		}
	})
}

func TestSlowRequestCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := &fake{takes: 5 * time.Second}
		if r := compared(t, slow, slow, row{Op: "put", Clients: 2, Value: 1, Keys: 1}); r.Ours.P50 != 5000 {
			t.Errorf("a run of a second with requests of five has a median of %v ms", r.Ours.P50)
		}
	})
}

func TestBackgroundWorkIsChargedToItsSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, peer := &fake{takes: 10 * time.Millisecond, background: 8 * time.Second}, &fake{takes: 10 * time.Millisecond}
		peer.peer = ours
		r := compared(t, ours, peer, row{Op: "put", Clients: 2, Value: 100, Keys: 10})
		if peer.overlapped.Load() {
			t.Error("the peer ran during dialkv's background work")
		}
		if r.Ours.Written != 3 || r.Ours.Kept != 1 {
			t.Errorf("%v bytes written and %v kept for each byte, want 3 and 1", r.Ours.Written, r.Ours.Kept)
		}
	})
}

func TestSpaceIsCountedAfterTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours := &fake{takes: time.Millisecond, background: 59 * time.Second}
		ours.refuses.Store(3)
		r := compared(t, ours, nil, row{Op: "ap-space", Clients: 4, Value: 4096, Keys: 100})
		if n := ours.puts.Load(); n != 200 {
			t.Errorf("%d puts for 100 keys, want 200", n)
		}
		if r.Ours.Written != 3 || r.Ours.Kept != 1 {
			t.Errorf("%v bytes written and %v kept for each byte, want 3 and 1", r.Ours.Written, r.Ours.Kept)
		}
	})
}

func TestSpaceFailsIfPutsAreMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours := &fake{takes: time.Second}
		ours.refuses.Store(70) // for more than a minute
		_, err := compare(t.Context(), options{}, row{Op: "ap-space", Clients: 1, Value: 1, Keys: 5}, ours, nil)
		if refused := new(store.Error); !errors.As(err, &refused) {
			t.Errorf("got %v, want the server's error", err)
		}
	})
}

func TestValuesCannotBeCompressedTogether(t *testing.T) {
	for _, op := range []string{"strong", "space"} { // prepared values, and those of a load
		synctest.Test(t, func(t *testing.T) {
			ours := &fake{takes: 100 * time.Millisecond}
			compared(t, ours, nil, row{Op: op, Clients: 4, Value: 256, Keys: 1000})
			var packed bytes.Buffer
			w := gzip.NewWriter(&packed)
			for _, value := range ours.Range {
				_, _ = w.Write(value.([]byte))
			}
			if err := w.Close(); err != nil || packed.Len() < 256_000 {
				t.Errorf("%s: 256000 bytes were compressed to %d, %v", op, packed.Len(), err)
			}
		})
	}
}

func TestLargeCase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, peer := &fake{takes: 20 * time.Millisecond}, &fake{takes: 10 * time.Millisecond}
		r := compared(t, ours, peer, row{Op: "large", Clients: 1, Value: 256, Keys: 1000})
		if ours.kept() != 1000*256 || peer.kept() != 100*256 || r.ratios.Ops != 0.5 {
			t.Errorf("%d and %d keys, and %v × the throughput; want 1000, 100 and 0.5", ours.kept()/256, peer.kept()/256, r.ratios.Ops)
		}
		if got := notes([]row{r}); !strings.Contains(got, "900 MiB resident, and served 7.0 s after") {
			t.Errorf("the note is %q", got)
		}
	})
}

func TestKeptIsTheAllocatedSize(t *testing.T) {
	dir := t.TempDir()
	data := make([]byte, 1<<20)
	_, _ = newRandom().Read(data)
	file := filepath.Join(dir, "sparse")
	if err := errors.Join(os.WriteFile(file, data, 0o600), os.Truncate(file, 1<<30)); err != nil {
		t.Fatal(err)
	}
	if got := (servers{{dir: dir}, {dir: t.TempDir()}}).kept(); got < 1<<20 || got > 2<<20 {
		t.Errorf("1 MiB in a sparse file of 1 GiB counts as %d bytes", got)
	}
}

func TestStorageRowsCanBeChosenAlone(t *testing.T) {
	table, err := parse([]string{"-storage", "-time", "7s"})
	if err != nil || table.rounds != 3 || table.time != 7*time.Second {
		t.Fatalf("%d rounds of %v, %v", table.rounds, table.time, err)
	}
	for args, want := range map[string]row{
		"-ops put -value 256KiB": {Op: "put", Clients: 64, Value: 256 << 10, Keys: 1000},
		"-ops release-put":       {Op: "release-put", Clients: 64, Value: 256, Keys: 10_000},
		"-ops space":             {Op: "space", Clients: 64, Value: 4096, Keys: 125_000},
	} {
		o, err := parse(strings.Fields(args))
		if err != nil || !slices.Equal(o.rows, []row{want}) || !slices.Contains(table.rows, want) {
			t.Errorf("%s: %+v, %v; want %+v, which -storage has too", args, o.rows, err, want)
		}
	}
}

func TestComparisonWithTheReleaseHasTheKeysOfItsOperation(t *testing.T) {
	want := row{Op: "release-count", Clients: 64, Value: 256, Keys: 100_000}
	if o, err := parse([]string{"-ops", want.Op}); err != nil || !slices.Equal(o.rows, []row{want}) {
		t.Errorf("got %+v, %v; want %+v", o.rows, err, want)
	}
}

func TestGrowthRowsCanBeChosenAlone(t *testing.T) {
	table, err := parse([]string{"-growth"})
	if err != nil {
		t.Fatal(err)
	}
	want := row{Op: "ap-import", Clients: 64, Value: 256, Keys: 1_000_000}
	if o, err := parse([]string{"-ops", want.Op}); err != nil || !slices.Equal(o.rows, []row{want}) || !slices.Contains(table.rows, want) {
		t.Errorf("%+v, %v; want %+v, which -growth has too", o.rows, err, want)
	}
}

// One client can send only half of the requests, so each waits longer than the one before.
func TestSteadyRateCountsTheWaitOfLateRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for clients, late := range map[int]bool{1: true, 4: false} {
			c := &contender{system: &fake{takes: 2 * time.Second / steadyRate}, row: row{Op: "put", Clients: clients, Value: 8, Keys: 10}}
			p := atSteadyRate(0)
			p.during = func(ctx context.Context) error { return sleep.For(ctx, 3*time.Second) }
			if err := c.measure(t.Context(), p, 1); err != nil {
				t.Fatal(err)
			}
			if f := c.runs[0]; late != (f.P99 > 1000) || late == (math.Abs(f.Ops-steadyRate) < 5) || c.length.Round(time.Second) != 3*time.Second {
				t.Errorf("%d clients: %.0f puts/s for %v, p99 %.0f ms", clients, f.Ops, c.length, f.P99)
			}
		}
	})
}

func TestSteadyRateCountsNoRequestAfterTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &contender{system: &fake{takes: time.Millisecond}, row: row{Op: "put", Clients: 64, Value: 8, Keys: 10}}
		if err := c.measure(t.Context(), atSteadyRate(3*time.Second), 1); err != nil {
			t.Fatal(err)
		}
		if got := c.runs[0].Ops; got != steadyRate {
			t.Errorf("offered %d puts/s, reported %.1f", steadyRate, got)
		}
	})
}

func TestRunFailsWithItsCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &contender{system: &fake{takes: time.Millisecond}, row: row{Op: "put", Clients: 2, Value: 8, Keys: 10}}
		p := atSteadyRate(0)
		p.during = func(context.Context) error { return os.ErrPermission }
		if err := c.measure(t.Context(), p, 1); !errors.Is(err, os.ErrPermission) {
			t.Errorf("the command has failed, and the run returns %v", err)
		}
	})
}

func TestRowsCombineTheFlags(t *testing.T) {
	o, err := parse([]string{"-ops", "put,stale", "-clients", "1,64", "-value", "256,16KiB", "-keys", "5"})
	if err != nil {
		t.Fatal(err)
	}
	if len(o.rows) != 8 {
		t.Errorf("%d rows of 2 operations, 2 sizes and 2 numbers of clients", len(o.rows))
	}
	if last := o.rows[7]; last.Op != "stale" || last.Clients != 64 || last.Value != 16384 || last.Keys != 5 {
		t.Errorf("the last row is %+v", last)
	}
}

func TestFlagsRefuse(t *testing.T) {
	for _, args := range []string{
		"-ops get", "-ops put,", "-clients 0", "-clients many", "-value 0", "-value 2MiB", "-keys 0",
		"-rounds 0", "-time 0s", "-full -clients 3", "put",
		"-wait 0s", "-full -storage", "-full -keys 5", "-storage -ops put", "-growth -ops put", "-growth -storage", "-scale -full", "-scale -keys 5",
		"-calls -clients 3", "-calls -full", "-calls -ops put", "-ops watch -value 7", "-regions -full", "-regions -json", "-regions -ops scan",
		"-long-link -ops put", "-long-link -regions",
	} {
		if _, err := parse(strings.Fields(args)); err == nil {
			t.Errorf("%s was accepted", args)
		}
	}
}

func TestMarkdownTable(t *testing.T) {
	r := row{
		Op: "eventual", Clients: 64, Value: 16 << 10, Keys: 1_000_000, Against: "Redis",
		Ours: figures{21400, 2.56, 10, 2.35, 40, 2.5, 0}, Peer: figures{10700, 5.12, 10, 4.7, 10, 5, 0}, ratios: ratios{2, 0.5, 1, 0.5, 4, 0.5, 0},
		Counts: &counts{1, 0.25, 0.5},
	}
	var b bytes.Buffer
	if err := (options{}).markdownTable(&b, []row{r}, nil); err != nil {
		t.Fatal(err)
	}
	want := "| ap eventual get, 16 KiB values, 1 000 000 keys | Redis GET | 64 | 2.00 × (21 400 : 10 700) | " +
		"0.50 × (2.56 : 5.12) | 1.00 × (10.00 : 10.00) | 0.50 × (2.35 : 4.70) | 4.00 × (40 : 10) | 0.50 × (2.50 : 5.00) |  | 1.00 | 0.25 | 0.50 |\n"
	if !strings.HasSuffix(b.String(), want) {
		t.Errorf("got\n%swant\n%s", b.String(), want)
	}
}

func TestSustainedRowsPutHalfAsOftenAsThereAreKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, peer := &fake{takes: time.Millisecond}, &fake{takes: time.Millisecond}
		compared(t, ours, peer, row{Op: "many-put", Clients: 4, Value: 1, Keys: 1000})
		if ours.puts.Load() != 500 || peer.puts.Load() != 500 || ours.kept() != 1000 || peer.kept() != 10 {
			t.Errorf("%d and %d puts, among %d and %d keys", ours.puts.Load(), peer.puts.Load(), ours.kept(), peer.kept())
		}
	})
}

func TestCountsAreReadFromMetrics(t *testing.T) {
	var c counts
	for _, line := range []string{
		"", "# HELP kv_node_storage_reads_total 5", "kv_node_storage_reads_total 1.5e+06", "kv_node_fsync_seconds_sum 9",
		`kv_node_raft_entries_total{keyspace="a b"} 3`, `kv_node_raft_entries_total{keyspace="c"} 4`, "kv_node_fsync_seconds_count 2",
	} {
		c.add(line)
	}
	if want := (counts{Reads: 1_500_000, Entries: 7, Syncs: 2}); c != want {
		t.Errorf("got %+v, want %+v", c, want)
	}
}
