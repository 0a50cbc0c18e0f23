package datadir

import (
	"errors"
	"net"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
)

func TestNodesMetWhileTheNodeEndsAreNotWritten(t *testing.T) {
	e, err := engine.Open(engine.Config{Dir: "data", FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	r := OpenRuns(e)
	met := link.Run{Incarnation: link.Incarnation{Start: 7, Run: 8}, Follows: 6, Written: 9, Addr: "n2:7400"}
	if err := r.Put("n2", met); err != nil {
		t.Fatal(err)
	}
	if all, err := r.List(); err != nil || all["n2"] != met {
		t.Errorf("it lists %+v, %v", all, err)
	}
	r.Close()
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	if err := r.Put("n3", met); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after the end: %v", err)
	}
}
