package node_test

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// withCerts returns the configuration of a node on the loopback with a certificate of the CA.
func withCerts(t *testing.T, ca, name string, disk vfs.FS, join ...string) node.Config {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	if err := certs.Create(ca, dir, certs.Issue{Name: name, Node: true, Life: certs.DefaultLife}); err != nil {
		t.Fatal(err)
	}
	cfg := node.Config{Node: name, Join: join, NewCluster: len(join) == 0, Data: "/" + name, Timing: node.Classroom}
	cfg.Network = node.Network{Listen: "127.0.0.1:0", Gossip: "127.0.0.1:0", Certs: dir}
	cfg.Storage.FS = disk
	return cfg
}

func TestNodeBelongsToTheClusterOfItsCertificate(t *testing.T) {
	t.Parallel()
	ca, other, disk := t.TempDir(), t.TempDir(), vfs.NewMem()
	if err := errors.Join(certs.CreateCA(ca), certs.CreateCA(other)); err != nil {
		t.Fatal(err)
	}
	own, err := certs.Show(ca)
	if err != nil {
		t.Fatal(err)
	}
	foreign, err := certs.Show(other)
	if err != nil {
		t.Fatal(err)
	}
	n, stop := startReady(t, withCerts(t, ca, "n1", disk))
	if got := n.Health().Cluster; got != own.Cluster {
		t.Errorf("a new cluster has the ID %s, its certificate %s", got, own.Cluster)
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	n, err = node.Open(withCerts(t, other, "n1", disk))
	if err != nil {
		t.Fatal(err)
	}
	err = n.Run(t.Context())
	refused(t, err, store.Invalid, own.Cluster)
	refused(t, err, store.Invalid, foreign.Cluster)
	_, stop = startReady(t, withCerts(t, ca, "n1", disk))
	if err := stop(); err != nil {
		t.Errorf("the node with its own certificate, after the other was refused: %v", err)
	}
}

// The certificate gives a new cluster the ID of the old one. So a node whose disk is not mounted must
// not pass as the member that it was: it has forgotten its votes.
func TestNodeWithoutItsDiskIsNoMemberByItsCertificate(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	for name, restarts := range map[string]int{"at once": 0, "after it was alone": 2} {
		t.Run(name, func(t *testing.T) {
			ca := t.TempDir()
			if err := certs.CreateCA(ca); err != nil {
				t.Fatal(err)
			}
			first := withCerts(t, ca, "n1", vfs.NewMem())
			n1, stopFirst := startReady(t, first)
			first.Network.Listen = n1.Addr() // where the other looks for it
			second := withCerts(t, ca, "n2", vfs.NewMem(), n1.Addr())
			second.Expect = 2
			_, stopSecond := startReady(t, second)
			if err := errors.Join(stopFirst(), stopSecond()); err != nil {
				t.Fatal(err)
			}
			first.Storage.FS = vfs.NewMem()
			for range restarts {
				_, stop := startReady(t, first)
				if err := stop(); err != nil {
					t.Fatal(err)
				}
			}
			_, stopSecond = run(t, second)
			t.Cleanup(func() { _ = stopSecond() }) // the test has ended
			n, err := node.Open(first)
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			refused(t, n.Run(ctx), store.Denied, "exists, and n2 is a member of it")
		})
	}
}
