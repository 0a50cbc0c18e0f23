package client_test

import (
	"context"
	"errors"
	"slices"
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
	return &kvpb.StatusResponse{}, nil
}

// setVersion sets the version in the topology, and the format in the status of the nodes.
func (w *cluster) setVersion(v clusterversion.Version, format kvpb.Format) {
	w.change(func(t *shard.Topology) { t.Version, w.format = v, format })
}

func (w *cluster) hasReceived(op store.Op) bool {
	return slices.ContainsFunc(w.writes(), func(c called) bool { return c.Op == op })
}

func TestCommandIsSentOnlyIfTheClusterVersionAllowsIt(t *testing.T) {
	for name, c := range map[string]struct {
		version clusterversion.Version
		format  kvpb.Format
		want    error
	}{
		"version 1":         {version: 1, want: store.Unsupported},
		"version 2":         {version: 2},
		"0.2.0":             {want: store.Unsupported},
		"0.3.0, unfinished": {format: kvpb.Format_FORMAT_OLD, want: store.Unsupported},
		"0.3.0, prepared":   {format: kvpb.Format_FORMAT_PREPARED, want: store.Unsupported},
		"0.3.0, finished":   {format: kvpb.Format_FORMAT_NEW},
	} {
		for _, at := range []string{"", "n2"} {
			world(t, store.CP, func(t *testing.T, w *cluster) {
				w.setVersion(c.version, c.format)
				ks := w.open(func(cfg *client.Config) { cfg.At = at }).Keyspace("ks")
				_, err := ks.SetTTL(t.Context(), "k", time.Hour)
				if sent := w.hasReceived(store.SetTTL); !errors.Is(err, c.want) || sent != (c.want == nil) {
					t.Errorf("%s, at %q: got %v, want %v; sent: %v", name, at, err, c.want, sent)
				}
			})
		}
	}
}

func TestClientUsesAVersionAsSoonAsTheClusterHasIt(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.setVersion(1, 0)
		ks := w.keyspace()
		_, err := ks.RemoveTTL(t.Context(), "k")
		wantCode(t, err, store.Unsupported)

		w.setVersion(2, 0)
		_, err = ks.RemoveTTL(t.Context(), "k")
		must(t, err)
	})
}

func TestClientKeepsTheHighestVersionThatItHasSeen(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		c := w.open(nil)
		for _, sent := range []clusterversion.Version{2, 1, 0} {
			w.setVersion(sent, kvpb.Format_FORMAT_PREPARED)
			if got, err := c.Topology(t.Context()); err != nil || got.Version != 2 {
				t.Errorf("after a node has sent version %d: %d, %v", sent, got.Version, err)
			}
		}
	})
}
