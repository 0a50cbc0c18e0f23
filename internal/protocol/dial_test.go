package protocol_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
)

// A node may have left the cluster for good, and whoever once called it lives on.
func TestNobodyIsDialledForEver(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var dials atomic.Int64 // by grpc's goroutines
		cc, err := protocol.Dial("n1", func(context.Context, string) (net.Conn, error) {
			dials.Add(1)
			return nil, errors.New("refused")
		})
		if err != nil {
			t.Fatal(err)
		}
		defer cc.Close()
		cc.Connect()
		time.Sleep(time.Minute)
		before := dials.Load()
		time.Sleep(time.Hour)
		if after := dials.Load() - before; before < 10 || after > 0 {
			t.Errorf("%d dials in the first minute, and %d in the hour after it", before, after)
		}
		cc.Connect()
		if !cc.WaitForStateChange(t.Context(), connectivity.Idle) {
			t.Fatal("it is not dialled again")
		}
		time.Sleep(time.Second)
		if dials.Load() == before {
			t.Error("whoever comes again finds nobody who dials")
		}
	})
}
