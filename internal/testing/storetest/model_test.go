package storetest

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

var kinds = []struct {
	name   string
	mode   store.Mode
	policy store.Policy
}{
	{"cp", store.CP, 0},
	{"ap lww", store.AP, store.LWW},
	{"ap siblings", store.AP, store.Siblings},
	{"ap counter", store.AP, store.Counter},
	{"ap set", store.AP, store.Set},
	{"ap map", store.AP, store.Map},
}

func TestModel(t *testing.T) {
	for _, kind := range kinds {
		t.Run(kind.name, func(t *testing.T) {
			Run(t, Config{Mode: kind.mode, Policy: kind.policy, In: linktest.Bubble, Open: func(t *testing.T) []contract.Replica {
				return runReplicas(t, NewModel(kind.mode, kind.policy))
			}})
		})
	}
}

// Three replicas that share one model are always consistent, so the tests must not ask for more.
func TestModelWithThreeNodes(t *testing.T) {
	linktest.Large(t)
	for _, kind := range kinds {
		t.Run(kind.name, func(t *testing.T) {
			Run(t, Config{Mode: kind.mode, Policy: kind.policy, In: linktest.Bubble, Depose: depose, Open: func(t *testing.T) []contract.Replica {
				one, leader := NewModel(kind.mode, kind.policy), new(atomic.Int32)
				return runReplicas(t, sharedNode{one, 0, leader}, sharedNode{one, 1, leader}, sharedNode{one, 2, leader})
			}})
		})
	}
}

var nodeNames = []string{"n1", "n2", "n3"}

// sharedNode is one of several nodes that share a model. On cp only the leader accepts writes.
type sharedNode struct {
	contract.Replica
	n      int32
	leader *atomic.Int32
}

func depose(_ *testing.T, leader contract.Replica) {
	d := leader.(sharedNode)
	d.leader.Store((d.n + 1) % int32(len(nodeNames)))
}

func (d sharedNode) Status() contract.Status {
	s := d.Replica.Status()
	s.Node, s.Members = nodeNames[d.n], nodeNames
	if s.Mode == store.CP {
		s.Leader = nodeNames[d.leader.Load()]
	}
	return s
}

func (d sharedNode) Read(ctx context.Context, q store.Query) (store.Page, error) {
	page, err := d.Replica.Read(ctx, q)
	page.Proof.Node = nodeNames[d.n]
	return page, err
}

func (d sharedNode) Write(ctx context.Context, c store.Command) (store.Result, error) {
	if s := d.Status(); s.Mode == store.CP && s.Leader != s.Node {
		return store.Result{}, &store.Error{Code: store.NotLeader, Op: c.Op.String(), Node: s.Node, Leader: s.Leader}
	}
	r, err := d.Replica.Write(ctx, c)
	r.Proof.Node = nodeNames[d.n]
	r.Acked, r.Wanted = 3, c.W.Of(3)
	return r, err
}

// runReplicas runs replicas until the test ends.
func runReplicas(t *testing.T, replicas ...contract.Replica) []contract.Replica {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, len(replicas))
	for _, r := range replicas {
		go func() { ended <- r.Run(ctx) }()
	}
	t.Cleanup(func() {
		cancel()
		for range replicas {
			if err := <-ended; err != nil {
				t.Errorf("run: %v", err)
			}
		}
	})
	return replicas
}
