package checks

import (
	"bytes"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/kvbench"
	"github.com/dialkv/dialkv/store"
)

func TestBenchTable(t *testing.T) {
	var out, told bytes.Buffer
	cs := New(&cli.Console{Out: &out, Err: &told}, nil, nil)
	cs.benchTable([]kvbench.Run{{Level: "strong", Mix: "r90w10", Clients: 8, Ops: 1000, Staleness: &kvbench.Staleness{Sampled: 200, Stale: 3, Share: 0.015}, Reads: &kvbench.Latencies{P50: 1}, Writes: &kvbench.Latencies{P50: 2}, Codes: map[store.Code]int{store.Unavailable: 3}}})
	for _, want := range []string{"BEHIND", "reads", "writes", "2.000", "1.50% of 200"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s is not in\n%s", want, &out)
		}
	}
	// The rows of reads and writes end with empty cells. The columns must be aligned all the same.
	cs.benchTable([]kvbench.Run{{Level: "eventual", Ops: 1, P50: 100000, Reads: &kvbench.Latencies{}, Writes: &kvbench.Latencies{Max: 100000}, Errors: 7}})
	head, rest, _ := strings.Cut(out.String()[strings.LastIndex(out.String(), "LEVEL"):], "\n")
	if strings.Index(head, "ERRORS") != strings.Index(rest, "7") {
		t.Errorf("errors are not below their name\n%s", &out)
	}
	if !strings.Contains(told.String(), "3 × Unavailable") {
		t.Errorf("%q", &told)
	}
}

func TestBenchShowsNoLatencyIfAllOperationsFailed(t *testing.T) {
	ui, stdout, _ := quiet()
	New(ui, nil, nil).benchTable([]kvbench.Run{{Level: "strong", Mix: "r100", Clients: 8, Errors: 40}})
	if got := strings.Join(strings.Fields(stdout.String()), " "); !strings.Contains(got, "strong r100 8 0 - - - - 40") {
		t.Error(stdout)
	}
}

func TestBenchRefusesUnwritablePage(t *testing.T) {
	if err := checkPage(filepath.Join(t.TempDir(), "no", "such", "bench.html")); !errors.Is(err, store.Invalid) {
		t.Errorf("%v", err)
	}
	if err := checkPage(filepath.Join(t.TempDir(), "bench.html")); err != nil {
		t.Error(err)
	}
}
