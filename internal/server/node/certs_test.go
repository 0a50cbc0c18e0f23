package node_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// A gossip key is replaced in three steps, in the files of running nodes. A node that knows only the
// new key then finds the others.
func TestGossipKeysAreReplacedWhileNodesRun(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	ca, other := t.TempDir(), t.TempDir()
	if err := errors.Join(certs.CreateCA(ca), certs.CreateCA(other)); err != nil {
		t.Fatal(err)
	}
	key := func(dir string) string {
		text, err := os.ReadFile(filepath.Join(dir, certs.GossipFile))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	before, next := key(ca), key(other)
	open := func(name, gossip string, join ...string) (n *node.Node, keys string) {
		dir := filepath.Join(t.TempDir(), name)
		keys = filepath.Join(dir, certs.GossipFile)
		if err := errors.Join(
			certs.Create(ca, dir, certs.Issue{Name: name, Node: true, Life: certs.DefaultLife}),
			os.WriteFile(keys, []byte(gossip), 0o600),
		); err != nil {
			t.Fatal(err)
		}
		cfg := node.Config{Node: name, Join: join, Data: "/" + name, Timing: node.Classroom}
		cfg.Network = node.Network{Listen: "127.0.0.1:0", Gossip: "127.0.0.1:0", Admin: "127.0.0.1:0", Certs: dir}
		cfg.Storage.FS = vfs.NewMem()
		n, stop := run(t, cfg)
		t.Cleanup(func() { _ = stop() }) // the test has ended
		select {
		case <-n.Ready():
		case <-time.After(20 * time.Second):
			t.Fatalf("%s is not ready", name)
		}
		return n, keys
	}
	finds := func(n *node.Node, members string) {
		t.Helper()
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for late := time.After(30 * time.Second); ; {
			resp, err := http.Get("http://" + n.AdminAddr() + "/metrics")
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(resp.Body)
			if errors.Join(err, resp.Body.Close()) == nil && strings.Contains(string(text), "kv_node_members "+members+"\n") {
				return
			}
			select {
			case <-tick.C:
			case <-late:
				t.Fatalf("a node does not find %s members", members)
			}
		}
	}
	n1, one := open("n1", before)
	n2, two := open("n2", before, n1.Addr())
	finds(n1, "2")
	finds(n2, "2")
	for _, keys := range []string{before + next, next + before, next} {
		if err := errors.Join(os.WriteFile(one, []byte(keys), 0o600), os.WriteFile(two, []byte(keys), 0o600)); err != nil {
			t.Fatal(err)
		}
		<-time.After(4 * time.Second) // an operator waits, too
	}
	n3, _ := open("n3", next, n1.Addr())
	finds(n3, "3")
	finds(n1, "3")
}

// A node with certificates tells a client without them what it needs, and serves it only if the
// configuration says so.
func TestClientWithoutCertificatesIsToldWhatItNeeds(t *testing.T) {
	t.Parallel()
	ca := t.TempDir()
	if err := certs.CreateCA(ca); err != nil {
		t.Fatal(err)
	}
	for _, accept := range []string{"", node.AcceptPlainClients, node.AcceptPlainAll} {
		t.Run("accept="+accept, func(t *testing.T) {
			n := openSecure(t, ca, node.Config{Node: "n1", Network: node.Network{AcceptPlain: accept}})
			gone, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			_ = gone.Close() // a seed that is not reached must not hide the reason
			c, err := client.Open(t.Context(), client.Config{Seeds: []string{n.Addr(), gone.Addr().String()}})
			if err == nil {
				defer func() { _ = c.Close() }() // it was refused
				_, err = c.Keyspace("none").Get(t.Context(), "k", client.WithTimeout(5*time.Second))
			}
			want := store.NoSuchKeyspace
			if accept == "" {
				want = store.Unauthenticated
			}
			if e := store.AsError(err); e == nil || e.Code != want || accept == "" && !strings.Contains(e.Try, "client.Config.Certs") {
				t.Errorf("got %+v, want %s", e, want)
			}
			status, err := n.Admin().Status(t.Context(), new(kvpb.StatusRequest))
			if err != nil {
				t.Fatal(err)
			}
			warns := strings.Contains(strings.Join(status.GetReasons(), "\n"), "may pass as a node")
			if !status.GetReady() || status.GetAcceptsPlain() != (accept == node.AcceptPlainAll) || warns != (accept == node.AcceptPlainAll) {
				t.Errorf("its status is %+v", status)
			}
		})
	}
}

// openSecure runs a node with a new certificate of the CA until the end of the test, and returns it
// when it is ready.
func openSecure(t *testing.T, ca string, cfg node.Config) *node.Node {
	t.Helper()
	dir := filepath.Join(t.TempDir(), cfg.Node)
	if err := certs.Create(ca, dir, certs.Issue{Name: cfg.Node, Node: true, Life: certs.DefaultLife}); err != nil {
		t.Fatal(err)
	}
	cfg.Data, cfg.Timing, cfg.Storage.FS = "/"+cfg.Node, node.Classroom, vfs.NewMem()
	cfg.Network.Listen, cfg.Network.Gossip, cfg.Network.Certs = "127.0.0.1:0", "127.0.0.1:0", dir
	n, stop := run(t, cfg)
	t.Cleanup(func() { _ = stop() }) // the test has ended
	select {
	case <-n.Ready():
	case <-time.After(20 * time.Second):
		t.Fatalf("%s is not ready", cfg.Node)
	}
	return n
}

// A node with certificates that accepts nodes without TLS joins a cluster of them.
func TestNodeWithCertificatesJoinsPlainCluster(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	cfg := node.Config{Node: "n1", Data: "/n1", Timing: node.Classroom, Network: node.Network{Listen: "127.0.0.1:0", Gossip: "127.0.0.1:0"}}
	cfg.Storage.FS = vfs.NewMem()
	n1, stop := startReady(t, cfg)
	t.Cleanup(func() { _ = stop() }) // the test has ended
	ca := t.TempDir()
	if err := certs.CreateCAFor(n1.Health().Cluster, ca); err != nil {
		t.Fatal(err)
	}
	n2 := openSecure(t, ca, node.Config{Node: "n2", Join: []string{n1.Addr()}, Network: node.Network{AcceptPlain: node.AcceptPlainAll}})
	awaitMembers := func(n *node.Node) {
		t.Helper()
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for late := time.After(20 * time.Second); ; {
			status, err := n.Admin().Status(t.Context(), new(kvpb.StatusRequest))
			if err != nil {
				t.Fatal(err)
			}
			if len(status.GetMembers()) == 2 {
				return
			}
			select {
			case <-tick.C:
			case <-late:
				t.Fatalf("%s sees %v", status.GetNode(), status.GetMembers())
			}
		}
	}
	awaitMembers(n1)
	awaitMembers(n2)
}
