package kvbench

import (
	"context"
	"encoding/xml"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// benched returns the result of a bench that calls operate instead of a cluster.
func benched(t *testing.T, b *bench, operate func(context.Context) (opKind, error)) Run {
	t.Helper()
	start := time.Now()
	tally := newTally(start.Add(warmUp), start.Add(warmUp+b.Time))
	over := make(chan struct{})
	var clients, watching sync.WaitGroup
	watching.Go(func() { tally.watch(over, func(Second) {}) })
	for i := range b.Clients {
		clients.Go(func() {
			if b.Rate > 0 {
				b.openLoop(t.Context(), i, start, operate, tally)
			} else {
				b.closedLoop(t.Context(), i, operate, tally)
			}
		})
	}
	clients.Wait()
	took := time.Since(tally.from)
	close(over)
	watching.Wait()
	return b.result(tally, took)
}

// stalled returns an operation that takes a millisecond, except for two seconds in which no call
// returns.
func stalled() func(context.Context) (opKind, error) {
	began := time.Now()
	return func(context.Context) (opKind, error) {
		<-time.After(time.Millisecond)
		if at := time.Since(began); at > 5*time.Second && at < 7*time.Second {
			<-time.After(7*time.Second - at)
		}
		return aRead, nil
	}
}

func TestOpenLoopCountsLateOperations(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		shut := benched(t, &bench{Config: Config{Clients: 10, Time: 10 * time.Second}}, stalled())
		if shut.P99 > 2 || shut.Max < 1900 || shut.Behind != 0 {
			t.Errorf("a closed loop asks ten times while the cluster stands still for two seconds of ten: p99 %v, most %v, behind %d", shut.P99, shut.Max, shut.Behind)
		}
		open := benched(t, &bench{Config: Config{Clients: 10, Rate: 100, Time: 10 * time.Second}}, stalled())
		if open.P99 < 1500 || open.P50 > 2 || open.Errors != 0 {
			t.Errorf("a fifth of what was due waited: p50 %v, p99 %v", open.P50, open.P99)
		}
		if n := len(open.Seconds); open.Ops < 99 || open.Ops > 101 || n < 9 || n > 11 {
			t.Errorf("%v operations a second, %d seconds", open.Ops, n)
		}
	})
}

func TestOpenLoopCountsOperationsThatNeverBegan(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		began := time.Now()
		run := benched(t, &bench{Config: Config{Clients: 10, Rate: 100, Time: 10 * time.Second}}, func(context.Context) (opKind, error) {
			<-time.After(time.Millisecond)
			if at := time.Since(began); at > warmUp+8*time.Second {
				<-time.After(warmUp + 10*time.Second - at)
			}
			return aRead, nil
		})
		if run.P99 < 1500 || run.P50 > 2 || run.Behind < 180 || run.Ops > 85 {
			t.Errorf("the cluster stands still for the last two seconds of ten: p50 %v, p99 %v, %d behind, %v a second", run.P50, run.P99, run.Behind, run.Ops)
		}
	})
}

func TestExcessiveRateIsReportedAsBehind(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		slow := func(context.Context) (opKind, error) {
			<-time.After(100 * time.Millisecond)
			return aWrite, nil
		}
		run := benched(t, &bench{Config: Config{Clients: 10, Rate: 1000, Time: 10 * time.Second}}, slow)
		if run.Behind < 8900 || run.Behind > 9100 || run.Ops < 95 || run.Ops > 105 {
			t.Errorf("ten clients do a hundred a second of a thousand: %v a second, %d behind", run.Ops, run.Behind)
		}
	})
}

func TestErrorsOfABenchAreCountedByTheirCodes(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		n := 0
		run := benched(t, &bench{Config: Config{Clients: 1, Time: time.Second}}, func(context.Context) (opKind, error) {
			<-time.After(10 * time.Millisecond)
			switch n++; n % 4 {
			case 0:
				return aRead, &store.Error{Code: store.Unavailable}
			case 1:
				return aWrite, nil
			}
			return aRead, nil
		})
		if run.Errors < 20 || run.Codes[store.Unavailable] != run.Errors || run.Writes == nil || run.Reads.Ops < 2*run.Writes.Ops-2 {
			t.Errorf("%+v", run)
		}
	})
}

func TestPageOfABench(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		b := &bench{Config: Config{Keyspace: "<orders>", Clients: 10, Rate: 100, Time: 5 * time.Second}}
		run := benched(t, b, stalled())
		run.Level, run.Codes = "strong", map[store.Code]int{store.Unavailable: 3}
		var out strings.Builder
		if err := WritePage(&out, b.Config, []Run{run, {Level: "eventual", Mix: "r100"}}); err != nil {
			t.Fatal(err)
		}
		text := out.String()
		for _, want := range []string{"&lt;orders&gt;", "100 operations a second due", "3 × Unavailable", "99.9", "Latency by percentile", `class="c1"`} {
			if !strings.Contains(text, want) {
				t.Errorf("%s is not on the page", want)
			}
		}
		if strings.Contains(text, "NaN") || strings.Contains(text, "Inf") {
			t.Error("a point of a picture is nowhere")
		}
		for pictures := text; strings.Contains(pictures, "<svg viewBox=\"0 0 720"); {
			_, after, _ := strings.Cut(pictures, "<svg viewBox=\"0 0 720")
			picture, rest, _ := strings.Cut(after, "</svg>")
			pictures = rest
			d := xml.NewDecoder(strings.NewReader("<svg viewBox=\"0 0 720" + picture + "</svg>"))
			for {
				_, err := d.Token()
				if errors.Is(err, io.EOF) {
					break
				}
				if err != nil {
					t.Fatalf("%v in %s", err, picture)
				}
			}
		}
	})
}

// An attempt that was in progress when a breaker changed counts for the earlier state.
func TestAttemptsAreCountedInTheStateInWhichTheyBegan(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var told []string
		b := newBreakers(func(c BreakerChange) { told = append(told, c.String()) })
		o := b.observe(2)
		attempt := func(node string, took time.Duration, failure client.FailureKind) {
			o.Attempt(client.AttemptEvent{Node: node, Took: took, Failure: failure})
		}
		change := func(from, to client.CircuitState) { o.Breaker(client.BreakerEvent{Node: "n1", From: from, To: to}) }
		<-time.After(time.Second)
		attempt("n1", time.Millisecond, "")
		attempt("n1", time.Millisecond, client.Definite)
		attempt("n1", time.Second, client.Transient)
		attempt("n2", time.Millisecond, "")
		change(client.CircuitClosed, client.CircuitOpen)
		<-time.After(100 * time.Millisecond)
		attempt("n1", 700*time.Millisecond, client.Transient)
		attempt("n2", time.Millisecond, "")
		attempt("n3", time.Millisecond, "")
		change(client.CircuitOpen, client.CircuitHalfOpen)
		change(client.CircuitHalfOpen, client.CircuitClosed)
		want := []string{
			"  1.0 s  connection 2, breaker of n1: closed to open, 1 of 3 attempts failed",
			"  1.1 s  connection 2, breaker of n1: open to half-open, 0 attempts went to it and 2 to other nodes",
			"  1.1 s  connection 2, breaker of n1: half-open to closed, after probes",
		}
		if !slices.Equal(told, want) || len(b.kept()) != 3 || b.kept()[1].Elsewhere != 2 {
			t.Errorf("%s\nwant\n%s", strings.Join(told, "\n"), strings.Join(want, "\n"))
		}
	})
}

func TestParseMix(t *testing.T) {
	for text, want := range map[string]int{"r100": 100, "w100": 0, "r90w10": 90, "r0w100": 0} {
		if got, err := parseMix(text); err != nil || got != want {
			t.Errorf("%s: %d, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "r", "w", "r90", "90", "r90w20", "w50r50", "r-10w110"} {
		if _, err := parseMix(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestOnlyDecidedSamplesOfTheRunCount(t *testing.T) {
	var s samples
	now := time.Now()
	s.add(client.StalenessEvent{Began: now, Stale: true})
	s.reset(now)
	for _, step := range []struct {
		event client.StalenessEvent
		want  string
	}{
		{client.StalenessEvent{Began: now.Add(-time.Second), Stale: true}, "-"},
		{client.StalenessEvent{Began: now, Err: store.Unavailable}, "unknown"},
		{client.StalenessEvent{Began: now}, "0.00% of 1"},
		{client.StalenessEvent{Began: now, Stale: true}, "50.00% of 2"},
	} {
		s.add(step.event)
		if got := (Run{Staleness: s.result()}).StaleReads(); got != step.want {
			t.Errorf("after %+v: got %s, want %s", step.event, got, step.want)
		}
	}
}
