package clustertest

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	kv "github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/frontend/redis"
	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

// withoutCluster runs f in virtual time with a connection that has no buffers, and that may read a quarter of the
// memory ahead. Only commands without keys work. In the end no memory must be held.
func withoutCluster(t *testing.T, memory int64, f func(t *testing.T, r *client)) {
	t.Helper()
	linktest.Bubble(t, func(t *testing.T) {
		limited := budget.New(memory, time.Hour)
		server := redis.NewServer(redis.Config{
			Memory: limited, Logger: slog.New(slog.DiscardHandler), Client: func() *kv.Client { return new(kv.Client) },
			Act: func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, error) { return ctx, nil },
		})
		here, there := net.Pipe()
		go server.ServeConn(t.Context(), there)
		f(t, newClient(t, here))
		_ = here.Close()
		time.Sleep(time.Second)
		if limited.Used() != 0 {
			t.Errorf("%d bytes are still held", limited.Used())
		}
	})
}

func echoed(i int) string { return fmt.Sprintf("%01000d", i) }

// echoes returns n commands of about 1 KB each.
func echoes(n int) string {
	var all strings.Builder
	for i := range n {
		all.WriteString(redistest.Bulk("ECHO", echoed(i)))
	}
	return all.String()
}

// countEchoes reads up to n answers to echoes. It returns how many were right, and the first other one.
func (c *client) countEchoes(n int) (int, string) {
	c.t.Helper()
	for i := range n {
		if got := c.Answer(); got != echoed(i) {
			return i, got
		}
	}
	return n, ""
}

func TestPipelineIsSentBeforeAnAnswerIsRead(t *testing.T) {
	withoutCluster(t, 16<<20, func(t *testing.T, r *client) {
		for range 3 { // together they exceed the memory of the connection
			r.Send(echoes(1500))
			if n, other := r.countEchoes(1500); other != "" {
				t.Fatalf("answer %d is %.100s", n, other)
			}
		}
	})
}

func TestPipelineBeyondTheMemoryEndsWithAnError(t *testing.T) {
	withoutCluster(t, 2<<20, func(t *testing.T, r *client) {
		r.Send(echoes(1000))
		if n, other := r.countEchoes(1000); n < 200 || !strings.HasPrefix(other, "-ERR Protocol error: the pipeline is too large") {
			t.Errorf("answer %d is %.100s", n, other)
		}
		if got := r.Answer(); got != "closed" {
			t.Errorf("after the error: %.100s", got)
		}
	})
}

func TestOnlyAStalledLargeCommandTimesOut(t *testing.T) {
	large := redistest.Bulk("ECHO", strings.Repeat("v", 200_000))
	for name, c := range map[string]struct {
		command string
		pause   time.Duration // before each of its last three bytes
		closed  bool
	}{
		"stalled":          {large, 31 * time.Second, true},
		"slow":             {large, 29 * time.Second, false},
		"small, very slow": {redistest.Bulk("ECHO", "v"), time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			withoutCluster(t, 2<<20, func(t *testing.T, r *client) {
				end := len(c.command) - 3
				_, err := io.WriteString(r, c.command[:end])
				for ; err == nil && end < len(c.command); end++ {
					time.Sleep(c.pause)
					_ = r.SetDeadline(time.Time{})
					_, err = io.WriteString(r, c.command[end:end+1])
				}
				if (err != nil) != c.closed || (err == nil && r.Answer()[0] != 'v') {
					t.Errorf("sending ends with %v", err)
				}
			})
		})
	}
}

func TestSlowReaderLosesNoCommand(t *testing.T) {
	t.Run("it sends more than the memory", func(t *testing.T) {
		withoutCluster(t, 2<<20, func(t *testing.T, r *client) {
			go func() { _, _ = io.WriteString(r, echoes(1000)) }() // after an error answers are missing
			time.Sleep(3 * time.Second)
			if n, other := r.countEchoes(1000); other != "" {
				t.Errorf("answer %d is %.100s", n, other)
			}
		})
	})
	t.Run("there is no memory to read ahead", func(t *testing.T) {
		withoutCluster(t, 128<<10, func(t *testing.T, r *client) {
			r.Send("ECHO a\r\n")
			time.Sleep(20 * time.Second)
			if got := r.Answer() + r.Do("ECHO b"); got != "ab" {
				t.Errorf("got %s", got)
			}
		})
	})
}

func TestPipelineLargerThanTheSocketsIsAnswered(t *testing.T) {
	linktest.Long(t)
	r := start(t, 1).connect(t, 0)
	const count = 1500
	value := strings.Repeat("v", 16<<10)
	for i := range count {
		r.Send(redistest.Bulk("SET", fmt.Sprint(i), value) + redistest.Bulk("GET", fmt.Sprint(i)))
	}
	for i := range count {
		if got := r.Answer() + r.Answer(); got != "+OK"+value {
			t.Fatalf("round %d: %.100s", i, got)
		}
	}
}

func TestLargeReplyReachesASlowClientButNoTricklingOne(t *testing.T) {
	for rate, want := range map[int64]error{32_000: nil, 1000: io.EOF} {
		withoutCluster(t, 64<<20, func(t *testing.T, r *client) {
			const size = 1 << 20
			r.Send(redistest.Bulk("ECHO", strings.Repeat("v", size)))
			var err error
			for left := int64(size); left > 0 && err == nil; left -= rate {
				time.Sleep(time.Second)
				_, err = io.CopyN(io.Discard, r, min(rate, left))
			}
			if err != want {
				t.Errorf("at %d bytes a second: got %v, want %v", rate, err, want)
			}
		})
	}
}
