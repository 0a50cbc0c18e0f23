package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func openMirror(t *testing.T, ks *client.Keyspace, cfg client.MirrorConfig) *client.Mirror {
	t.Helper()
	m, err := ks.Mirror(t.Context(), cfg)
	must(t, err)
	t.Cleanup(m.Close)
	return m
}

func wantMirrored(t *testing.T, m *client.Mirror, want string) {
	t.Helper()
	var got []string
	for _, item := range m.Items() {
		got = append(got, fmt.Sprintf("%s=%s", item.Key, item.Value))
	}
	if strings.Join(got, " ") != want || m.Err() != nil {
		t.Errorf("the mirror has %q and the error %v, want %q", got, m.Err(), want)
	}
}

func wantRecent(t *testing.T, m *client.Mirror) {
	t.Helper()
	for range 20 {
		if age := m.Age(); age > 3*time.Second {
			t.Fatalf("the age is %v", age)
		}
		time.Sleep(300 * time.Millisecond)
	}
}

func TestMirrorFollowsItsPrefix(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, ks *client.Keyspace) {
		putText(t, ks, "f/a", "1")
		putText(t, ks, "f/b", "1")
		m := openMirror(t, ks, client.MirrorConfig{Prefix: "f/"})
		wantMirrored(t, m, "f/a=1 f/b=1")
		entered := openMirror(t, c.At("n3").Keyspace("ks"), client.MirrorConfig{Prefix: "f/"})
		putText(t, ks, "f/a", "2")
		putText(t, ks, "f/c", "1")
		putText(t, ks, "f/d", "1", client.WithTTL(time.Second))
		putText(t, ks, "other", "1")
		_, err := ks.Delete(t.Context(), "f/b")
		must(t, err)
		time.Sleep(3 * time.Second)
		for _, m := range []*client.Mirror{m, entered} {
			wantMirrored(t, m, "f/a=2 f/c=1")
			wantRecent(t, m)
		}
		m.Get("f/a").Value[0] = 'x'
		stored, err := ks.Get(t.Context(), "f/a")
		must(t, err)
		if got := m.Get("f/a"); string(got.Value) != "2" || got.Revision != stored.Revision || got.Created != stored.Created || got.Version != stored.Version {
			t.Errorf("the mirror has %+v, the keyspace %+v", got, stored)
		}
	}, plainCP, plainAP, shardedCP, shardedAP)
}

func TestMirrorSurvivesDeadNodesAndRestarts(t *testing.T) {
	linktest.Large(t)
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, ks *client.Keyspace) {
		m := openMirror(t, ks, client.MirrorConfig{})
		for _, node := range c.Nodes() {
			c.Kill(node)
			time.Sleep(5 * time.Second)
			putText(t, c.At("").Keyspace("ks"), "k", node)
			time.Sleep(8 * time.Second)
			wantMirrored(t, m, "k="+node)
			c.Restart(node)
		}
		c.RestartAll()
		putText(t, c.At("").Keyspace("ks"), "k", "again", client.WithTimeout(10*time.Second))
		time.Sleep(20 * time.Second)
		wantMirrored(t, m, "k=again")
		wantRecent(t, m)
	}, shardedCP, shardedAP)
}

func TestMirrorAgeCoversAWriteThatItLacks(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, _ *client.Keyspace) {
		m := openMirror(t, c.At("n1").Keyspace("ks"), client.MirrorConfig{})
		c.Isolate("n1")
		putText(t, c.At("n2").Keyspace("ks"), "k", "1", client.WithTimeout(10*time.Second))
		for written := time.Now(); time.Since(written) < 20*time.Second; time.Sleep(100 * time.Millisecond) {
			if m.Age() < time.Since(written) {
				t.Fatalf("the age is %v, and a write of %v ago is missing", m.Age(), time.Since(written))
			}
		}
		c.Heal()
		time.Sleep(20 * time.Second)
		wantMirrored(t, m, "k=1")
		wantRecent(t, m)
	}, plainCP, plainAP)
}

func TestMirrorScansAgainAfterCompacted(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, ks *client.Keyspace) {
		putText(t, ks, "a", "saved")
		var snapshot bytes.Buffer
		must(t, ks.Save(t.Context(), &snapshot))
		putText(t, ks, "a", "later")
		putText(t, ks, "b", "later")
		m := openMirror(t, c.At("").Keyspace("ks"), client.MirrorConfig{})
		_, err := ks.Restore(t.Context(), bytes.NewReader(snapshot.Bytes()))
		must(t, err)
		time.Sleep(3 * time.Second)
		wantMirrored(t, m, "a=saved")
		wantRecent(t, m)
	}, shardedCP)
}

func TestMirrorLeavesAReplicaThatDiedWithItsWrites(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, _ *client.Keyspace) {
		cfg := c.Config()
		cfg.Near = "n1"
		near, err := client.Open(t.Context(), cfg)
		must(t, err)
		defer near.Close()
		c.Isolate("n1")
		putText(t, near.Keyspace("ks"), "a", "only at n1")
		m := openMirror(t, near.Keyspace("ks"), client.MirrorConfig{})
		wantMirrored(t, m, "a=only at n1")
		c.Kill("n1")
		putText(t, c.At("n2").Keyspace("ks"), "b", "1")
		time.Sleep(25 * time.Second)
		wantMirrored(t, m, "b=1")
	}, plainAP)
}

func TestMirrorKeepsItsLimit(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, _ *clienttest.Cluster, ks *client.Keyspace) {
		cfg, large := client.MirrorConfig{MaxBytes: 2000}, strings.Repeat("x", 1000)
		m := openMirror(t, ks, cfg)
		for range 5 {
			putText(t, ks, "a", large)
		}
		time.Sleep(time.Second)
		must(t, m.Err())
		putText(t, ks, "b", large)
		time.Sleep(5 * time.Second)
		wantCode(t, m.Err(), store.TooLarge)
		if len(m.Items()) != 1 || m.Age() < 5*time.Second {
			t.Errorf("the ended mirror has %d items and the age %v", len(m.Items()), m.Age())
		}
		_, err := ks.Mirror(t.Context(), cfg)
		wantCode(t, err, store.TooLarge)
	}, shardedCP)
}

func TestMirrorSaysWhyItEnded(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, ks *client.Keyspace) {
		own := c.At("")
		closed, orphan, deleted := openMirror(t, ks, client.MirrorConfig{}), openMirror(t, own.Keyspace("ks"), client.MirrorConfig{}), openMirror(t, ks, client.MirrorConfig{})
		closed.Close()
		must(t, own.Close())
		must(t, c.Client().DeleteKeyspace(t.Context(), "ks"))
		c.Create(plainCP)
		time.Sleep(20 * time.Second)
		if !errors.Is(closed.Err(), context.Canceled) || orphan.Err() == nil {
			t.Errorf("after Close: %v; after that of the client: %v", closed.Err(), orphan.Err())
		}
		wantCode(t, deleted.Err(), store.NoSuchKeyspace)
	}, plainCP, plainAP)
}

func TestCanceledMirrorIsNotRetryable(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, _ *clienttest.Cluster, ks *client.Keyspace) {
		closed := openMirror(t, ks, client.MirrorConfig{})
		closed.Close()
		wantEnded(t, "closed", closed.Err(), store.Canceled, context.Canceled)

		ctx, cancel := context.WithCancelCause(t.Context())
		canceled, err := ks.Mirror(ctx, client.MirrorConfig{})
		must(t, err)
		cancel(&store.Error{Code: store.Unavailable}) // as errgroup does after another call has failed
		canceled.Close()
		wantEnded(t, "canceled", canceled.Err(), store.Canceled, context.Canceled)

		late, err := ks.Mirror(within(t, time.Minute), client.MirrorConfig{})
		must(t, err)
		time.Sleep(2 * time.Minute)
		wantEnded(t, "deadline", late.Err(), store.Canceled, context.DeadlineExceeded)
	}, plainCP)
}

func TestMirrorsShareTheirStreamAndTheProofOfTheirAge(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, _ *client.Keyspace) {
		app := openCounting(t, c)
		var m *client.Mirror
		for i := range 100 {
			m = openMirror(t, app.Keyspace("ks"), client.MirrorConfig{Prefix: fmt.Sprint(i, "/")})
		}
		app.scans.Store(0)
		wantRecent(t, m)
		if streams, reads := app.streams.Load(), app.scans.Load(); streams != 1 || reads > 30 {
			t.Errorf("100 mirrors have opened %d streams, and made %d reads in 6 s", streams, reads)
		}
	}, plainCP, plainAP)
}

func TestMirrorTellsOfChangesAndOfItsEnd(t *testing.T) {
	onKeyspaces(t, func(t *testing.T, c *clienttest.Cluster, ks *client.Keyspace) {
		m := openMirror(t, ks, client.MirrorConfig{Prefix: "a/"})
		changed := m.Changed()
		for _, writer := range []*client.Client{c.Client(), c.At("n2")} {
			must(t, m.Await(within(t, 5*time.Second), putText(t, writer.Keyspace("ks"), "other", "v")))
		}
		select {
		case <-changed:
			t.Error("a write outside the prefix counts as a change")
		case <-m.Done():
			t.Error("the mirror has ended")
		default:
		}
		for i := range 20 {
			must(t, m.Await(within(t, 500*time.Millisecond), putText(t, ks, "a/k", fmt.Sprint(i))))
			wantMirrored(t, m, fmt.Sprint("a/k=", i))
		}
		<-changed
		wantCode(t, m.Await(t.Context(), client.Result{}), store.Invalid)
		other, err := c.Client().CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "other", Mode: store.CP})
		must(t, err)
		wantCode(t, m.Await(t.Context(), putText(t, other, "a/k", "v")), store.Invalid)
		must(t, c.Client().DeleteKeyspace(t.Context(), "ks"))
		<-m.Done()
		wantCode(t, m.Err(), store.NoSuchKeyspace)
	}, plainCP, plainAP, shardedCP, shardedAP)
}
