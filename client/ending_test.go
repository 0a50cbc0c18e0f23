package client_test

import (
	"context"
	"errors"
	"io"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// wantEnded wants an error that has the code and the cause, is not retryable, and matches no other code.
func wantEnded(t *testing.T, what string, err error, code store.Code, cause error) {
	t.Helper()
	if e := store.AsError(err); e == nil || e.Code != code || e.Retryable() || !errors.Is(err, cause) {
		t.Errorf("%s: error is %v, want %s because of %v, and not retryable", what, err, code, cause)
	}
	for _, other := range append([]store.Code{store.Canceled}, store.Codes...) {
		if other != code && errors.Is(err, other) {
			t.Errorf("%s: %v matches %s", what, err, other)
		}
	}
}

func errOf[T any](_ T, err error) error { return err }

// everyCall makes one call of each kind, and returns their errors.
func everyCall(ctx context.Context, c *client.Client) map[string]error {
	ks := c.Keyspace("ks")
	errs := map[string]error{
		"get":      errOf(ks.Get(ctx, "k")),
		"eventual": errOf(ks.Get(ctx, "k", client.At(client.Eventual))),
		"prefer":   errOf(ks.Get(ctx, "k", client.Prefer(client.Try(client.Strong, 0), client.Static(value)))),
		"put":      errOf(ks.Put(ctx, "k", value)),
		"ap put":   errOf(c.Keyspace("ap").Put(ctx, "k", value)),
		"count":    errOf(ks.Count(ctx, store.Query{})),
		"watch":    errOf(ks.Watch(ctx, everything)),
		"grant":    errOf(ks.Grant(ctx, "k", time.Minute)),
		"lock":     errOf(ks.Lock(ctx, "l", time.Minute)),
		"try lock": errOf(ks.TryLock(ctx, "l", time.Minute)),
		"leader":   errOf(ks.Leader(ctx, "e")),
		"topology": errOf(c.Topology(ctx)),
		"create":   errOf(c.CreateKeyspace(ctx, client.KeyspaceConfig{Name: "new", Mode: store.CP})),
		"delete":   c.DeleteKeyspace(ctx, "ks"),
	}
	for _, err := range ks.Observe(ctx, "e") {
		errs["observe"] = err
	}
	got, err := ks.GetMulti(ctx, []string{"k"})
	if errs["multi"] = err; err == nil {
		errs["multi"] = got[0].Err
	}
	return errs
}

func TestCallsAfterCancelOrCloseAreCanceled(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(&store.Error{Code: store.Conflict}) // as errgroup does after another call has failed
		for _, at := range []string{"", "n1"} {
			for _, used := range []bool{false, true} {
				c := join(t, m, at)
				if used {
					must(t, errOf(c.Keyspace("ks").Put(t.Context(), "k", value)))
				}
				for name, err := range everyCall(ctx, c) {
					wantEnded(t, at+" canceled "+name, err, store.Canceled, context.Canceled)
				}
				must(t, c.Close())
				for name, err := range everyCall(t.Context(), c) {
					wantEnded(t, at+" closed "+name, err, store.Canceled, client.ErrClosed)
				}
			}
		}
	})
}

func TestCallsAfterTheDeadlineMatchDeadlineExceeded(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		ctx, cancel := context.WithTimeoutCause(t.Context(), 0, errors.New("the application's own cause"))
		defer cancel()
		for _, at := range []string{"", "n1"} {
			c := join(t, m, at)
			for _, state := range []string{"new", "used"} {
				for name, err := range everyCall(ctx, c) {
					if name != "prefer" && !errors.Is(err, context.DeadlineExceeded) { // prefer has a fallback
						t.Errorf("%s of a %s client at %q: %v", name, state, at, err)
					}
				}
				must(t, errOf(c.Keyspace("ks").Put(t.Context(), "k", value)))
			}
		}
	})
}

func TestCallsThatRunOutOfTimeMatchDeadlineExceeded(t *testing.T) {
	calls := func(ctx context.Context, c *client.Client) map[string]func() error {
		ks := c.Keyspace("ks")
		return map[string]func() error{
			"get":    func() error { return errOf(ks.Get(ctx, "k")) },
			"put":    func() error { return errOf(ks.Put(ctx, "k", value)) },
			"ap put": func() error { return errOf(c.Keyspace("ap").Put(ctx, "k", value, client.WithW(store.WAll))) },
			"update": func() error { return errOf(ks.Update(ctx, "k", addOne)) },
			"count":  func() error { return errOf(ks.Count(ctx, store.Query{})) },
			"prefix": func() error { return errOf(ks.DeletePrefix(ctx, "k")) },
			"watch":  func() error { return errOf(ks.Watch(ctx, everything)) },
			"lock":   func() error { return errOf(ks.Lock(ctx, "l", time.Minute)) },
			"delete": func() error { return c.DeleteKeyspace(ctx, "ks") },
			"backup": func() error { return errOf(c.SaveBackup(ctx, io.Discard, client.BackupConfig{})) },
		}
	}
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		must(t, m.SetFaults(t.Context(), append(link.Isolate("n1", m.Nodes()), link.Isolate("n2", []string{"n2", "n3"})...)))
		var all sync.WaitGroup
		for _, limit := range []time.Duration{15 * time.Millisecond, 200 * time.Millisecond, 2 * time.Second} {
			for _, at := range []string{"", "n1"} {
				for name, call := range calls(within(t, limit), join(t, m, at)) {
					all.Go(func() {
						began := time.Now()
						err := call() // a call that fails early has used up its attempts
						if took := time.Since(began); err != nil && took >= limit*3/4 && !errors.Is(err, context.DeadlineExceeded) {
							t.Errorf("%s at %q, after %v of %v: %v", name, at, took, limit, err)
						}
					})
				}
			}
		}
		all.Wait()
	})
}

func TestEarlyFailureIsNoTimeout(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.read = func(context.Context, store.Query) (store.Page, error) { return store.Page{}, store.Unavailable }
		})
		c := w.open(func(cfg *client.Config) { cfg.Attempts = 1 })
		_, err := c.Keyspace("ks").Get(within(t, 100*time.Millisecond), "k")
		if !errors.Is(err, store.Unavailable) || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("error is %#v, want only Unavailable", err)
		}
	})
}

func TestCallsInProgressEndWithCancelAndClose(t *testing.T) {
	for _, at := range []string{"", "n1"} {
		for _, cause := range []error{context.Canceled, client.ErrClosed} {
			world(t, store.CP, func(t *testing.T, w *cluster) {
				w.each(func(n *node) {
					n.read = func(ctx context.Context, _ store.Query) (store.Page, error) {
						<-ctx.Done()
						return store.Page{}, store.Unavailable
					}
					n.write = func(ctx context.Context, c store.Command) (store.Result, error) {
						if c.Op == store.Put {
							<-ctx.Done()
							return store.Result{}, store.Unknown
						}
						return store.Result{Revision: 100}, nil
					}
				})
				c := w.open(func(cfg *client.Config) { cfg.At = at })
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var calls sync.WaitGroup
				calls.Go(func() { wantEnded(t, at+" get", errOf(c.Keyspace("ks").Get(ctx, "k")), store.Canceled, cause) })
				calls.Go(func() { wantEnded(t, at+" put", errOf(c.Keyspace("ks").Put(ctx, "k", value)), store.Unknown, cause) })
				synctest.Wait()
				if errors.Is(cause, client.ErrClosed) {
					must(t, c.Close())
				} else {
					cancel()
				}
				calls.Wait()
			})
		}
	}
}

func TestWritersLearnThatTheClientIsClosed(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		c := join(t, m, "")
		var writers sync.WaitGroup
		for range 32 {
			writers.Go(func() {
				var err error
				for err == nil {
					_, _, err = c.Keyspace("ks").Increment(t.Context(), "n", 1)
				}
				if !errors.Is(err, client.ErrClosed) || errors.Is(err, store.SessionExpired) || store.AsError(err).Retryable() {
					t.Errorf("a writer ended with %v", err)
				}
			})
		}
		time.Sleep(50 * time.Millisecond)
		must(t, c.Close())
		writers.Wait()
	})
}

func TestWatchEndsAtTheDeadlineOfItsContext(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.feed()
		ctx := within(t, time.Minute)
		watch, err := w.keyspace().Watch(ctx, everything)
		must(t, err)
		defer watch.Close()
		wantEnded(t, "next", errOf(watch.Next(ctx)), store.Canceled, context.DeadlineExceeded)
	})
}

func TestWatchOutlivesACanceledNext(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		f := w.feed()
		watch, err := w.keyspace().Watch(t.Context(), everything)
		must(t, err)
		defer watch.Close()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		wantEnded(t, "next", errOf(watch.Next(ctx)), store.Canceled, context.Canceled)
		f.write(1)
		wants(t, watch, 4, 4)
	})
}

// goroutinesOf returns the stacks of the goroutines of a client or of gRPC that have the label.
func goroutinesOf(t *testing.T, label string) (stacks []string) {
	var profile strings.Builder
	must(t, pprof.Lookup("goroutine").WriteTo(&profile, 1))
	for stack := range strings.SplitSeq(profile.String(), "\n\n") {
		if strings.Contains(stack, label) && (strings.Contains(stack, "dialkv/client.") || strings.Contains(stack, "golang.org/grpc")) {
			stacks = append(stacks, stack)
		}
	}
	return stacks
}

func TestCloseLeavesNoGoroutine(t *testing.T) {
	whole(t, 2, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		const label = "started by the client"
		var c *client.Client
		var lock *client.Lock
		waiter := make(chan error, 1)
		pprof.Do(t.Context(), pprof.Labels("test", label), func(ctx context.Context) {
			c = join(t, m, "")
			ks := c.Keyspace("ks")
			must(t, errOf(ks.Watch(ctx, everything))) // nobody reads or closes it
			must(t, errOf(ks.Campaign(ctx, "e", value, time.Hour)))
			var err error
			lock, err = ks.Lock(ctx, "l", time.Hour)
			must(t, err)
			go func() { waiter <- errOf(ks.Lock(ctx, "l", time.Hour)) }()
		})
		time.Sleep(time.Minute)
		if len(goroutinesOf(t, label)) == 0 {
			t.Fatal("the goroutines of the open client are not found")
		}

		must(t, c.Close())
		wantEnded(t, "lock", <-waiter, store.Canceled, client.ErrClosed)
		synctest.Wait()
		select {
		case <-lock.Lost():
		default:
			t.Error("the lock is not reported as lost")
		}
		for _, stack := range goroutinesOf(t, label) {
			t.Errorf("a goroutine is left:\n%s", stack)
		}
	})
}
