package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// narrowRate is 256 kbit/s in bytes per second.
const narrowRate = 32_000

var (
	narrow       = []link.Rule{{From: link.Any, To: link.Any, Uplink: narrowRate}}
	largestValue = make([]byte, store.MaxValue)
	// slowValue takes 8 s on a narrow link, which is longer than any fixed timeout of the client.
	slowValue = largestValue[:8*narrowRate]
)

// clientUnder returns a default client whose links have rules of their own.
func clientUnder(t *testing.T, m *localcluster.Memory, first []link.Rule, change ...func(*client.Config)) (*client.Client, *link.Rules) {
	t.Helper()
	rules := new(link.Rules)
	must(t, rules.Set(first))
	cfg, err := m.OutsideUnder(rules)
	must(t, err)
	for _, f := range change {
		f(&cfg)
	}
	c, err := client.Open(t.Context(), cfg)
	must(t, err)
	t.Cleanup(func() {
		must(t, rules.Set(nil))
		must(t, c.Close())
	})
	return c, rules
}

func errorOf[T any](_ T, err error) error { return err }

// sentOnce checks that do succeeds in little more than the time that so many bytes take on a narrow link.
func sentOnce(t *testing.T, what string, size int, do func() error) {
	t.Helper()
	began := time.Now()
	if err := do(); err != nil || time.Since(began) > time.Duration(size/narrowRate+2)*time.Second*5/4 {
		t.Errorf("%s took %v: %v", what, time.Since(began), err)
	}
}

func scanKeys(ctx context.Context, ks *client.Keyspace, want int, opts ...client.Option) error {
	for _, err := range ks.Scan(ctx, store.Query{}, opts...) {
		if want--; err != nil {
			return err
		}
	}
	if want != 0 {
		return fmt.Errorf("%d keys are missing", want)
	}
	return nil
}

func putKeys(t *testing.T, ks *client.Keyspace, n int, value []byte) {
	t.Helper()
	for i := range n {
		must(t, errorOf(ks.Put(t.Context(), fmt.Sprint(i), value)))
	}
}

// eachRoute runs f for both modes, with and without an entry node.
func eachRoute(t *testing.T, rules []link.Rule, f func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace)) {
	for _, name := range []string{"ks", "ap"} {
		for _, at := range []string{"", "n2"} {
			t.Run(name+" "+at, func(t *testing.T) {
				whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
					c, _ := clientUnder(t, m, rules, func(cfg *client.Config) { cfg.At = at })
					f(t, m, c.Keyspace(name))
				})
			})
		}
	}
}

func TestDefaultClientWorksBehindANarrowLink(t *testing.T) {
	linktest.Large(t)
	eachRoute(t, narrow, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		ctx, size := t.Context(), store.MaxValue
		sentOnce(t, "a put", size, func() error { return errorOf(ks.Put(ctx, "k", largestValue)) })
		sentOnce(t, "a get", size, func() error { return errorOf(ks.Get(ctx, "k")) })
		sentOnce(t, "a scan", size, func() error { return scanKeys(ctx, ks, 1) })
	})
}

func TestCallsWaitBehindATransfer(t *testing.T) {
	linktest.Large(t)
	eachRoute(t, narrow, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		ctx := t.Context()
		putKeys(t, ks, 1, slowValue)
		get := func() error { return errorOf(ks.Get(ctx, "0", client.At(client.Eventual))) }
		var all sync.WaitGroup
		for i, do := range []func() error{
			get, get,
			func() error { return errorOf(ks.Put(ctx, "large", slowValue)) },
			func() error { return errorOf(ks.Put(ctx, "small", nil)) },
			func() error { return errorOf(ks.Get(ctx, "small")) },
			func() error { return errorOf(ks.Watch(ctx, store.WatchQuery{Key: "other"})) },
		} {
			all.Go(func() { sentOnce(t, fmt.Sprint("call ", i), 2*len(slowValue), do) })
			time.Sleep(400 * time.Millisecond)
		}
		all.Wait()
	})
}

func TestSlowCallEndsAtItsDeadlineOrWhenBytesStop(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct{ context, option, config, cutAt, within time.Duration }{
		"context":              {context: 3 * s, within: 3 * s},
		"WithTimeout":          {option: 3 * s, within: 3 * s},
		"Config.Timeout":       {config: 2 * s, within: 2 * s},
		"partition":            {cutAt: 1, within: 2 * s},
		"interrupted transfer": {cutAt: 3 * s, within: 8 * s},
	} {
		whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
			for _, op := range []store.Op{0, store.Put} {
				remote, rules := clientUnder(t, m, nil, func(cfg *client.Config) { cfg.Timeout = c.config })
				ctx, ks := t.Context(), remote.Keyspace("ks").With(client.WithTimeout(c.option))
				putKeys(t, ks, 1, slowValue)
				must(t, rules.Set(narrow))
				if c.context > 0 {
					limited, cancel := context.WithTimeout(ctx, c.context)
					defer cancel()
					ctx = limited
				}
				if c.cutAt > 0 {
					time.AfterFunc(c.cutAt, func() { _ = rules.Set(link.Isolate(link.Client, append(m.Nodes(), link.Client))) })
				}
				began, err := time.Now(), error(nil)
				if op == store.Put {
					_, err = ks.Put(ctx, "0", slowValue)
				} else {
					_, err = ks.Get(ctx, "0")
				}
				if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) > c.within {
					t.Errorf("%s: after %v: %v", name, time.Since(began), err)
				}
			}
		})
	}
}

func TestClientReplacesSilentConnections(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		c, rules := clientUnder(t, m, nil)
		ks := c.Keyspace("ks")
		putKeys(t, ks, 1, nil)
		died := time.Now()
		must(t, rules.Set([]link.Rule{{From: link.Any, To: link.Any, Forgotten: died}}))
		for errorOf(ks.Put(t.Context(), "k", nil)) != nil {
			if time.Since(died) > 5*time.Second {
				t.Fatal("the client still uses its silent connection")
			}
		}
	})
}

func TestWatchAndMirrorCatchUpBehindANarrowLink(t *testing.T) {
	linktest.Large(t)
	eachRoute(t, narrow, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		ctx, writer := t.Context(), join(t, m, "").Keyspace(ks.Name())
		watch, err := ks.Watch(ctx, store.WatchQuery{All: true})
		must(t, err)
		putKeys(t, writer, 30, slowValue[:10_000])
		putKeys(t, writer, 1, slowValue)
		for range 30 {
			sentOnce(t, "a small change", 0, func() error { return errorOf(watch.Next(ctx)) })
		}
		sentOnce(t, "a large change", len(slowValue), func() error { return errorOf(watch.Next(ctx)) })
		watch.Close()

		mirror, err := ks.Mirror(ctx, client.MirrorConfig{Prefix: "k"})
		must(t, err)
		defer mirror.Close()
		must(t, errorOf(writer.Put(ctx, "k", largestValue)))
		sentOnce(t, "the mirror", store.MaxValue, func() error {
			for began := time.Now(); !mirror.Get("k").Found && time.Since(began) < 3*time.Minute; {
				time.Sleep(time.Second)
			}
			return mirror.Err()
		})
	})
}

func TestScanPagesShrinkToFitTheTimeout(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		putKeys(t, ks, 40, slowValue[:5000])
		c, _ := clientUnder(t, m, narrow, func(cfg *client.Config) { cfg.Timeout = 2 * time.Second })
		wantCode(t, scanKeys(t.Context(), c.Keyspace("ks"), 40), store.Unavailable)
		time.Sleep(7 * time.Second) // the abandoned page leaves the buffers
		must(t, scanKeys(t.Context(), c.Keyspace("ks"), 40))
	})
}

func TestScanOfSeveralGroupsKeepsItsViewsOnANarrowLink(t *testing.T) {
	linktest.Large(t)
	whole(t, 4, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		putKeys(t, ks, 8, largestValue)
		c, _ := clientUnder(t, m, narrow, func(cfg *client.Config) { cfg.At = "n1" })
		sentOnce(t, "the scan", 8*store.MaxValue, func() error { return scanKeys(t.Context(), c.Keyspace("ks"), 8) })
	})
}

func TestLargeTopologyArrivesOverANarrowLink(t *testing.T) {
	linktest.Large(t)
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		admin := join(t, m, "")
		for i := range 32 {
			must(t, errorOf(admin.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: fmt.Sprint(strings.Repeat("k", 58), i), Mode: store.AP, Replicas: 1})))
		}
		c, _ := clientUnder(t, m, []link.Rule{{From: link.Any, To: link.Client, Bandwidth: 3500}})
		putKeys(t, c.Keyspace("ks"), 1, nil)
	})
}

// slowFile pauses before each of its first two writes.
type slowFile struct {
	bytes.Buffer
	writes int
	pause  func()
}

func (f *slowFile) Write(b []byte) (int, error) {
	if f.writes++; f.writes <= 2 {
		f.pause()
	}
	return f.Buffer.Write(b)
}

func TestSnapshotTakesAsLongAsItAdvances(t *testing.T) {
	linktest.Long(t)
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		putKeys(t, ks, 3, largestValue)
		c, _ := clientUnder(t, m, narrow)
		file := slowFile{pause: func() { time.Sleep(6 * time.Minute) }}
		must(t, c.Keyspace("ks").Save(t.Context(), &file))
		must(t, errorOf(c.Keyspace("ks").Restore(t.Context(), bytes.NewReader(file.Bytes()))))
	})
}

func TestDefaultCallsWaitForSlowReplication(t *testing.T) {
	linktest.Large(t)
	eachRoute(t, nil, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		ctx := t.Context()
		if ks.Name() == "ap" {
			ks = ks.With(client.WithW(store.WMajority))
		}
		must(t, m.SetFaults(ctx, narrow))
		defer func() { must(t, m.SetFaults(ctx, nil)) }()
		sentOnce(t, "a put", 4*len(slowValue), func() error { return errorOf(ks.Put(ctx, "k", slowValue)) })
		must(t, errorOf(ks.Get(ctx, "k", client.At(client.Quorum))))
		putKeys(t, ks, 3, nil)
	})
}

// Heartbeats wait behind the first segments of a large append. Whether they are then late for the leader's lease
// depends on when the append begins between two of them.
func TestLeaderStaysWhenALargeWriteFillsItsUplink(t *testing.T) {
	linktest.Large(t)
	for phase := time.Duration(0); phase < 50*time.Millisecond; phase += 5 * time.Millisecond {
		whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
			c, _ := clientUnder(t, m, nil, func(cfg *client.Config) {
				cfg.Observe.Attempt = func(e client.AttemptEvent) {
					if e.Failure == client.Unclear {
						t.Errorf("%v after a heartbeat: the attempt at %s failed after %v", phase, e.Node, e.Took)
					}
				}
			})
			ctx, ks := t.Context(), c.Keyspace("ks")
			putKeys(t, ks, 1, nil)
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second + phase)))
			must(t, m.SetFaults(ctx, []link.Rule{{From: link.Any, To: link.Any, Uplink: narrowRate * 3 / 4}}))
			defer func() { must(t, m.SetFaults(ctx, nil)) }()
			must(t, errorOf(ks.Put(ctx, "k", slowValue[:narrowRate])))
		})
	}
}

func TestDefaultCallsAndLocksWorkOnSlowDisks(t *testing.T) {
	linktest.Large(t)
	eachRoute(t, nil, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		ctx := t.Context()
		time.Sleep(3 * time.Second) // the groups elect their leaders
		for _, node := range m.Nodes() {
			must(t, m.SlowDisk(ctx, node, 500*time.Millisecond))
			defer func() { must(t, m.SlowDisk(ctx, node, 0)) }()
		}
		if ks.Name() == "ap" {
			ks = ks.With(client.WithW(store.WAll))
		} else {
			lock, err := ks.Lock(ctx, "lock", 5*time.Second)
			must(t, err)
			defer func() { must(t, lock.Unlock(ctx)) }()
		}
		var all sync.WaitGroup
		for i := range 40 {
			all.Go(func() {
				if err := errors.Join(errorOf(ks.Put(ctx, fmt.Sprint(i), nil)), errorOf(ks.Get(ctx, fmt.Sprint(i)))); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(300 * time.Millisecond)
		}
		all.Wait()
	})
}

func TestLargeWriteInAMinorityFailsWithinTheDefaultTimeout(t *testing.T) {
	linktest.Large(t)
	eachRoute(t, nil, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		ctx := t.Context()
		if ks.Name() == "ap" {
			ks = ks.With(client.WithW(store.WMajority))
		}
		putKeys(t, ks, 1, nil)
		must(t, m.SetFaults(ctx, append(link.Isolate("n1", m.Nodes()), link.Isolate("n2", m.Nodes())...)))
		defer func() { must(t, m.SetFaults(ctx, nil)) }()
		began := time.Now()
		if _, err := ks.Put(ctx, "k", largestValue); err == nil || time.Since(began) > 2*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
