package rpc

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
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

func TestEveryMethodHasADeclaredRight(t *testing.T) {
	s := NewServer(Config{Node: newFake()})
	defer s.Stop()
	kvpb.RegisterFrontServer(s, kvpb.UnimplementedFrontServer{})
	kvpb.RegisterBackupServer(s, kvpb.UnimplementedBackupServer{})
	kvpb.RegisterMigrationServer(s, kvpb.UnimplementedMigrationServer{})
	kvpb.RegisterScriptsServer(s, kvpb.UnimplementedScriptsServer{})
	served := map[string]bool{}
	for service, info := range s.GetServiceInfo() {
		for _, method := range info.Methods {
			name := "/" + service + "/" + method.Name
			served[name] = true
			if _, declared := requirements[name]; !declared {
				t.Errorf("%s has no declared right", name)
			}
		}
	}
	for name := range requirements {
		if !served[name] {
			t.Errorf("%s is not served", name)
		}
	}
	cfg := Config{Node: newFake(), Access: func() *auth.Table { return auth.NewTable(nil, nil) }}
	if err := cfg.authorizeCall(t.Context(), "/dialkv.kv.v1.Admin/New", nil); !errors.Is(err, store.Denied) {
		t.Errorf("a method without a right: %v", err)
	}
}

func TestACallerIsIdentifiedInOneWay(t *testing.T) {
	token, secret := auth.NewToken("alice", time.Now())
	table := auth.NewTable([]auth.User{{Name: "alice", Tokens: []auth.Token{token}}}, nil)
	for what, c := range map[string]struct {
		shown       link.Identity
		token       string
		acceptPlain bool
		user        string
		says        string // the error
	}{
		"a certificate":               {shown: link.Identity{User: "alice"}, user: "alice"},
		"a token":                     {token: secret, user: "alice"},
		"both":                        {shown: link.Identity{User: "bob"}, token: secret, says: "not both"},
		"nothing":                     {says: "neither a certificate nor a token"},
		"no TLS":                      {shown: link.Identity{Plain: true}, says: "only connections with TLS"},
		"no TLS where it is accepted": {shown: link.Identity{Plain: true}, acceptPlain: true, says: "sent no credentials"},
		"a token without TLS":         {shown: link.Identity{Plain: true}, token: secret, acceptPlain: true, says: "without encryption"},
		"an unknown token":            {token: secret + "x", says: "was revoked"},
		"an unknown user":             {shown: link.Identity{User: "bob"}, says: "no user bob"},
	} {
		ctx := grpcpeer.NewContext(t.Context(), &grpcpeer.Peer{Addr: c.shown.Addr("10.0.0.9")})
		if c.token != "" {
			ctx = metadata.NewIncomingContext(ctx, metadata.Pairs(protocol.TokenField, protocol.TokenScheme+c.token))
		}
		cfg := Config{Access: func() *auth.Table { return table }, AcceptPlain: c.acceptPlain}
		ctx = cfg.identify(ctx)
		err := cfg.authorize(ctx, "", 0, auth.Target{})
		if c.says == "" && (err != nil || CallerOf(ctx) != c.user) {
			t.Errorf("%s: %q, %v", what, CallerOf(ctx), err)
		}
		if c.says != "" && (!errors.Is(err, store.Unauthenticated) || !strings.Contains(err.Error(), c.says) || strings.Contains(err.Error(), secret)) {
			t.Errorf("%s: %v, want an error that says %q", what, err, c.says)
		}
	}
}

// A node that has just joined has no copy of the catalog, and must not let everybody do everything.
func TestNobodyIsServedBeforeRightsAreKnown(t *testing.T) {
	cfg := Config{Access: func() *auth.Table { return nil }}
	ctx := cfg.identify(grpcpeer.NewContext(t.Context(), &grpcpeer.Peer{Addr: link.Identity{User: "alice"}.Addr("x")}))
	if err := cfg.authorize(ctx, "", auth.Read, auth.Target{}); !errors.Is(err, store.Unavailable) {
		t.Errorf("a user: %v", err)
	}
	if err := cfg.authorizeCall(ctx, kvpb.Admin_Status_FullMethodName, nil); err != nil {
		t.Errorf("a user who asks why the node is not ready: %v", err)
	}
	node := cfg.identify(grpcpeer.NewContext(t.Context(), &grpcpeer.Peer{Addr: link.Identity{Node: "n2"}.Addr("x")}))
	if err := cfg.authorize(node, "", auth.Admin, auth.Target{}); err != nil {
		t.Errorf("a node: %v", err)
	}
}

func TestAdministrativeCallsAreAuditedWithoutValues(t *testing.T) {
	var got []Audited
	cfg := Config{Access: func() *auth.Table { return auth.NewTable(nil, nil) }, Audit: func(a Audited) { got = append(got, a) }}
	ctx := cfg.identify(grpcpeer.NewContext(t.Context(), &grpcpeer.Peer{Addr: link.Identity{User: "alice"}.Addr("10.0.0.9")}))
	cfg.audit(ctx, kvpb.Admin_Status_FullMethodName, new(kvpb.StatusRequest), nil)
	cfg.audit(ctx, kvpb.Admin_Grant_FullMethodName, &kvpb.GrantRequest{Role: "bob", Range: &kvpb.KeyRange{Keyspace: "orders", Prefix: "eu/", Rights: []string{"read", "write"}}}, store.Denied)
	cfg.audit(ctx, kvpb.Admin_RestoreSnapshot_FullMethodName, &kvpb.SnapshotChunk{KeyspaceId: 7, Data: []byte("secret")}, nil)
	if len(got) != 2 || got[0].User != "alice" || got[0].Host != "10.0.0.9" || got[0].Method != "Grant" || !errors.Is(got[0].Err, store.Denied) ||
		got[0].Request != "role=bob keyspace=orders prefix=eu/ rights=read,write" || got[1].Request != "keyspace_id=7" {
		t.Errorf("%+v", got)
	}
}

func TestAuditCutsOnlyFieldsThatNoValidRequestHas(t *testing.T) {
	roles := slices.Repeat([]string{strings.Repeat("r", 64)}, 100)
	if got := describe((&kvpb.SetUserRequest{Roles: roles}).ProtoReflect()); got[0] != "roles="+strings.Join(roles, ",") {
		t.Errorf("100 roles are logged as %q", got)
	}
	for _, field := range describe((&kvpb.SetUserRequest{Name: strings.Repeat("n", 1<<20), Roles: make([]string, 1<<20)}).ProtoReflect()) {
		if len(field) > 2*maxAuditedField || !strings.HasSuffix(field, "…") {
			t.Errorf("%.20s… has %d bytes", field, len(field))
		}
	}
}

// ownerlessLeases is a replica whose leases have no owner, and the same keys.
type ownerlessLeases struct {
	Replica
	keys  []string
	reads int
}

func (r *ownerlessLeases) LeaseOwner(context.Context, uint64) (string, []string, error) {
	r.reads++
	return "", r.keys, nil
}

func TestChecksOfLeasesAreBounded(t *testing.T) {
	table := auth.NewTable([]auth.User{{Name: "alice"}}, []auth.Role{{Name: "alice", Grants: []auth.Grant{{Keyspace: 7, Name: "ks", Prefix: "eu/", Rights: auth.Write}}}})
	s := &kv{cfg: Config{Access: func() *auth.Table { return table }}}
	ctx := s.cfg.identify(grpcpeer.NewContext(t.Context(), &grpcpeer.Peer{Addr: link.Identity{User: "alice"}.Addr("10.0.0.9")}))
	for _, c := range []struct {
		leases, reads int
		want          error
	}{{1, 1, nil}, {2, 2, nil}, {3, 3, store.TooLarge}, {store.MaxTxnSteps, 3, store.TooLarge}} {
		replica, txn := &ownerlessLeases{keys: slices.Repeat([]string{"eu/1"}, maxLeasedKeys/2)}, new(store.Txn)
		for i := range store.MaxTxnSteps {
			txn.Then = append(txn.Then, store.Step{Op: store.Put, Key: "eu/2", Lease: uint64(1 + i%c.leases)})
		}
		at := &place{keyspace: newFake().topology.Keyspaces[0], replica: replica}
		if err := s.authorizeWrite(ctx, at, "", &store.Command{Op: store.Transact, Txn: txn}); !errors.Is(err, c.want) || replica.reads != c.reads {
			t.Errorf("%d leases: %d reads and %v, want %d and %v", c.leases, replica.reads, err, c.reads, c.want)
		}
	}
}

func TestNewOperationNeedsBothRightsToItsKey(t *testing.T) {
	table := auth.NewTable([]auth.User{{Name: "alice"}}, []auth.Role{{Name: "alice", Grants: []auth.Grant{
		{Keyspace: 7, Name: "ks", Prefix: "us/", Rights: auth.Write}, {Keyspace: 7, Name: "ks", Prefix: "eu/", Rights: auth.Read | auth.Write},
	}}})
	s := &kv{cfg: Config{Access: func() *auth.Table { return table }}}
	ctx := s.cfg.identify(grpcpeer.NewContext(t.Context(), &grpcpeer.Peer{Addr: link.Identity{User: "alice"}.Addr("10.0.0.9")}))
	at := &place{keyspace: newFake().topology.Keyspaces[0]}
	const op = store.Op(99)
	for key, want := range map[string]error{"eu/1": nil, "us/1": store.Denied, "asia/1": store.Denied} {
		step := store.Command{Op: store.Transact, Txn: &store.Txn{Then: []store.Step{{Op: op, Key: key}}}}
		for _, c := range []store.Command{{Op: op, Key: key}, step} {
			if err := s.authorizeWrite(ctx, at, "", &c); !errors.Is(err, want) {
				t.Errorf("%v of %s: got %v, want %v", c.Op, key, err, want)
			}
		}
	}
}

func TestLeaseOfATTLBelongsToTheWriter(t *testing.T) {
	cfg := Config{Access: func() *auth.Table { return auth.NewTable([]auth.User{{Name: "alice"}}, nil) }}
	ctx := cfg.identify(grpcpeer.NewContext(t.Context(), &grpcpeer.Peer{Addr: link.Identity{User: "alice"}.Addr("10.0.0.9")}))
	for _, c := range []store.Command{{Op: store.Put, TTL: 1}, {Op: store.Increment, TTL: 1}, {Op: store.SetTTL, TTL: 1}, {Op: store.Transact}} {
		if cfg.setOwner(ctx, "", &c); c.Owner != "alice" {
			t.Errorf("the lease of a %v belongs to %q", c.Op, c.Owner)
		}
	}
}

// BenchmarkAuthorize measures what the rights of a user add to each get. A get costs the servers about
// 20 µs.
func BenchmarkAuthorize(b *testing.B) {
	table := auth.NewTable([]auth.User{{Name: "alice"}}, []auth.Role{{Name: "alice", Grants: []auth.Grant{
		{Keyspace: 7, Name: "ks", Prefix: "us/", Rights: auth.Read}, {Keyspace: 7, Name: "ks", Prefix: "eu/", Rights: auth.Read | auth.Write},
	}}})
	s := &kv{cfg: Config{Access: func() *auth.Table { return table }}}
	ctx := s.cfg.identify(grpcpeer.NewContext(b.Context(), &grpcpeer.Peer{Addr: link.Identity{User: "alice"}.Addr("10.0.0.9")}))
	at := &place{keyspace: newFake().topology.Keyspaces[0]}
	for b.Loop() {
		err := cmp.Or(s.cfg.authorize(ctx, "", 0, auth.Target{}), s.authorizeRead(ctx, at, "", &store.Query{Key: "eu/42"}))
		if err != nil {
			b.Fatal(err)
		}
	}
}

func TestMissedWritesNeedsThePermissionToReadTheKey(t *testing.T) {
	table := auth.NewTable([]auth.User{{Name: "alice"}}, []auth.Role{{Name: "alice", Grants: []auth.Grant{{Keyspace: 7, Name: "ks", Prefix: "eu/", Rights: auth.Read}}}})
	f := newFake()
	s := &kv{cfg: Config{Access: func() *auth.Table { return table }}, node: f, traffic: new(Traffic)}
	ctx := s.cfg.identify(grpcpeer.NewContext(t.Context(), &grpcpeer.Peer{Addr: link.Identity{User: "alice"}.Addr("10.0.0.9")}))
	for key, want := range map[string]error{"eu/1": nil, "us/1": store.Denied} {
		request := &kvpb.MissedWritesRequest{Keyspace: "ks", Shard: f.topology.Keyspaces[0].Shard(key), Key: key}
		if _, err := s.MissedWrites(ctx, request); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", key, err, want)
		}
	}
}
