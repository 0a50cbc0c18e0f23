package external

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// If a node ends before it is ready, the error says why, and the other nodes that were started end
// too.
func TestFailedStartReportsWhy(t *testing.T) {
	env := map[string]string{"KV_HOME": t.TempDir()}
	r, err := localcluster.OpenRegistry(func(name string) string { return env[name] })
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err = r.Start(ctx, localcluster.StartConfig{Name: "t", Command: []string{"sh", "-c", "echo the disk is made of cheese; exit 1"}})
	if err == nil || !strings.Contains(err.Error(), "made of cheese") || !strings.Contains(store.AsError(err).Try, "kvctl cluster logs") {
		t.Errorf("got %v", err)
	}
	if _, err := r.Start(ctx, localcluster.StartConfig{Name: "u", Command: []string{"/nonexistent"}}); err == nil {
		t.Error("a program that is not there was started")
	}
}
