// Not on Windows: it has no systemd.

package nodeflags

import (
	"crypto/rand"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestSystemdIsToldWhyTheNodeIsNotReady(t *testing.T) {
	socket := "@" + rand.Text()
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	waiting := gateway.Health{Reasons: []string{"no leader", "two\nlines"}}
	states := []gateway.Health{waiting, waiting, {Ready: true}, {Reasons: []string{strings.Repeat("x", 5000)}}}

	linktest.Bubble(t, func(t *testing.T) {
		calls := 0
		go reportStatus(t.Context(), slog.Default(), func() gateway.Health {
			calls++
			return states[min(calls, len(states))-1]
		})
		<-time.After(time.Minute)
	})

	if err := systemd.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"STATUS=not ready: no leader; two lines", "STATUS=ready", "STATUS=not ready: xxx"} {
		got := make([]byte, 4096) // systemd's limit
		if n, err := systemd.Read(got); err != nil || n == len(got) || !strings.HasPrefix(string(got), want) {
			t.Fatalf("got %.80q, %v; want %q", got, err, want)
		}
	}
}
