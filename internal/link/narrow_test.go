package link

import (
	"io"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestBytesTrickleThroughANarrowLinkBeforeTheEnd(t *testing.T) {
	inMemory(t, NetworkConfig{}, func(t *testing.T, s *stage) {
		here, there := s.connect(t, "n1", "n2", Raft)
		s.set(t, Rule{From: "n1", To: "n2", Bandwidth: 10 * minSegment})
		send(t, here, strings.Repeat("x", 20*minSegment))
		_ = here.Close()
		for range 20 {
			start := time.Now()
			n, err := there.Read(make([]byte, window))
			if took := time.Since(start); n != minSegment || took != 100*time.Millisecond {
				t.Fatalf("read %d bytes after %v: %v", n, took, err)
			}
		}
		if _, err := there.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the stream ended with %v", err)
		}
	})
}

func TestConnectionsShareAnUplinkFairly(t *testing.T) {
	inMemory(t, NetworkConfig{}, func(t *testing.T, s *stage) {
		s.set(t, Rule{From: Any, To: Any, Uplink: 100 * minSegment})
		var readers sync.WaitGroup
		defer readers.Wait()
		for pair, want := range map[Pair]time.Duration{{"n1", "n2"}: 2 * time.Second, {"n1", "n3"}: 2 * time.Second, {"n2", "n3"}: time.Second} {
			here, there := s.connect(t, pair.From, pair.To, Raft)
			send(t, here, strings.Repeat("x", 100*minSegment))
			readers.Go(func() {
				start := time.Now()
				_, err := io.ReadFull(there, make([]byte, 100*minSegment))
				if took := time.Since(start); err != nil || (took-want).Abs() > 20*time.Millisecond {
					t.Errorf("%v took %v, want %v: %v", pair, took, want, err)
				}
			})
		}
		here, there := s.connect(t, "n1", "n2", Calls)
		start := time.Now()
		send(t, here, "ping")
		expect(t, there, "ping")
		if took := time.Since(start); took > 21*time.Millisecond {
			t.Errorf("a small message waited %v, more than a segment of each connection", took)
		}
	})
}

func TestConnectionStallsAtItsFirstWriteAboveTheMTU(t *testing.T) {
	onEach(t, func(t *testing.T, s *stage) {
		s.set(t, Rule{From: "n1", To: "n2", MTU: 5})
		here, there := s.connect(t, "n1", "n2", Raft)
		send(t, here, "small")
		send(t, here, "too large")
		send(t, here, "!")
		expect(t, there, "small")
		expectSilence(t, there)
		s.set(t)
		expect(t, there, "too large!")
	})
}

func TestForgottenConnectionsAreSilentAndNewOnesWork(t *testing.T) {
	inMemory(t, NetworkConfig{}, func(t *testing.T, s *stage) {
		here, there := s.connect(t, "n1", "n2", Raft)
		s.set(t, Rule{From: Any, To: Any, Forgotten: time.Now()})
		send(t, here, "lost")
		_ = here.Close()
		expectSilence(t, there)
		send(t, there, "no error")
		here, there = s.connect(t, "n1", "n2", Raft)
		send(t, here, "new")
		expect(t, there, "new")
	})
}
