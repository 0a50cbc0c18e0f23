package frontends

import (
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/server/node/internal/stage"
)

func TestAPIIsUnavailableUntilTheNodeHasJoined(t *testing.T) {
	endpoint, err := link.NewNetwork(link.NetworkConfig{}).Endpoint("n1")
	if err != nil {
		t.Fatal(err)
	}
	defer endpoint.Close()
	s, err := Listen(Config{
		Node: "n1", API: "127.0.0.1:0", Endpoint: endpoint, Logger: slog.New(slog.DiscardHandler),
		Files: link.NewClientBudget(link.MaxFiles()), Buffers: budget.New(1<<20, time.Second), Failed: func(string, error) {},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer stage.Start(t.Context(), nil, s.ServeAdmin, s.ServePage, s.ServeAPI, s.ServeRedis).Stop()

	resp, err := http.Get("http://" + s.APIAddr() + "/v1/keyspaces")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusServiceUnavailable || !strings.Contains(string(body), "no cluster yet") {
		t.Errorf("the API answers %d %s", resp.StatusCode, body)
	}
	if others := s.AdminAddr() + s.WebAddr() + s.RedisAddr(); others != "" {
		t.Errorf("servers without an address listen at %s", others)
	}
}

func TestAPILimitsFollowMemoryAndFiles(t *testing.T) {
	for _, c := range []struct {
		memory                int64
		files, conns, watches int
	}{
		{2 << 30, 65536, 16384, 10_000},
		{64 << 30, 1 << 20, 16384, 10_000},
		{1 << 30, 65536, 8192, 6144},
		{128 << 20, 65536, 4096, 3072},
		{0, 65536, 4096, 3072},
		{2 << 30, 1024, 256, 192},
	} {
		if conns, watches := apiLimits(c.memory, c.files); conns != c.conns || watches != c.watches {
			t.Errorf("got %d connections and %d watches, want %+v", conns, watches, c)
		}
	}
}
