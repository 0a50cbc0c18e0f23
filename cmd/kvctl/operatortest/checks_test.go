package operatortest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	loadPause  = 250 * time.Millisecond // between two writes to a keyspace
	writeLimit = 2 * time.Second
	probeLimit = 10 * time.Second // for a group to serve while doctor finds no fault
	settleTime = 5 * time.Second  // for ap replicas to exchange their last writes
)

// startLoad writes new keys to all keyspaces, until the function that it returns is called.
func (w *world) startLoad() (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var writes sync.WaitGroup
	writes.Go(func() {
		for range sleep.Ticks(ctx, loadPause) {
			for _, k := range w.ledger.keyspaces {
				writes.Go(func() { w.put(k.Name, []byte(time.Since(w.began).String())) })
			}
		}
	})
	return func() {
		cancel()
		writes.Wait()
	}
}

// put writes a new key, and records that in the ledger.
func (w *world) put(keyspace string, value []byte) {
	put := w.ledger.begin(keyspace, value)
	_, err := w.client.Keyspace(keyspace).Put(w.t.Context(), put.key, value, client.WithTimeout(writeLimit))
	if err == nil {
		w.ledger.acknowledge(put)
	}
}

// checkDoctorSeesOutages fails if a group does not serve, and doctor finds no fault before and after that.
func (w *world) checkDoctorSeesOutages() {
	if !w.diagnose().Healthy {
		return
	}
	if err := w.probeGroups(); err != nil && w.diagnose().Healthy {
		w.t.Fatalf("doctor finds no fault, but %v\n%s", err, w.execute([]string{"cluster", "status"}).out)
	}
}

// probeGroups writes and reads a key of every group, with a new client.
func (w *world) probeGroups() error {
	c := w.openClient()
	defer c.Close()
	t, err := c.Topology(w.t.Context())
	for _, k := range t.Keyspaces {
		for s := uint32(0); s < k.Groups && err == nil && k.ID != store.CatalogKeyspace; s++ {
			if err = probe(w.t.Context(), c.Keyspace(k.Name), keyIn(k, s)); err != nil {
				return fmt.Errorf("group %d of %s does not serve: %w", s, k.Name, err)
			}
		}
	}
	return err
}

// probe tries to write and read a key, for probeLimit.
func probe(ctx context.Context, k *client.Keyspace, key string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	for range sleep.Ticks(ctx, time.Second) {
		if _, err = k.Put(ctx, key, nil); err == nil {
			_, err = k.Get(ctx, key)
		}
		if err == nil || errors.Is(err, store.NoSuchKeyspace) {
			return nil
		}
	}
	return err
}

// keyIn returns a key of the shard that the load does not use.
func keyIn(k shard.Keyspace, s uint32) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("probe", i); k.Shard(key) == s {
			return key
		}
	}
}

// checkWrites fails if a write is missing that was acknowledged, and whose loss no command has announced.
func (w *world) checkWrites() {
	time.Sleep(settleTime)
	c := w.openClient()
	defer c.Close()
	found := make(map[string][]byte)
	for _, k := range w.ledger.keyspaces {
		for item, err := range c.Keyspace(k.Name).Scan(w.t.Context(), store.Query{}) {
			if errors.Is(err, store.NoSuchKeyspace) {
				break
			}
			must(w.t, err)
			found[item.Key] = item.Value
		}
	}
	required := w.ledger.required()
	var missing []string
	for _, put := range required {
		if !bytes.Equal(found[put.key], put.value) {
			missing = append(missing, fmt.Sprintf("%s/%s of group %d, value %.12q", put.keyspace, put.key, put.shard, put.value))
		}
	}
	if len(missing) > 0 {
		w.t.Errorf("%d of %d acknowledged writes are gone without an announcement, from %s to %s",
			len(missing), len(required), missing[0], missing[len(missing)-1])
	}
	w.logf("%d of %d writes were required", len(required), len(w.ledger.all()))
}

// checkDisks fails if copies of replicas have filled the small disk.
func (w *world) checkDisks() {
	if w.small != "" && !w.restored && w.cluster.DiskOverflows(w.small) > 0 {
		w.t.Errorf("balancing has filled the disk of %s", w.small)
	}
}
