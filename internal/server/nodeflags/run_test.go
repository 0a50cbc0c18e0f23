package nodeflags

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// logged is a writer that calls itself with each line.
type logged func(line string)

func (l logged) Write(b []byte) (int, error) { l(string(b)); return len(b), nil }

// A node was killed and finds its disk full at the next start. Its log and its HTTP endpoint say
// what to do, and it can be stopped.
func TestStartThatWaitsForSpaceCanBeStopped(t *testing.T) {
	disk := vfs.NewCrashableMem()
	e, err := engine.Open(engine.Config{Dir: "data", FS: disk})
	if err != nil {
		t.Fatal(err)
	}
	b := e.Space(store.GroupID{Keyspace: 7}, 1).Batch()
	b.Set([]byte("key"), []byte("v"))
	if err := b.Commit(true); err != nil {
		t.Fatal(err)
	}
	killed := disk.CrashClone(vfs.CrashCloneCfg{})
	var freed atomic.Bool
	defer freed.Store(true)
	full := errorfs.Wrap(killed, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") && !freed.Load() {
			return syscall.ENOSPC
		}
		return nil
	}))
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	admin := free.Addr().String()
	if err := free.Close(); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	log := logged(func(line string) {
		if strings.Contains(line, "the disk is full: free space, and startup will continue") {
			h, err := gateway.AskHealth(ctx, nil, admin)
			if err != nil || h.Ready || !strings.Contains(strings.Join(h.Reasons, ""), "free space at data") {
				t.Errorf("%+v, %v", h, err)
			}
			stop()
		}
	})
	n, err := open(ctx, node.Config{
		Node: "n1", Data: "data", Logger: slog.New(slog.NewTextHandler(log, nil)),
		Network: node.Network{Listen: "127.0.0.1:0", Gossip: "127.0.0.1:0", Admin: admin}, Storage: node.Storage{FS: full},
	})
	if n != nil || err != nil {
		t.Errorf("it ends with %v, %v", n, err)
	}
	if err := e.Close(); err != nil {
		t.Error(err)
	}
}
