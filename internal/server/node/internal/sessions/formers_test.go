package sessions

import (
	"slices"
	"sync"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

var movedGroup = store.GroupID{Keyspace: 2}

// afterChanges returns a cluster in which n1 is the only member of movedGroup, and n4 was declared dead.
func afterChanges(changes uint64) shard.Topology {
	return shard.Topology{
		Nodes:     []shard.Node{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}, {Name: "n4", State: shard.Dead}},
		Keyspaces: []shard.Keyspace{{ID: 2, Groups: 1, Placement: [][]string{{"n1"}}, Moves: []shard.Move{{Changes: changes}}}},
	}
}

func TestOtherNodesAreAskedOnceAfterEachChangeOfMembers(t *testing.T) {
	var f formerMembers
	both := []string{"n2", "n3"}
	for _, step := range []struct {
		name         string
		changes      uint64
		down, holder string
		asked        []string
		gone         bool
	}{
		{name: "a new group", gone: true},
		{name: "a node is down after a move", changes: 2, down: "n2", asked: both},
		{name: "a node has a replica", changes: 2, holder: "n3", asked: both},
		{name: "it has closed the replica", changes: 2, asked: both, gone: true},
		{name: "later", changes: 2, gone: true},
		{name: "a node is down later", changes: 2, down: "n2", gone: true},
		{name: "another move", changes: 4, holder: "n2", asked: both},
	} {
		var mu sync.Mutex
		var asked []string
		err := f.check(afterChanges(step.changes), movedGroup, func(node string) error {
			mu.Lock()
			defer mu.Unlock()
			if asked = append(asked, node); node == step.holder {
				return nil
			}
			if node == step.down {
				return &store.Error{Code: store.Unavailable}
			}
			return &store.Error{Code: store.NotFound}
		})
		if slices.Sort(asked); (err == nil) != step.gone || !slices.Equal(asked, step.asked) {
			t.Errorf("%s: asked %v and returned %v; want %v and success %v", step.name, asked, err, step.asked, step.gone)
		}
	}
}

func TestAnswerOfAGroupThatHasMovedSinceIsIgnored(t *testing.T) {
	settled, err := token.EntriesOf(movedGroup, token.EncodeEntry([]token.Component{{ID: 1, N: 1}}))
	if err != nil {
		t.Fatal(err)
	}
	if sameMembers(afterChanges(2), afterChanges(2), settled).Empty() {
		t.Error("the answer of an unchanged group is ignored")
	}
	if !sameMembers(afterChanges(2), afterChanges(3), settled).Empty() {
		t.Error("the answer of a changed group counts")
	}
}
