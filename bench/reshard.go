package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// migrationCost describes one migration under load. The first two fields are those that kvctl reports.
type migrationCost struct {
	Duration float64 `json:"duration_ms"`
	Paused   float64 `json:"paused_ms"`
	Longest  float64 `json:"longest_call_ms"`
	Calls    int     `json:"calls"`
	Failed   int     `json:"failed_calls"`
	Memory   int64   `json:"kvctl_peak_bytes"`
}

// withSmaller returns the row. For a resharding, the same row with a hundredth of the keys precedes it.
func (r row) withSmaller() []row {
	if operations[r.Op].kind != resharding {
		return []row{r}
	}
	r.Clients = 1
	small := r
	small.Keys = max(1, r.Keys/100)
	return []row{small, r}
}

// reshard measures the puts of one Go client with default settings while a keyspace changes to eight groups.
func reshard(ctx context.Context, r row, d *dialkv) ([]row, error) {
	if err := (&contender{system: d, name: "dialkv", row: r}).fill(ctx); err != nil {
		return nil, err
	}
	c, err := client.Open(ctx, client.Config{Seeds: d.seeds})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	keyspace, began := c.Keyspace(d.mode), time.Now()
	stop := startOpenLoop(ctx, steadyRate, func() error {
		value := make([]byte, r.Value)
		_, _ = newRandom().Read(value)
		_, err := keyspace.Put(ctx, key(r.Value, rand.IntN(r.Keys)), value)
		return err
	})
	m, err := d.migrate(ctx)
	err = errors.Join(err, sleep.For(ctx, time.Second)) // includes the first puts into the new groups
	s := stop()
	if err != nil {
		return nil, err
	}
	if len(s.failures) > 0 {
		fmt.Fprintln(os.Stderr, "the first failed put:", s.failures[0])
	}
	slices.Sort(s.took)
	n, ms := len(s.took), func(i int) float64 { return s.took[i].Seconds() * 1000 }
	m.Longest, m.Calls, m.Failed = ms(n-1), n, len(s.failures)
	r.Migration, r.Ours = &m, figures{Ops: float64(n) / time.Since(began).Seconds(), P50: ms(n / 2), P99: ms(n * 99 / 100)}
	return []row{r}, nil
}

// startOpenLoop starts rate calls per second, whether or not earlier ones have returned. A call is timed from when
// it was due, even if it fails, and is not repeated.
func startOpenLoop(ctx context.Context, rate float64, call func() error) (stop func() *samples) {
	ctx, cancel := context.WithCancel(ctx)
	var s samples
	var calls sync.WaitGroup
	calls.Go(func() {
		for due := time.Now(); sleep.For(ctx, time.Until(due)) == nil; due = due.Add(time.Duration(float64(time.Second) / rate)) {
			calls.Go(func() {
				s.failed(call())
				s.add(time.Since(due), time.Second)
			})
		}
	})
	return func() *samples {
		cancel()
		calls.Wait()
		return &s
	}
}

func (d *dialkv) migrate(ctx context.Context) (migrationCost, error) {
	var stdout bytes.Buffer
	cmd := d.command(ctx, "keyspace", "alter", d.mode, "--groups", "8", "--yes", "-o", "json")
	cmd.Stdout, cmd.Stderr = &stdout, os.Stderr
	peak, err := runForPeakMemory(cmd)
	var report struct {
		Migration migrationCost `json:"migration"`
	}
	if err = errors.Join(err, json.Unmarshal(stdout.Bytes(), &report)); err != nil {
		return migrationCost{}, fmt.Errorf("kvctl keyspace alter: %w: %s", err, &stdout)
	}
	report.Migration.Memory = peak
	return report.Migration, nil
}
