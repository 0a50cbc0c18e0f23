package cp

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

func TestRenewalRestartsTheTTLOfALease(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &state{meta: &logpb.State{}, leases: map[uint64]*logpb.Lease{1: {Id: 1, TtlMs: 1000}}}
		expiry := newLeaseExpiry(s)
		wantRemaining := func(want time.Duration, due int) {
			t.Helper()
			list, _ := expiry.due(expireBatch)
			if got := expiry.remaining(1); got != want || len(list) != due {
				t.Errorf("%v remain and %d leases are due, want %v and %d", got, len(list), want, due)
			}
		}
		<-time.After(700 * time.Millisecond)
		wantRemaining(300*time.Millisecond, 0)

		renewal := s.begin()
		renewal.keepAlive(&logpb.Command{Lease: 1})
		expiry.update(s, renewal.leases)
		wantRemaining(time.Second, 0)
		<-time.After(999 * time.Millisecond)
		wantRemaining(time.Millisecond, 0)
		<-time.After(time.Millisecond)
		wantRemaining(0, 1)
	})
}
