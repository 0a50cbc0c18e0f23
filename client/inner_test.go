package client

import (
	"bytes"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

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
	topology := &shard.Topology{Cluster: "00112233445566778899aabbccddeeff", Epoch: 1}
	vector := func(components ...token.Component) store.Entry { return token.EncodeEntry(components) }
	closed := vector(token.Component{ID: 9, N: 1}, token.Component{ID: token.ClosedSum, N: 8}, token.Component{ID: token.ClosedID, N: 2})
	for _, covered := range []bool{true, false} {
		s := &Session{}
		if err := s.read(topology, &answer{group: group, entry: vector(token.Component{ID: 1, N: 5}, token.Component{ID: 2, N: 3})}); err != nil {
			t.Fatal(err)
		}
		came := &answer{group: group, entry: closed}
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
