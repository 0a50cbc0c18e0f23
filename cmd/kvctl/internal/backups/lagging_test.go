package backups

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/link"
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
	for mode, refusal := range map[store.Mode]store.Code{store.CP: store.NotLeader, store.AP: store.Unavailable} {
		t.Run(mode.String(), func(t *testing.T) { testCutOffDuringRestore(t, mode, refusal) })
	}
}

func testCutOffDuringRestore(t *testing.T, mode store.Mode, refusal store.Code) {
	bubble(t, func(t *testing.T) {
		old, fresh := start(t, nodes(1)), start(t, nodes(3))
		old.write(old.create(client.KeyspaceConfig{Name: "orders", Mode: mode}), put("k", "v"))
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

		if r, err := n3.Read(t.Context(), get); err != nil || r.GetError().GetCode() != string(refusal) {
			t.Errorf("while n3 is cut off, it answers %v, %v; want %s", r, err, refusal)
		}
		fresh.cut("")
		time.Sleep(10 * time.Second)
		if r, err := n3.Read(t.Context(), get); err != nil || len(r.GetItems()) != 1 {
			t.Errorf("after the heal n3 answers %v, %v; want the key", r, err)
		}
	})
}

// Slow links leave time between the node's news of the keyspace and the arrival of its data.
func TestNodeThatWasDownDuringARestoreServesNoEmptyKeyspace(t *testing.T) {
	bubble(t, func(t *testing.T) {
		old, fresh := start(t, nodes(1)), start(t, nodes(3))
		old.write(old.create(client.KeyspaceConfig{Name: "likes", Mode: store.AP}), put("k", "v"))
		file, _ := old.save()
		must(t, fresh.Kill(t.Context(), "n3"))
		_, err := fresh.c.RestoreBackup(t.Context(), bytes.NewReader(file), client.RestoreConfig{Replicas: 3})
		must(t, err)

		must(t, fresh.SetFaults(t.Context(), []link.Rule{{From: link.Any, To: "n3", Delay: 50 * time.Millisecond}}))
		started := make(chan error, 1)
		go func() { started <- fresh.Restart(t.Context(), "n3") }()

		get, served := &kvpb.ReadRequest{Keyspace: "likes", Key: "k", Level: store.Eventual.String()}, false
		for end := time.Now().Add(time.Minute); !served && time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			n3, err := fresh.KV("n3")
			if err != nil {
				continue
			}
			r, err := n3.Read(t.Context(), get)
			if served = err == nil && r.GetError() == nil; served && len(r.GetItems()) != 1 {
				t.Errorf("n3 answers %v; want the key", r)
			}
		}
		if must(t, <-started); !served {
			t.Error("n3 never serves the keyspace")
		}
	})
}
