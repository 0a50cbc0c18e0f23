package clienttest_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"
)

func TestCallOverridesTheDefaultLevel(t *testing.T) {
	onCP(t, func(t *testing.T, _ *clienttest.Cluster, plain *client.Keyspace) {
		weak := plain.With(client.At(client.Eventual))
		steps := client.Prefer(client.Try(client.Monotonic, 0))
		for i, test := range []struct {
			handle *client.Keyspace
			opts   []client.Option
			want   store.Level
		}{
			{plain, nil, store.Strong},
			{weak, nil, store.Eventual},
			{weak, []client.Option{client.At(client.Causal)}, store.Causal},
			{weak, []client.Option{client.At(store.LevelDefault)}, store.Strong},
			{weak, []client.Option{steps}, store.Monotonic},
			{weak.With(client.WithTimeout(time.Second)), nil, store.Eventual},
			{weak.With(client.Bounded(time.Second)), nil, store.Bounded},
			{weak.With(steps), nil, store.Monotonic},
			{weak.With(steps), []client.Option{client.At(client.Causal)}, store.Causal},
			{weak.With(steps).With(client.At(client.Causal)), nil, store.Causal},
		} {
			if item, err := test.handle.Get(t.Context(), "k", test.opts...); err != nil || item.Proof.Asked != test.want {
				t.Errorf("case %d: got %v, %v; want %v", i, item.Proof.Asked, err, test.want)
			}
		}
		if page, err := weak.Read(t.Context(), store.Query{Key: "k", Level: store.Strong}); err != nil || page.Proof.Asked != store.Strong {
			t.Errorf("a strong query: got %v, %v", page.Proof.Asked, err)
		}
	})
}

func TestDefaultLevelAppliesOnlyToReads(t *testing.T) {
	onCP(t, func(t *testing.T, c *clienttest.Cluster, plain *client.Keyspace) {
		ctx, cfg, weakReads := t.Context(), c.Config(), new(atomic.Int32)
		cfg.Observe.Call = func(e client.CallEvent) {
			if e.Level == store.Monotonic {
				weakReads.Add(1)
			}
		}
		weak := openClient(t, cfg).Keyspace(plain.Name()).With(client.At(client.Monotonic))
		ok := func(_ any, err error) { t.Helper(); must(t, err) }
		ok(weak.Update(ctx, "k", func(client.Item) ([]byte, error) { return nil, nil }))
		ok(weak.DeletePrefix(ctx, "k"))
		ok(weak.TryLock(ctx, "lock", time.Minute))
		ok(weak.Leader(ctx, "election"))
		ok(weak.Mirror(ctx, client.MirrorConfig{Prefix: "k"}))
		ok(weak.Watch(ctx, store.WatchQuery{Key: "k"}))
		if n := weakReads.Load(); n != 0 {
			t.Fatalf("%d internal reads had the default level", n)
		}
		ok(weak.GetMulti(ctx, []string{"k"}))
		ok(weak.Read(ctx, store.Query{Key: "k"}))
		ok(weak.BeginScan(ctx, store.Query{}, client.InGroup(0)))
		ok(weak.Count(ctx, store.Query{}, client.InGroup(0)))
		if n := weakReads.Load(); n != 4 {
			t.Errorf("%d of 4 reads had the default level", n)
		}
	})
}

func TestDefaultsOfWrites(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{})
		ctx, session := t.Context(), c.Client().NewSession()
		carts := c.Create(clienttest.Keyspace{Name: "carts", Mode: store.AP}).With(client.WithW(store.WAll), client.In(session))
		if r, err := carts.Put(ctx, "k", []byte("v")); err != nil || r.Wanted != 3 || session.Token() == "" {
			t.Errorf("got w=%d, %v and the token %q", r.Wanted, err, session.Token())
		}
		wantValue(t, carts, "k", "v")
		if r, err := carts.Put(ctx, "k", nil, client.WithW(store.WLocal)); err != nil || r.Wanted != 1 {
			t.Errorf("with w=local: got w=%d, %v", r.Wanted, err)
		}
		if _, err := carts.With(client.WithTimeout(time.Microsecond)).Put(ctx, "k", nil); err == nil {
			t.Error("the default timeout was ignored")
		}
		for i, bad := range []client.Option{client.Create(), client.WithTTL(time.Hour), client.InGroup(0), client.In(nil), client.Prefer(), client.Progress()} {
			if _, err := carts.With(bad).With().Put(ctx, "k", nil); !errors.Is(err, store.Invalid) {
				t.Errorf("bad default %d: got %v", i, err)
			}
		}
	})
}

// openClient returns a client that is closed at the end of the test.
func openClient(t *testing.T, cfg client.Config) *client.Client {
	t.Helper()
	c, err := client.Open(t.Context(), cfg)
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	return c
}
