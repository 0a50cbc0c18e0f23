package placement

import (
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
)

func TestGroupMovesOnlyAfterAllMembersHaveOpenedIt(t *testing.T) {
	var plan []shard.Relocation
	var replicas []*kvpb.ReplicaStatus
	for id := range uint64(3) {
		r := shard.Relocation{Keyspace: shard.Keyspace{ID: id + 1, Placement: [][]string{{"n1", "n2"}}}, From: "n1", To: "n3"}
		plan, replicas = append(plan, r), append(replicas, &kvpb.ReplicaStatus{Group: r.Group().String(), Ready: true})
	}
	for _, c := range []struct {
		why  string
		atN2 []*kvpb.ReplicaStatus
		want int
	}{
		{"all are open", replicas, 3},
		{"n2 has not learned of the second keyspace", []*kvpb.ReplicaStatus{replicas[0], replicas[2]}, 1},
		{"n2 has not caught up in the first", []*kvpb.ReplicaStatus{{Group: replicas[0].GetGroup()}, replicas[1], replicas[2]}, 0},
	} {
		statuses := map[string]*kvpb.StatusResponse{"n1": {Ready: true, Replicas: replicas}, "n2": {Ready: true, Replicas: c.atN2}}
		if got := len(readyMoves(plan, statuses)); got != c.want {
			t.Errorf("%s: %d moves may begin, want %d", c.why, got, c.want)
		}
	}
}
