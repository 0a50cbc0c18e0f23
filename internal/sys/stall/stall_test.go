package stall

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestTimerCountsFromTheLastProgress(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var p Progress
		began, fired := time.Now(), make(chan time.Duration, 1)
		timer := p.AfterFunc(time.Second, func() { fired <- time.Since(began) })
		for range 10 {
			time.Sleep(900 * time.Millisecond)
			p.Note()
		}
		if at := <-fired; at != 10*time.Second {
			t.Errorf("fired after %v, want 10s", at)
		}
		timer.Reset()
		timer.Stop()
		time.Sleep(5 * time.Second)
		timer.Reset()
		if at := <-fired; at != 16*time.Second {
			t.Errorf("fired again after %v, want 16s", at)
		}
	})
}

func TestTransferFailsOnlyIfItStalls(t *testing.T) {
	for name, c := range map[string]struct {
		pause  time.Duration // before each piece
		rate   int
		stalls bool
	}{
		"slow":           {pause: 2 * time.Second},
		"silent":         {pause: 4 * time.Second, stalls: true},
		"above the rate": {pause: 2 * time.Second, rate: piece / 2},
		"below the rate": {pause: 2 * time.Second, rate: piece, stalls: true},
	} {
		limit, message := Limit{Silence: 3 * time.Second, Rate: c.rate}, make([]byte, 64*piece)
		try := func(direction string, transfer func(net.Conn) (int, error), peer func(net.Conn, []byte) (int, error)) {
			linktest.Bubble(t, func(t *testing.T) {
				near, far := net.Pipe()
				go func() {
					defer near.Close()
					if _, err := transfer(near); errors.Is(err, os.ErrDeadlineExceeded) != c.stalls {
						t.Errorf("%s %s: got %v", name, direction, err)
					}
				}()
				for err := error(nil); err == nil; _, err = peer(far, make([]byte, piece)) {
					time.Sleep(c.pause)
				}
			})
		}
		try("read", func(c net.Conn) (int, error) {
			return io.ReadFull(&Reader{From: c, SetDeadline: c.SetReadDeadline, Limit: limit}, message)
		}, net.Conn.Write)
		try("write", func(c net.Conn) (int, error) {
			return (&Writer{To: c, SetDeadline: c.SetWriteDeadline, Limit: limit}).Write(message)
		}, net.Conn.Read)
	}
}

func TestBatchFollowsTheLink(t *testing.T) {
	const limit = 1 << 20
	var b Batch
	for _, rate := range []int{100 << 20, 64 << 10, 1 << 10, 256 << 10, 100 << 20} {
		for range 8 {
			n := b.Size(limit)
			b.Done(n, time.Duration(n)*time.Second/time.Duration(rate))
		}
		if got, want := b.Size(limit), min(max(rate, minBatch), limit); got != want {
			t.Errorf("at %d bytes a second: batches of %d bytes, want %d", rate, got, want)
		}
	}
	if b.Failed(); b.Size(limit) != minBatch {
		t.Errorf("after a failure: batches of %d bytes", b.Size(limit))
	}
}
