package main

import (
	"bytes"
	"context"
	"encoding/xml"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/dialkv/dialkv/store"
)

func TestOfferTellsRejectionsFromOtherFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outcomes := []error{nil, &store.Error{Code: store.Overloaded}, rpctypes.ErrTooManyRequests, context.DeadlineExceeded}
		var calls atomic.Int64
		ok, rejected, failed := offer(t.Context(), 2*time.Second, 100, func() error {
			time.Sleep(regionTimeout)
			return outcomes[calls.Add(1)%4]
		})
		if ok != 25 || rejected != 50 || failed != 25 {
			t.Errorf("got %v : %v : %v, want 25 : 50 : 25", ok, rejected, failed)
		}
	})
}

func TestCapacityOfANarrowLinkIsItsBandwidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got := measureCapacity(t.Context(), 5*time.Second, 1, func() error {
			r, w := io.Pipe()
			go (&wan{bandwidth: 200_000}).copyDelayed(w, bytes.NewReader(make([]byte, 100_000)), time.Millisecond)
			_, err := io.Copy(io.Discard, r)
			return err
		})
		if got < 1.95 || got > 2.05 {
			t.Errorf("got %v calls per second, want 2", got)
		}
	})
}

func TestPlotHasAPointForEachLoad(t *testing.T) {
	svg := plotOverload([]curve{{"dialkv", []float64{90, 100, 50, 0}}})
	if err := xml.Unmarshal(svg, new(struct{})); err != nil || !bytes.Contains(svg, []byte("M 100,92 153,75 298,158 540,240")) {
		t.Errorf("%v\n%s", err, svg)
	}
}
