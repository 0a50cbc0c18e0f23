package client_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

func (k keeper) Status(context.Context, *kvpb.StatusRequest) (*kvpb.StatusResponse, error) {
	k.n.cluster.mu.Lock()
	defer k.n.cluster.mu.Unlock()
	return &kvpb.StatusResponse{UpgradeStep: uint32(k.n.step)}, nil
}

// setVersion sets the version in the topology, and the step of the nodes' directories.
func (w *cluster) setVersion(v clusterversion.Version, step clusterversion.Step) {
	w.change(func(t *shard.Topology) { t.Version, w.step = v, step })
}

func TestCallsFailAtOnceIfTheClusterVersionIsTooLow(t *testing.T) {
	six := clusterversion.Oldest.Step()
	for name, c := range map[string]struct {
		version clusterversion.Version
		step    clusterversion.Step
		want    error
	}{
		"no version":        {want: store.Unsupported},
		"6 is prepared":     {version: 5, step: six - 1, want: store.Unsupported},
		"6 is in use":       {version: 6, step: six},
		"the catalog lags":  {version: 1, step: six},
		"the newest in use": {version: clusterversion.Newest, step: clusterversion.Newest.Step()},
	} {
		for _, at := range []string{"", "n2"} {
			world(t, store.CP, func(t *testing.T, w *cluster) {
				w.setVersion(c.version, c.step)
				ks, began := w.open(func(cfg *client.Config) { cfg.At = at }).Keyspace("ks"), time.Now()
				_, err := ks.SetTTL(t.Context(), "k", time.Hour)
				sent := slices.ContainsFunc(w.writes(), func(c called) bool { return c.Op == store.SetTTL })
				if !errors.Is(err, c.want) || sent != (c.want == nil) || time.Since(began) > time.Second {
					t.Errorf("%s, at %q: got %v after %v, want %v; sent: %v", name, at, err, time.Since(began), c.want, sent)
				}
				if err != nil && !strings.Contains(store.AsError(err).Try, "run 0.9.0 on all nodes") {
					t.Errorf("%s, at %q: %v lacks the upgrade step", name, at, err)
				}
			})
		}
	}
}

func TestClientWorksAsSoonAsTheClusterIsUpgraded(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.setVersion(5, clusterversion.Version(5).Step())
		ks := w.keyspace()
		wantCode(t, errOf(ks.Put(t.Context(), "k", nil)), store.Unsupported)

		w.setVersion(6, clusterversion.Version(6).Step())
		must(t, errOf(ks.Put(t.Context(), "k", nil)))
	})
}

func TestClientKeepsTheHighestVersionThatItHasSeen(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		c := w.open(nil)
		for _, sent := range []clusterversion.Version{7, 6} {
			w.setVersion(sent, 0)
			if got, err := c.Topology(t.Context()); err != nil || got.Version != 7 {
				t.Errorf("after a node has sent version %d: %d, %v", sent, got.Version, err)
			}
		}
		w.setVersion(0, 0) // as old nodes that were started by mistake
		_, err := c.Topology(t.Context())
		wantCode(t, err, store.Unsupported)
	})
}
