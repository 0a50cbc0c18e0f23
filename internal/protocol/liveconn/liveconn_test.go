package liveconn

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

func frame(kind, flags byte, payload string) string {
	return string([]byte{0, byte(len(payload) >> 8), byte(len(payload)), kind, flags, 0, 0, 0, 1}) + payload
}

// RFC 9113 allows no frame between the preface and the settings (section 3.4), or within a field block (section 4.3).
func TestScannerFindsTheGapsBetweenFrames(t *testing.T) {
	all, gaps := "", []int(nil)
	for _, unit := range []string{
		strings.Repeat("P", 24) + HTTP2.ping,
		frame(1, 0, "first") + frame(9, 0, "") + frame(9, 4, "last"),
		frame(0, 0, HTTP2.receipt),
		HTTP2.receipt,
		frame(1, 4, "whole"),
	} {
		all += unit
		gaps = append(gaps, len(all))
	}
	for step := 1; step <= len(all); step++ {
		s, at := scanner{Framing: HTTP2, seen: -HTTP2.preface}, 0
		for piece := range slices.Chunk([]byte(all), step) {
			_, receipt := s.scan(piece)
			want := at < gaps[3] && gaps[3] <= at+len(piece)
			at += len(piece)
			if receipt != want || s.inside() == slices.Contains(gaps, at) {
				t.Fatalf("in steps of %d, at byte %d: receipt %v, inside %v", step, at, receipt, s.inside())
			}
		}
	}
}

// records returns only whole records, as TLS does.
type records struct{ net.Conn }

func (r records) NetConn() net.Conn          { return r.Conn }
func (r records) Read(b []byte) (int, error) { return io.ReadFull(r.Conn, b[:1000]) }

func TestDialerClosesOnlyASilentConnection(t *testing.T) {
	const ms = time.Millisecond
	begun := HTTP2.receipt + frame(0, 0, strings.Repeat("x", 1000))[:20]
	for name, c := range map[string]struct {
		// The peer sends first, then next after each of 100 pauses, and then nothing.
		first, next string
		pause       time.Duration
		tls, active bool
		closedAfter time.Duration
	}{
		"dead":                  {first: HTTP2.receipt, closedAfter: 3500 * ms},
		"peer without receipts": {first: HTTP2.ping, closedAfter: 13500 * ms},
		"small frames":          {first: HTTP2.receipt, next: HTTP2.ping, pause: 3000 * ms, closedAfter: 3500 * ms},
		"upload":                {first: HTTP2.receipt, next: HTTP2.receipt, pause: 200 * ms, active: true, closedAfter: 3500 * ms},
		"download":              {first: begun, next: "x", pause: 100 * ms, active: true, closedAfter: 4300 * ms},
		"download with losses":  {first: begun, next: "x", pause: 3000 * ms, active: true, closedAfter: 18500 * ms},
		"one slow record":       {first: begun, next: "x", pause: 250 * ms, tls: true, active: true, closedAfter: 15500 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				near, far := net.Pipe()
				if c.tls {
					near = records{stall.BelowTLS(near)}
				}
				var transfers Transfers
				conn, ended := Dialed(near, HTTP2, &transfers), make(chan error, 1)
				go func() { _, _ = io.Copy(io.Discard, far) }()
				go func() { _, err := io.Copy(io.Discard, conn); ended <- err }()
				_, _ = io.WriteString(conn, strings.Repeat("P", 24)+HTTP2.ping)
				_, _ = io.WriteString(far, c.first)
				for range 100 {
					time.Sleep(c.pause)
					if _, err := io.WriteString(far, c.next); err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
					_, _ = io.WriteString(conn, HTTP2.ping)
				}
				if transfers.Active() != c.active {
					t.Errorf("a transfer is active: %v", transfers.Active())
				}
				began := time.Now()
				if err := <-ended; !errors.Is(err, ErrSilent) || time.Since(began) != c.closedAfter {
					t.Errorf("the connection ends after %v, want %v: %v", time.Since(began), c.closedAfter, err)
				}
			})
		})
	}
}

func TestEarlierPausesDelayTheCloseOnlyForAWhile(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		idle time.Duration
		// With sibling, another connection to the peer keeps receiving a frame.
		sibling     bool
		closedAfter time.Duration
	}{
		"at once":               {closedAfter: 18*s + s/2},
		"soon":                  {idle: 10 * s, closedAfter: 8*s + s/2},
		"later":                 {idle: stall.MaxGrace, closedAfter: 3*s + s/2},
		"beside a live sibling": {idle: stall.MaxGrace, sibling: true, closedAfter: 4*s + s/2},
		"at once, with sibling": {sibling: true, closedAfter: 18*s + s/2},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				near, far := net.Pipe()
				var transfers Transfers
				conn, ended := Dialed(near, Calls, &transfers), make(chan error, 1)
				go func() { _, _ = io.Copy(io.Discard, far) }()
				go func() {
					_, err := io.Copy(io.Discard, conn)
					ended <- err
				}()
				_, _ = io.WriteString(far, "\x00\x00\x00\x01")
				time.Sleep(2 * s)
				_, _ = io.WriteString(far, "x")
				time.Sleep(c.idle)
				synctest.Wait()

				began := time.Now()
				_, _ = io.WriteString(conn, Calls.ping)
				for c.sibling && len(ended) == 0 && time.Since(began) < time.Minute {
					time.Sleep(s / 8)
					transfers.Continue(began, 0)
					synctest.Wait()
				}

				if err := <-ended; !errors.Is(err, ErrSilent) || time.Since(began) != c.closedAfter {
					t.Errorf("the connection ends after %v, want %v: %v", time.Since(began), c.closedAfter, err)
				}
			})
		})
	}
}

// dialedPipe returns a dialer's connection whose bytes are discarded, and a function that sends bytes to it.
func dialedPipe(t *testing.T) (*Conn, func(string)) {
	near, far := net.Pipe()
	conn := Dialed(near, HTTP2, new(Transfers))
	t.Cleanup(func() { _ = conn.Close() })
	go func() { _, _ = io.Copy(io.Discard, far) }()
	go func() { _, _ = io.Copy(io.Discard, conn) }()
	return conn, func(s string) {
		_, _ = io.WriteString(far, s)
		synctest.Wait()
	}
}

func TestBacklogIsTheTimeWithoutAGapBetweenFrames(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		conn, send := dialedPipe(t)
		data := frame(0, 0, "0123456789")
		head, tail := data[:12], data[12:]
		for i, step := range []struct {
			send       string
			wait, want time.Duration
		}{
			{data, time.Second, 0},
			{head, MinBacklog - 1, 0},
			{tail, 0, 0},
			{head, MinBacklog, MinBacklog},
			{tail + head, MinBacklog, 2 * MinBacklog},
			{tail, backlogMemory - 1, MinBacklog},
			{data, 1, 0},
		} {
			send(step.send)
			time.Sleep(step.wait)
			if got := conn.Backlog(); got != step.want {
				t.Errorf("step %d: got %v, want %v", i, got, step.want)
			}
		}
	})
}

func TestLapseLastsUntilItIsConfirmed(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		conn, send := dialedPipe(t)
		send(HTTP2.ping)
		time.Sleep(lapse)
		if conn.Lapsed() {
			t.Error("it has lapsed early")
		}
		time.Sleep(time.Nanosecond)
		send(HTTP2.ping)
		if !conn.Lapsed() {
			t.Error("bytes that may have waited in a buffer have ended the lapse")
		}
		conn.Confirm()
		if conn.Lapsed() {
			t.Error("Confirm has not ended the lapse")
		}
	})
}
