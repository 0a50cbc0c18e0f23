package localcluster_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func wantUnknown(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, store.Unknown) || strings.Contains(err.Error(), "nothing was changed") || !strings.Contains(store.AsError(err).Try, "again") {
		t.Errorf("got %v, want Unknown with the advice to repeat it", err)
	}
}

func TestRecoveryThatIsRefusedAfterALostAnswerIsUnknown(t *testing.T) {
	eachThinSite(t, func(g *thinSite) {
		g.putAll("k")
		g.must(nil, g.Kill(g.ctx(), "n3"))
		time.Sleep(5 * time.Second) // until the catalog has a leader
		result := make(chan error, 1)
		go func() {
			_, err := g.operator.RecoverGroups(g.ctx(), g.recovery())
			result <- err
		}()
		time.Sleep(time.Second)

		// The node with the request dies. The group is no longer lost when the request is repeated.
		g.must(nil, errors.Join(g.Kill(g.ctx(), "n1"), g.Kill(g.ctx(), "n2")))
		errs := make([]error, 3)
		clusterstate.Each(g.Nodes(), func(i int, node string) { errs[i] = g.Restart(g.ctx(), node) })
		g.must(nil, errors.Join(errs...))

		wantUnknown(g.t, <-result)
	})
}

// silentN1 is a cluster in which requests to n1 for a removal get no answer.
type silentN1 struct{ localcluster.Cluster }

func (c silentN1) Admin(name string) (kvpb.AdminClient, error) {
	admin, err := c.Cluster.Admin(name)
	if name == "n1" {
		admin = unansweredRemoval{admin}
	}
	return admin, err
}

type unansweredRemoval struct{ kvpb.AdminClient }

func (unansweredRemoval) RemoveNode(context.Context, *kvpb.RemoveNodeRequest, ...grpc.CallOption) (*kvpb.RemoveNodeResponse, error) {
	return nil, errors.New("connection reset")
}

func TestRemovalAfterALostAnswerIsUnknownUnlessTheCatalogRefusesIt(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		if _, err := localcluster.Retire(s.ctx(), silentN1{s}, "n3", true, nil); !errors.Is(err, store.Invalid) {
			t.Errorf("declaring a running node dead returns %v, want Invalid", err)
		}

		partition(t, s, "n1|n2|n3")
		_, err := localcluster.Retire(s.ctx(), silentN1{s}, "n3", true, nil)

		wantUnknown(t, err)
	})
}
