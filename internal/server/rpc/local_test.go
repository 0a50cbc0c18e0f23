package rpc

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/store"
)

// localOf returns the server of a configuration as the own client of n1 uses it.
func localOf(t *testing.T, cfg Config) protocol.Local {
	t.Helper()
	s := NewServer(cfg)
	t.Cleanup(s.Stop)
	return s.Local(t.Context(), from{node: "n1"})
}

func readOf(key, user string) *kvpb.ReadRequest {
	return &kvpb.ReadRequest{Keyspace: "ks", Key: key, Shard: 1, User: user}
}

func codeOf(e *kvpb.Error) store.Code { return store.Code(e.GetCode()) }

// The request of a client reaches the replica through the node's own client, with a context that also
// identifies the client.
func TestOwnClientHasTheRightsOfTheUserThatItNames(t *testing.T) {
	a := newActing()
	a.read = func(context.Context, store.Query) (store.Page, error) { return store.Page{}, nil }
	a.write = func(context.Context, store.Command) (store.Result, error) { return store.Result{}, nil }
	key := keyOf(a.fake, 1)
	table := auth.NewTable([]auth.User{{Name: "alice"}}, []auth.Role{{Name: "alice", Grants: []auth.Grant{{Keyspace: 7, Name: "ks", Prefix: key, Rights: auth.Read}}}})
	own := localOf(t, Config{Node: a, Access: func() *auth.Table { return table }})

	outside := link.Identity{User: "bob"}.Addr("10.0.0.9")
	ctx := grpcpeer.NewContext(t.Context(), &grpcpeer.Peer{Addr: outside})
	ctx = metadata.NewIncomingContext(ctx, metadata.Pairs(protocol.TokenField, protocol.TokenScheme+"bob.secret"))
	ctx = (&Config{Access: func() *auth.Table { return table }}).identify(ctx)
	for user, want := range map[string]store.Code{"": "", "alice": "", "bob": store.Unauthenticated, unidentified: store.Unauthenticated} {
		if got := codeOf(own.Read(ctx, readOf(key, user)).GetError()); got != want {
			t.Errorf("a read for %q: %q, want %q", user, got, want)
		}
	}
	write := protocol.ToCommand(store.Command{Op: store.Put, Key: key})
	write.Keyspace, write.Shard, write.User = "ks", 1, "alice"
	if got := codeOf(own.Write(ctx, write).GetError()); got != store.Denied {
		t.Errorf("a write for a user who may read: %q", got)
	}
}

func TestOwnClientHasTheLimitsOfTheHostThatItNames(t *testing.T) {
	a := newActing()
	a.read = func(context.Context, store.Query) (store.Page, error) { return store.Page{}, nil }
	own := localOf(t, Config{Node: a, Limits: Limits{Rate: 2}})
	key := keyOf(a.fake, 1)
	for _, host := range []string{"10.0.0.1:9", "10.0.0.2:9"} {
		ctx := protocol.WithHost(t.Context(), from{node: host})
		for i, want := range []store.Code{"", "", store.Overloaded} {
			if got := codeOf(own.Read(ctx, readOf(key, "")).GetError()); got != want {
				t.Errorf("request %d of %s: %q, want %q", i+1, host, got, want)
			}
		}
	}
}

func TestPanicEndsOneRequestOfTheOwnClient(t *testing.T) {
	a, panics := newActing(), 0
	a.read = func(context.Context, store.Query) (store.Page, error) { panic("a bug") }
	a.write = func(context.Context, store.Command) (store.Result, error) { panic("a bug") }
	own := localOf(t, Config{Node: a, Panicked: func(context.Context, any, []byte) { panics++ }})
	write := protocol.ToCommand(store.Command{Op: store.Put, Key: keyOf(a.fake, 1)})
	write.Keyspace, write.Shard = "ks", 1
	read := own.Read(t.Context(), readOf(keyOf(a.fake, 1), "")).GetError()
	if written := own.Write(t.Context(), write).GetError(); codeOf(read) != store.Unknown || codeOf(written) != store.Unknown || panics != 2 {
		t.Errorf("%v and %v, %d panics were reported", read, written, panics)
	}
}

func TestRequestOfTheOwnClientEndsWithItsContext(t *testing.T) {
	f := newFake()
	f.wait = true
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	err := protocol.FromError(localOf(t, Config{Node: f}).Read(ctx, readOf(keyOf(f, 1), "")).GetError())
	if !errors.Is(err, store.Unavailable) {
		t.Error(err)
	}
}

// A page above protocol.MaxAnswer is refused, wherever the caller is.
func TestAnswerToTheOwnClientIsLimited(t *testing.T) {
	f := newFake()
	f.page = oversizedPage()
	r := localOf(t, Config{Node: f}).Read(t.Context(), readOf(keyOf(f, 1), ""))
	if codeOf(r.GetError()) != store.TooLarge || len(r.Items) > 0 {
		t.Errorf("%v with %d items", r.GetError(), len(r.Items))
	}
}
