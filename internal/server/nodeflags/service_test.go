package nodeflags

import (
	"errors"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/store"
)

func TestHealthOfANodeThatDoesNotServeIsStatus4(t *testing.T) {
	starting := gateway.Watched{Health: func() gateway.Health { return gateway.Health{Node: "n1", Reasons: []string{"it starts"}} }}
	server := httptest.NewServer(starting.Handler())
	defer server.Close()
	err := Run(t.Context(), []string{"--health", "--admin", server.Listener.Addr().String()}, none, io.Discard, NewOutput(io.Discard), nil)
	if !errors.Is(err, store.Unavailable) || ExitCode(err) != 4 || !strings.Contains(err.Error(), "it starts") {
		t.Errorf("got %v", err)
	}
}
