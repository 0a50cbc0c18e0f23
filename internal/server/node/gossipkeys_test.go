package node_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

func TestGossipKeyIsReplacedByRotation(t *testing.T) {
	t.Parallel()
	r := startSecured(t, "n1", "n2")
	r.find("n1", "n2")
	before := r.keys()
	if steps := r.rotate(false, isComplete); !slices.Equal(steps, []string{"added", "used", "removed", ""}) {
		t.Errorf("the steps are %q", steps)
	}
	if after := r.keys(); len(before) != 1 || len(after) != 1 || bytes.Equal(before[0], after[0]) {
		t.Errorf("there were %d keys and are %d, or the key is the same", len(before), len(after))
	}
	r.find("n1", "n2")
	r.start("n3")
	r.certs["n4"] = r.issue("n4", true)
	if err := certs.Create(r.ca, r.certs["n4"], certs.Issue{Name: "n4", Node: true, Life: certs.DefaultLife}); err != nil { // with an old gossip.key
		t.Fatal(err)
	}
	r.start("n4")
	r.find("n1", "n2", "n3", "n4")
}

func TestNodeThatReachesNobodyUsesItsLastGossipKeys(t *testing.T) {
	t.Parallel()
	r := startSecured(t, "n1", "n2")
	before := r.keys()
	r.stop("n2")
	r.stop("n1")
	r.launch("n1")
	await(t, "n1 does not use the keys of before", func() bool { return slices.EqualFunc(r.keys(), before, bytes.Equal) })
}

func TestGossipKeysAreGivenOnlyToNodes(t *testing.T) {
	r := startSecured(t, "n1")
	err := r.call("n1", r.alice, func(ctx context.Context, admin kvpb.AdminClient) error {
		_, err := admin.GossipKeys(ctx, new(kvpb.GossipKeysRequest))
		return err
	})
	if !errors.Is(err, store.Denied) {
		t.Errorf("a client gets %v", err)
	}
}

func TestRotationWaitsForANodeThatIsDown(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	r := startSecured(t, "n1", "n2", "n3")
	before := r.keys()
	r.stop("n3")
	r.rotate(false, func(resp *kvpb.RotateGossipKeyResponse) bool {
		if resp.GetStep() != "added" {
			t.Errorf("step %q was made without n3", resp.GetStep())
		}
		return len(resp.GetWaiting()) == 1 && resp.GetWaiting()["n3"] == "does not respond"
	})
	if now := r.keys(); len(now) != 2 || !bytes.Equal(now[0], before[0]) {
		t.Errorf("without n3 the old key does not encrypt any more")
	}
	r.start("n3")
	if steps := r.rotate(true, isComplete); !slices.Equal(steps, []string{"used", "removed", ""}) {
		t.Errorf("then the steps are %q", steps)
	}
	r.find("n1", "n2", "n3")
}

// All steps of the rotation are recorded without n4, as if the check had failed. Then half of the nodes
// are down, so that n4 cannot learn the key from the catalog.
func TestNodeThatMissedARotationFindsTheOthers(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	r := startSecured(t, "n1", "n2", "n3", "n4")
	before := r.keys()
	r.stop("n4")
	for _, keys := range []int{2, 2, 1} {
		if err := node.StepGossipKeys(t.Context(), r.nodes["n1"]); err != nil {
			t.Fatal(err)
		}
		if now := r.keys(); len(now) != keys {
			t.Fatalf("there are %d keys, want %d", len(now), keys)
		}
	}
	if bytes.Equal(r.keys()[0], before[0]) {
		t.Fatal("the key was not replaced")
	}
	r.stop("n2")
	r.stop("n3")
	r.launch("n4")
	r.find("n1", "n4")
}
