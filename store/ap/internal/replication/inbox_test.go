package replication

import (
	"context"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// pacedPlayer is a player whose frames arrive at an interval.
type pacedPlayer struct {
	player
	interval time.Duration
}

func (p *pacedPlayer) Recv() ([]byte, error) {
	select {
	case <-time.After(p.interval):
	case <-p.ctx.Done():
		return nil, p.ctx.Err()
	}
	return p.player.Recv()
}

func TestPartsOfASplitFrameShareACommit(t *testing.T) {
	for _, c := range []struct {
		name string
		// Each write fills a part.
		writes   int
		interval time.Duration
		// The first commit has wantFrames, and begins wantWait after the first frame has arrived.
		wantFrames int
		wantWait   time.Duration
	}{
		{name: "a whole frame does not wait", writes: 1, interval: time.Millisecond, wantFrames: 1},
		{name: "a fast link", writes: 5, interval: time.Millisecond, wantFrames: 5, wantWait: 4 * time.Millisecond},
		{name: "a slow link", writes: 5, interval: joinWait * 3 / 4, wantFrames: 2, wantWait: joinWait},
		{name: "a full inbox", writes: 40, interval: time.Microsecond, wantFrames: 32, wantWait: 31 * time.Microsecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				var sent recorder
				frame := new(logpb.Entries)
				for range c.writes {
					frame.Writes = append(frame.Writes, make([]byte, smallFrame))
				}
				sender := &source{e: new(Endpoint), stream: &sent}
				if err := sender.sendEntries(frame); err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithCancel(t.Context())
				in, ended := make(inbox, 1), make(chan struct{})
				go func() {
					defer close(ended)
					in.fill(ctx, &pacedPlayer{player{ctx, sent.frames}, c.interval}, func(time.Time) {})
				}()

				got := in.complete(<-in)

				if waited := time.Since(got.frames[0].at); len(got.frames) != c.wantFrames || waited != c.wantWait {
					t.Errorf("the commit has %d frames after %v, want %d after %v", len(got.frames), waited, c.wantFrames, c.wantWait)
				}
				cancel()
				<-ended
			})
		})
	}
}
