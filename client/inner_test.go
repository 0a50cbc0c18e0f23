package client

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// A group keeps the answers of all numbers from the lowest open one on, and refuses
// more than a window of them. One slow write must not let the others run into that.
func TestNumbersDoNotRunAheadOfTheLowestOpenByMoreThanTheWindow(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		n := newNumbers()
		open := func(context.Context) (uint64, error) { return 7, nil }
		_, endSlow, err := n.begin(t.Context(), open)
		if err != nil {
			t.Fatal(err)
		}
		for i := range window - 1 {
			r, end, err := n.begin(t.Context(), open)
			if err != nil || r.Number-r.Lowest >= window {
				t.Fatalf("write %d: %+v, %v", i, r, err)
			}
			end(nil)
		}
		got := make(chan store.Request)
		go func() {
			r, end, err := n.begin(t.Context(), open)
			if err != nil {
				t.Error(err)
			} else {
				end(nil)
			}
			got <- r
		}()
		synctest.Wait()
		select {
		case r := <-got:
			t.Fatalf("%+v while number 1 is open", r)
		default:
		}
		endSlow(nil)
		if r := <-got; r.Number != window+1 || r.Lowest != window+1 {
			t.Errorf("%+v after the slow write ended", r)
		}
	})
}

// What a node's own client has forgotten, because a number stands for it, is forgotten here
// too; but not what the session has seen meanwhile, and nothing because no token came.
func TestSessionBecomesWhatTheNodeMadeOfIt(t *testing.T) {
	group := store.GroupID{Keyspace: 7}
	of := func(ids ...uint64) token.Token {
		tok := token.Token{Cluster: "00112233445566778899aabbccddeeff", Epoch: 1}
		for _, id := range ids {
			if err := tok.Read(group, token.EncodeEntry([]token.Component{{ID: id, N: 5}})); err != nil {
				t.Fatal(err)
			}
		}
		return tok
	}
	bytesOf := func(tok token.Token) []byte {
		b, err := tok.Encode()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	sent, came := bytesOf(of(1<<40, 1<<41)), bytesOf(of(1<<42, token.ClosedID))
	for name, c := range map[string]struct {
		has  token.Token
		came []byte
		want token.Token
	}{
		"as it was sent":            {of(1<<40, 1<<41), came, of(1<<42, token.ClosedID)},
		"it has seen more":          {of(1<<40, 1<<41, 1<<43), came, of(1<<40, 1<<41, 1<<42, 1<<43, token.ClosedID)},
		"nothing came of the token": {of(1<<40, 1<<41), nil, of(1<<40, 1<<41)},
	} {
		s := &Session{tok: c.has}
		if err := s.merge(c.came, sent); err != nil || s.Token() != c.want.String() {
			t.Errorf("%s: it is %s, want %s (%v)", name, s.Token(), c.want.String(), err)
		}
	}
}

// An answer names closed actors by a number. If it covers the token that was sent, the session forgets
// their names, or it would grow with every restart of a node.
func TestSessionForgetsClosedActorsThatAnAnswerCovers(t *testing.T) {
	group := store.GroupID{Keyspace: 7}
	topology := shard.Topology{Cluster: "00112233445566778899aabbccddeeff", Epoch: 1}
	vector := func(components ...token.Component) store.Entry { return token.EncodeEntry(components) }
	closed := vector(token.Component{ID: 9, N: 1}, token.Component{ID: token.ClosedSum, N: 8}, token.Component{ID: token.ClosedID, N: 2})
	for _, covered := range []bool{true, false} {
		s := &Session{}
		if err := s.read(topology, answer{group: group, entry: vector(token.Component{ID: 1, N: 5}, token.Component{ID: 2, N: 3})}); err != nil {
			t.Fatal(err)
		}
		came := answer{group: group, entry: closed}
		if covered {
			came.token, _ = s.encode()
		}
		if err := s.read(topology, came); err != nil {
			t.Fatal(err)
		}
		if got := s.tok.For(group, store.LevelDefault); bytes.Equal(got, closed) != covered {
			t.Errorf("covered %t: it has %v", covered, got)
		}
	}
}

// The catalog of a restored cluster has a new epoch, and may have an earlier revision.
func TestRouterIgnoresAnOlderTopology(t *testing.T) {
	r := newRouter(Config{})
	for _, c := range []struct {
		epoch, revision uint64
		want            bool
	}{{1, 5, true}, {1, 4, false}, {1, 6, true}, {2, 1, true}, {1, 9, false}, {2, 2, true}} {
		if err := r.learn(shard.Topology{Cluster: "c", Epoch: c.epoch, Revision: c.revision}); err != nil {
			t.Fatal(err)
		}
		if now, _ := r.currentTopology(); (now.Epoch == c.epoch && now.Revision == c.revision) != c.want {
			t.Errorf("after revision %d of epoch %d it has revision %d of epoch %d", c.revision, c.epoch, now.Revision, now.Epoch)
		}
	}
}

func TestTheNearNodeComesAfterTheLeaderAndBeforeTheOthers(t *testing.T) {
	r := newRouter(Config{Near: "n4"}.withDefaults())
	nodes := []string{"n1", "n2", "n3", "n4", "n5"}
	if got, _, _ := r.order(nil, store.CP, nodes, "n2"); got[0] != "n2" || got[1] != "n4" {
		t.Errorf("with a leader: %v", got)
	}
	if got, _, _ := r.order(nil, store.CP, nodes, ""); got[0] != "n4" {
		t.Errorf("without: %v", got)
	}
	leave, _ := r.node("n4").Admit()
	leave.Done(health.TimedOutEarly)
	if got, _, _ := r.order(nil, store.CP, nodes, ""); got[4] != "n4" {
		t.Errorf("after it was silent: %v", got)
	}
}
