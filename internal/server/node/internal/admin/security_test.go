package admin

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/auth"
)

func TestAccessListsEachUserWithItsOwnTokens(t *testing.T) {
	token := func(id string) auth.Token { return auth.Token{ID: id, Created: time.Unix(0, 5)} }
	resp := accessResponse("root",
		[]auth.User{{Name: "a", Tokens: []auth.Token{token("1"), token("2")}}, {Name: "b", Roles: []string{"r"}, Tokens: []auth.Token{token("3")}}},
		[]auth.Role{{Name: "r", Grants: []auth.Grant{{Name: "ks", Prefix: "eu/", Rights: auth.Read}}}})
	sent, errEncode := proto.Marshal(resp)
	got := new(kvpb.AccessResponse)
	if err := errors.Join(errEncode, proto.Unmarshal(sent, got)); err != nil {
		t.Fatal(err)
	}
	want := &kvpb.AccessResponse{
		You: "root",
		Users: []*kvpb.User{
			{Name: "a", Tokens: []*kvpb.Token{{Id: "1", CreatedNs: 5}, {Id: "2", CreatedNs: 5}}},
			{Name: "b", Roles: []string{"r"}, Tokens: []*kvpb.Token{{Id: "3", CreatedNs: 5}}},
		},
		Roles: []*kvpb.Role{{Name: "r", Grants: []*kvpb.KeyRange{{Keyspace: "ks", Prefix: "eu/", Rights: []string{"read"}}}}},
	}
	if !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAccessAllocatesNothingForAToken(t *testing.T) {
	users := make([]auth.User, 100)
	for i := range users {
		users[i].Tokens = make([]auth.Token, 100)
	}
	if n := testing.AllocsPerRun(1, func() { accessResponse("", users, nil) }); n > 1000 {
		t.Errorf("10,000 tokens took %v allocations", n)
	}
}
