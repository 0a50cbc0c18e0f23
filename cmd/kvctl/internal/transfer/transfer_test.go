package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/rowfile"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// create creates a keyspace and opens it.
func create(t *testing.T, c *clienttest.Cluster, cfg clienttest.Keyspace) *Keyspace {
	c.Create(cfg)
	return must(Open(t.Context(), c.Client(), cfg.Name, Options{Timeout: 3 * time.Second, Warn: func(text string) { t.Log(text) }}))
}

// load imports a text. progress is called after each chunk.
func load(ctx context.Context, k *Keyspace, text string, progress func(int)) (Report, error) {
	file := must(rowfile.Open(strings.NewReader(text), rowfile.Options{Kind: k.Kind()}))
	checked := must(k.Check(file, func(int) {}))
	if checked.Bad > 0 {
		return Report{}, checked.FirstBad[0]
	}
	return k.Import(ctx, checked, progress)
}

func noProgress(int) {}

func dump(ctx context.Context, k *Keyspace) (string, error) {
	var text []byte
	err := k.Export(ctx, func(row rowfile.Row) error {
		text = rowfile.AppendJSON(text, row)
		return nil
	})
	return string(text), err
}

// twoChunks returns a table whose first chunk sets a to 1, and whose second one sets a to 2 and b to 3.
func twoChunks() string { return "key,value\n" + strings.Repeat("a,1\n", chunkValues) + "a,2\nb,3\n" }

const twoChunksDone = `{"key":"a","value":"2"}` + "\n" + `{"key":"b","value":"3"}` + "\n"

func TestInterruptedImportReportsItsLinesAndCanBeRepeated(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{})
		k := create(t, c, clienttest.Keyspace{Name: "hits", Mode: store.AP, Policy: store.Counter, Groups: 2})
		ctx, interrupt := context.WithCancel(t.Context())
		report, err := load(ctx, k, twoChunks(), func(int) { interrupt() })
		if !errors.Is(err, store.Canceled) || report.Written.String() != "lines 2-8193" || report.NotWritten() != 2 {
			t.Errorf("%+v, %v", report, err)
		}
		for range 2 {
			must(load(t.Context(), k, twoChunks(), noProgress))
			if got := must(dump(t.Context(), k)); got != twoChunksDone {
				t.Errorf("the counters are\n%s", got)
			}
		}

		c.Settle() // otherwise n3 may be the only replica with the writes
		c.Kill("n3")
		time.Sleep(time.Second)
		if report, err := load(t.Context(), k, twoChunks(), noProgress); !errors.Is(err, store.TooStale) || report.Written.Rows > 0 {
			t.Errorf("import without a replica: %+v, %v", report, err)
		}
		if _, err := dump(t.Context(), k); !errors.Is(err, store.TooStale) {
			t.Errorf("export without a replica: %v", err)
		}
		k.AllowStale = true
		if got, err := dump(t.Context(), k); got != twoChunksDone {
			t.Errorf("stale export: %s%v", got, err)
		}
	})
}

func TestImportOutlastsALeaderAndReportsAnUnknownOutcome(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{})
		k := create(t, c, clienttest.Keyspace{Name: "orders", Mode: store.CP})
		leader := c.Leader("orders", "a")
		must(load(t.Context(), k, twoChunks(), func(rows int) {
			if rows == chunkValues {
				c.Kill(leader)
			}
		}))
		if got := must(dump(t.Context(), k)); got != twoChunksDone {
			t.Errorf("the keys are\n%s", got)
		}

		c.Restart(leader)
		c.Settle()
		report, err := load(t.Context(), k, twoChunks(), func(int) { c.Cut("n1|n2|n3") })
		if err == nil || report.Written.Rows != chunkValues || report.Unknown.String() != "lines 8194-8195" {
			t.Errorf("%+v, %v", report, err)
		}
	})
}

func TestExportGoesOnAfterItsViewIsGone(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{Nodes: 1})
		k := create(t, c, clienttest.Keyspace{Name: "orders", Mode: store.CP})
		var text strings.Builder
		for i := range 600 {
			fmt.Fprintf(&text, `{"key":"%03d","value":"v"}`+"\n", i)
		}
		must(load(t.Context(), k, text.String(), noProgress))
		var got []byte
		err := k.Export(t.Context(), func(row rowfile.Row) error {
			if got = rowfile.AppendJSON(got, row); row.Key == "100" {
				c.RestartAll()
			}
			return nil
		})
		if err != nil || string(got) != text.String() {
			t.Errorf("%d of %d bytes, %v", len(got), text.Len(), err)
		}
	})
}

func TestCheckWarnsOfAFileWithoutRows(t *testing.T) {
	var warning string
	k := &Keyspace{Options: Options{Warn: func(text string) { warning = text }}}
	must(k.Check(must(rowfile.Open(strings.NewReader(""), rowfile.Options{})), noProgress))
	if !strings.Contains(warning, "no rows") {
		t.Errorf("the warning is %q", warning)
	}
}

func TestSiblingsThatAReplicaWouldRefuseAreABadRow(t *testing.T) {
	k := &Keyspace{info: shard.Keyspace{Mode: store.AP, Policy: store.Siblings}}
	largest := []rowfile.Value{{Data: make([]byte, store.MaxValue)}}
	for n, want := range map[int]error{5: nil, 6: store.TooLarge} {
		row := rowfile.Row{Key: "k", Kind: rowfile.Siblings, Values: slices.Repeat(largest, n)}
		if err := k.checkRow(row, nil); !errors.Is(err, want) {
			t.Errorf("%d siblings: %v, want %v", n, err, want)
		}
	}
}
