package link

import (
	"io"
	"testing"
	"time"
)

func TestBytesInFlightFollowRateAndDelay(t *testing.T) {
	const size = 8 << 20
	for name, c := range map[string]struct {
		rule Rule
		want int // the bytes that a writer gets rid of at once
	}{
		"near":            {Rule{Delay: time.Millisecond}, window},
		"farther":         {Rule{Delay: 8 * time.Millisecond}, 1_000_000},
		"far":             {Rule{Delay: 50 * time.Millisecond}, mostInFlight},
		"far and limited": {Rule{Delay: 50 * time.Millisecond, Bandwidth: 10_000_000}, 500_000},
		"far and narrow":  {Rule{Delay: 50 * time.Millisecond, Uplink: 1_000_000}, window},
	} {
		t.Run(name, func(t *testing.T) {
			inMemory(t, NetworkConfig{}, func(t *testing.T, s *stage) {
				here, there := s.connect(t, "n1", "n2", Raft)
				c.rule.From, c.rule.To = "n1", "n2"
				s.set(t, c.rule)
				_ = here.SetWriteDeadline(time.Now().Add(time.Microsecond))
				written, _ := here.Write(make([]byte, size))
				if written != c.want {
					t.Errorf("%d bytes are in flight, want %d", written, c.want)
				}
				_ = here.SetWriteDeadline(time.Time{})
				go func() { _, _ = here.Write(make([]byte, size-written)) }()
				if _, err := io.ReadFull(there, make([]byte, size)); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
