package operator

import (
	"context"
	"errors"
	"testing"

	"github.com/dialkv/dialkv/internal/contract"
)

// slowNode is a cluster whose one node is never ready in time.
type slowNode struct {
	Cluster

	ended error // why the node has ended by then, or nil if it runs
}

func (slowNode) Nodes() []string { return []string{"n1"} }

func (s slowNode) Ended(string) error { return s.ended }

func (slowNode) Restart(ctx context.Context, _ string) error {
	<-ctx.Done()
	return contract.Expired(ctx, "n1 to be ready")
}

// The error of a node has the advice that the repair needs. The end of the wait has none.
func TestStartReturnsTheErrorOfTheNode(t *testing.T) {
	for _, want := range []error{nil, errors.New("the group was recovered from another node")} {
		if got := newMachines(slowNode{ended: want}, t.Logf).start(t.Context(), "n1"); !errors.Is(got, want) {
			t.Errorf("start returned %v, want %v", got, want)
		}
	}
}

// stoppableNode is a cluster whose one node runs until it is stopped.
type stoppableNode struct{ slowNode }

func (s *stoppableNode) Stop(context.Context, string) error {
	s.ended = errors.New("stopped")
	return nil
}

func TestLostNodeThatRunsAgainSurvivesAStop(t *testing.T) {
	m := newMachines(new(stoppableNode), t.Logf)
	m.setLost("n1", true)

	if err := m.stop(t.Context(), "n1"); err != nil || len(m.stopped()) != 1 {
		t.Errorf("the nodes to start are %v, and the error is %v", m.stopped(), err)
	}
}
