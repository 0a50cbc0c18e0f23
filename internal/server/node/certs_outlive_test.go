package node_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

func TestOpenConnectionEndsWithItsCA(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	r := startSecured(t, "n1")
	ctx := t.Context()
	old := r.admin("root") // its certificate is of the first CA, and is never replaced
	_, err := old.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	must(t, err)
	_, err = old.SetUser(ctx, &kvpb.SetUserRequest{Name: "alice"})
	must(t, err)
	oldDir := r.issue("root", false)
	oldData := r.client(client.Config{Certs: oldDir}).Keyspace("orders")
	_, err = oldData.Put(ctx, "k", []byte("before"))
	must(t, err)

	must(t, certs.RotateCA(r.ca))
	r.copyCA()
	must(t, certs.Create(r.ca, r.certs["n1"], certs.Issue{Name: "n1", Node: true, Life: certs.DefaultLife}))
	_, err = certs.FinishCA(r.ca)
	must(t, err)
	r.copyCA()
	if r.call("n1", oldDir, func(ctx context.Context, admin kvpb.AdminClient) error {
		_, err := admin.Status(ctx, new(kvpb.StatusRequest))
		return err
	}) == nil {
		t.Fatal("a new connection of the old CA is accepted")
	}

	await(t, "a certificate of the removed CA still writes", func() bool {
		_, err := oldData.Put(ctx, "k", []byte("after"))
		return err != nil
	})
	await(t, "a certificate of the removed CA still administers", func() bool {
		_, err := old.AddToken(ctx, &kvpb.AddTokenRequest{User: "root"})
		return err != nil
	})
}

func TestRemovedNodeHasNoRights(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	r := startSecured(t, "n1", "n2", "n3")
	ctx, root := t.Context(), r.admin("root")
	_, err := root.SetUser(ctx, &kvpb.SetUserRequest{Name: "alice"})
	must(t, err)
	_, err = root.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	must(t, err)
	_, err = r.client(client.Config{Certs: r.certs["n3"], At: "n1"}).Keyspace("orders").Put(ctx, "k", nil)
	must(t, err)
	r.stop("n3")
	_, err = root.RemoveNode(ctx, &kvpb.RemoveNodeRequest{Node: "n3", Dead: true})
	must(t, err)
	for _, name := range []string{"n1", "n2"} { // each node learns of the removal by itself
		await(t, "the certificate of the removed node gets a token of root at "+name, func() bool {
			return errors.Is(r.call(name, r.certs["n3"], func(ctx context.Context, admin kvpb.AdminClient) error {
				_, err := admin.AddToken(ctx, &kvpb.AddTokenRequest{User: "root"})
				return err
			}), store.Denied)
		})
	}
	for _, at := range []string{"", "n1"} {
		_, err := r.client(client.Config{Certs: r.certs["n3"], At: at}).Keyspace("orders").Get(ctx, "k")
		refused(t, err, store.Denied, "was removed from the cluster")
	}
}

// Many CAs repeat the common name as a DNS name. The certificate is only for clients, and so is that of the
// user alice for link.identityOf.
func TestClientCertificateWithADNSNameIsNoNode(t *testing.T) {
	t.Parallel()
	r := startSecured(t, "n1")
	ctx, root := t.Context(), r.admin("root")
	_, err := root.SetUser(ctx, &kvpb.SetUserRequest{Name: "alice"}) // without rights
	must(t, err)
	r.checkIsNoNode(x509.ExtKeyUsageClientAuth)
	r.checkIsNoNode(x509.ExtKeyUsageAny)
	r.checkIsNoNode()
}

// checkIsNoNode checks that a certificate of the user alice with a DNS name and these usages is refused as
// that of a node, at both ends of a connection.
func (r *secured) checkIsNoNode(usages ...x509.ExtKeyUsage) {
	t, ctx := r.t, r.t.Context()
	ca, err := tls.LoadX509KeyPair(filepath.Join(r.ca, certs.CAFile), filepath.Join(r.ca, certs.CAKeyFile))
	must(t, err)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: pkix.Name{CommonName: "alice"}, DNSNames: []string{"alice"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: usages,
	}, ca.Leaf, key.Public(), ca.PrivateKey)
	must(t, err)
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	dir := r.issue("alice", false)
	must(t, os.WriteFile(filepath.Join(dir, certs.CertFile), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, certs.KeyFile), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}), 0o600))
	listUsers := func(ctx context.Context, admin kvpb.AdminClient) error {
		_, err := admin.Access(ctx, new(kvpb.AccessRequest))
		return err
	}
	refused(t, r.call("n1", dir, listUsers), store.Denied, "alice has no permission")

	files, err := certs.Open(dir)
	must(t, err)
	asNode, err := link.Listen(link.Config{
		Node: "alice", Listen: "127.0.0.1:0", TLS: files.Config,
		Resolve: func(string) (string, string, bool) { return r.nodes["n1"].Addr(), "", true },
	})
	must(t, err)
	defer asNode.Close()
	cc, err := protocol.Dial("n1", func(ctx context.Context, name string) (net.Conn, error) { return asNode.Dial(ctx, name, link.RPC) })
	must(t, err)
	defer cc.Close()
	limited, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if listUsers(limited, kvpb.NewAdminClient(cc)) == nil {
		t.Errorf("a user's certificate with the usages %v passes as a node, and administers the cluster", usages)
	}

	own, err := certs.Open(r.certs["n1"])
	must(t, err)
	caller, err := link.Listen(link.Config{
		Node: "n1", Listen: "127.0.0.1:0", TLS: own.Config,
		Resolve: func(string) (string, string, bool) { return asNode.Addr(), "", true },
	})
	must(t, err)
	defer caller.Close()
	if _, err := caller.Dial(ctx, "alice", link.RPC); err == nil {
		t.Errorf("a node connects to a user's certificate with the usages %v", usages)
	}
	for _, name := range []string{"", "alice"} {
		raw, err := net.Dial("tcp", asNode.Addr())
		must(t, err)
		if _, err := certs.Secure(ctx, raw, own.Config(), name); !certs.Refused(err) {
			t.Errorf("a client connects to a user's certificate with the usages %v: %v", usages, err)
		}
	}
	_, err = node.Open(node.Config{Node: "alice", Data: t.TempDir(), Network: node.Network{Listen: "127.0.0.1:0", Gossip: "127.0.0.1:0", Certs: dir}})
	refused(t, err, store.Invalid, "is not that of this node")
}
