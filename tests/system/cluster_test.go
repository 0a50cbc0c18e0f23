package system

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// registryAt returns the registry of clusters that kvctl uses if KV_HOME is home.
func registryAt(home string) (*localcluster.Registry, error) {
	return localcluster.OpenRegistry(func(name string) string { return map[string]string{"KV_HOME": home}[name] })
}

// newCluster returns a registry of its own for a cluster, and cfg with a directory and the command
// that runs a node.
func newCluster(t testing.TB, cfg localcluster.StartConfig) (*localcluster.Registry, localcluster.StartConfig) {
	t.Helper()
	dir := t.TempDir()
	r, err := registryAt(filepath.Join(dir, "home"))
	if err != nil {
		t.Fatal(err)
	}
	cfg.Name, cfg.Dir, cfg.Command = "test", filepath.Join(dir, "data"), []string{kvctl(t), "run-node"}
	return r, cfg
}

// startCluster starts nodes on this machine, and stops them at the end of the test.
func startCluster(t testing.TB, cfg localcluster.StartConfig, keyspaces ...*kvpb.CreateKeyspaceRequest) *localcluster.Procs {
	t.Helper()
	r, cfg := newCluster(t, cfg)
	p, err := r.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	createKeyspaces(t, p, keyspaces...)
	return p
}

func createKeyspaces(t testing.TB, p *localcluster.Procs, keyspaces ...*kvpb.CreateKeyspaceRequest) {
	t.Helper()
	admin, err := p.Admin("n1")
	for _, ks := range keyspaces {
		if err == nil {
			_, err = admin.CreateKeyspace(t.Context(), ks)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// connect returns a client with an empty session.
func connect(t testing.TB, p *localcluster.Procs) *client.Client {
	t.Helper()
	c, err := p.Client(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // closing a session fails if the nodes are gone
	return c
}

// openCluster returns a cluster that kvctl started with the given KV_HOME.
func openCluster(t testing.TB, home, name string) *localcluster.Procs {
	t.Helper()
	r, err := registryAt(home)
	if err != nil {
		t.Fatal(err)
	}
	p, err := r.Open(name, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Release() })
	return p
}

// stopClusters stops every cluster that kvctl started with the given KV_HOME.
func stopClusters(t testing.TB, home string) {
	r, err := registryAt(home)
	if err != nil {
		t.Error(err)
		return
	}
	names, err := r.Names()
	for _, name := range names {
		p, openErr := r.Open(name, nil)
		if openErr == nil {
			openErr = p.Close()
		}
		err = errors.Join(err, openErr)
	}
	if err != nil {
		t.Error(err)
	}
}

// writers are clients that write new keys one after another, and read each of them back.
type writers struct {
	keyspace *client.Keyspace
	session  *client.Session
	stop     func()      // returns when all writers have ended
	wrote    chan string // the keys of acknowledged writes

	acknowledged []string // the keys that were received from wrote
}

// startWriters starts n writers that share a session. They stop at the end of the test, or before
// by stop.
func startWriters(t testing.TB, c *client.Client, keyspace string, n int) *writers {
	ctx, cancel := context.WithCancel(t.Context())
	w := &writers{keyspace: c.Keyspace(keyspace), session: c.NewSession(), wrote: make(chan string, 1<<20)}
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { w.run(ctx, t, i) })
	}
	w.stop = func() { cancel(); running.Wait() }
	t.Cleanup(w.stop)
	return w
}

// run writes keys that begin with "new/" until ctx is canceled, at most 200 in a second.
func (w *writers) run(ctx context.Context, t testing.TB, writer int) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		key := fmt.Sprintf("new/%d/%d", writer, n)
		if _, err := w.keyspace.Put(ctx, key, valueOf(key), client.In(w.session)); err != nil {
			continue // the write was not acknowledged
		}
		w.wrote <- key
		if item, err := w.keyspace.Get(ctx, key, client.In(w.session)); err == nil && !bytes.Equal(item.Value, valueOf(key)) {
			t.Errorf("%s/%s was written and is read as %.20q", w.keyspace.Name(), key, item.Value)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// valueOf returns the value that writers give a key. It has about a thousand bytes. Every fifth has five
// times as many, so that the nodes store it apart from its key.
func valueOf(key string) []byte {
	size := 1000
	if strings.HasSuffix(key, "0") || strings.HasSuffix(key, "5") {
		size *= 5
	}
	return bytes.Repeat([]byte(key), size/len(key))
}

// awaitWrites waits until n further writes are acknowledged.
func (w *writers) awaitWrites(t testing.TB, n int) {
	t.Helper()
	w.collect()
	for range n {
		select {
		case key := <-w.wrote:
			w.acknowledged = append(w.acknowledged, key)
		case <-t.Context().Done():
			t.Fatal("no write is acknowledged any more")
		}
	}
}

// collect receives the keys that were written until now.
func (w *writers) collect() {
	for range len(w.wrote) {
		w.acknowledged = append(w.acknowledged, <-w.wrote)
	}
}

// verify reads back every acknowledged write. The writers must have stopped. The keyspace may belong
// to a newer client.
func (w *writers) verify(t testing.TB, k *client.Keyspace) {
	t.Helper()
	w.collect()
	for _, key := range w.acknowledged {
		item, err := k.Get(t.Context(), key, client.In(w.session), client.WithTimeout(30*time.Second))
		if err != nil {
			t.Fatalf("%s/%s was acknowledged: %v", k.Name(), key, err)
		}
		if !bytes.Equal(item.Value, valueOf(key)) {
			t.Errorf("%s/%s was acknowledged and is %.20q", k.Name(), key, item.Value)
		}
	}
	t.Logf("%s: %d writes acknowledged", k.Name(), len(w.acknowledged))
}
