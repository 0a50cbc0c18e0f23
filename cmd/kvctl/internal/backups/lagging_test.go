package backups

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol/backup"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// cuttingReader reads a backup, and calls cut before each read.
type cuttingReader struct {
	io.ReadSeeker
	cut func()
}

func (r cuttingReader) Read(b []byte) (int, error) {
	r.cut()
	return r.ReadSeeker.Read(b)
}

func TestReplicaThatMissedTheRestoreServesNoEmptyKeyspace(t *testing.T) {
	bubble(t, func(t *testing.T) {
		old, fresh := start(t, nodes(1)), start(t, nodes(3))
		old.write(old.create(client.KeyspaceConfig{Name: "orders", Mode: store.CP}), put("k", "v"))
		file, _ := old.save()
		var id uint64
		cutOnceStaged := func() {
			topology, err := fresh.c.Topology(t.Context())
			must(t, err)
			if k, staged := topology.Keyspace(backup.StagingName("orders")); staged && id == 0 {
				id = k.ID
				time.Sleep(2 * time.Second) // n3 catches up with the empty group
				fresh.cut("n3|n1,n2")
			}
		}
		_, err := fresh.c.RestoreBackup(t.Context(), cuttingReader{bytes.NewReader(file), cutOnceStaged}, client.RestoreConfig{Replicas: 3})
		must(t, err)
		n3, err := fresh.KV("n3")
		must(t, err)
		get := &kvpb.ReadRequest{Keyspace: "orders", KeyspaceId: id, Key: "k", Level: store.Eventual.String()}

		if r, err := n3.Read(t.Context(), get); err != nil || r.GetError().GetCode() != string(store.NotLeader) {
			t.Errorf("while n3 is cut off, it answers %v, %v; want NotLeader", r, err)
		}
		fresh.cut("")
		time.Sleep(10 * time.Second)
		if r, err := n3.Read(t.Context(), get); err != nil || len(r.GetItems()) != 1 {
			t.Errorf("after the heal n3 answers %v, %v; want the key", r, err)
		}
	})
}
