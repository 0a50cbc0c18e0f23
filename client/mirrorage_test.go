package client

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

func TestMarkCountsOnlyOnceTheWatchHasAllItsWrites(t *testing.T) {
	group := store.GroupID{Keyspace: 7}
	state := func(a, b uint64) mark {
		s := &Session{}
		entry := token.EncodeEntry([]token.Component{{ID: 1, N: a}, {ID: 2, N: b}})
		if err := s.read(&shard.Topology{Cluster: "00112233445566778899aabbccddeeff", Epoch: 1}, &answer{group: group, entry: entry}); err != nil {
			t.Fatal(err)
		}
		return mark{revision: a, token: s.Token()}
	}
	for _, mode := range []store.Mode{store.CP, store.AP} {
		pending := state(5, 5)
		pending.time = time.Now()
		g := &mirrorGroup{pending: &pending}
		m := &Mirror{k: &Keyspace{c: &Client{}}, ks: shard.Keyspace{ID: 7, Mode: mode}, groups: map[uint32]*mirrorGroup{0: g}}
		g.at = state(4, 100)
		if m.advance(0); m.Age() < time.Hour {
			t.Errorf("%v: the age is %v before the watch has reached the mark", mode, m.Age())
		}
		g.at = state(5, 100)
		if m.advance(0); !g.at.time.Equal(pending.time) {
			t.Errorf("%v: the mark was not taken", mode)
		}
	}
}

func TestResultsOfAMigratedKeyspaceAreAcceptedInEveryTopology(t *testing.T) {
	const origin, first, second = 3, 5, 7 // the IDs of jobs, which is migrated twice
	foreign := []shard.Keyspace{{ID: 2, Name: "older"}, {ID: 4, Name: "newer"}, {ID: 8, Name: "migrated", OriginID: 6}}
	for stage, own := range map[string][]shard.Keyspace{
		"before":             {{ID: origin, Name: "jobs"}},
		"first copy":         {{ID: origin, Name: "jobs"}, {ID: first, Name: "staging", OriginID: origin}},
		"between the copies": {{ID: first, Name: "jobs", OriginID: origin}},
		"second copy":        {{ID: first, Name: "jobs", OriginID: origin}, {ID: second, Name: "staging", OriginID: origin}},
		"after":              {{ID: second, Name: "jobs", OriginID: origin}},
	} {
		topology := &shard.Topology{Keyspaces: append(own, foreign...)}
		for id, want := range map[uint64]bool{origin: true, first: true, second: true, 0: false, 2: false, 4: false, 8: false} {
			if got := mayHaveOrigin(topology, id, origin); got != want {
				t.Errorf("%s: ID %d: got %v, want %v", stage, id, got, want)
			}
		}
	}
}
