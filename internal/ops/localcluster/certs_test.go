package localcluster

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// newEntry returns the entry of a new cluster, whose nodes were not started.
func newEntry(t *testing.T, cfg StartConfig) Entry {
	t.Helper()
	e := Entry{Name: "t"}
	cfg.Name, cfg.Dir = "t", filepath.Join(t.TempDir(), "t")
	if err := testRegistry(t).resolve(&e, cfg); err != nil {
		t.Fatal(err)
	}
	return e
}

func TestNodesGetCertificatesOfOneCluster(t *testing.T) {
	e := newEntry(t, StartConfig{})
	user, err := certs.Show(e.userDir())
	if err != nil || user.Kind != "client" || user.Cluster == "" {
		t.Fatalf("the user has %+v, %v", user, err)
	}
	for _, id := range []string{"n1", "n4"} { // n4 is added later
		flags, err := e.certFlags(id)
		if err != nil || len(flags) != 3 || flags[0] != "--certs" || flags[2] != "--accept-plain="+node.AcceptPlainClients {
			t.Fatalf("%s starts with %q, %v", id, flags, err)
		}
		before, err := certs.Show(flags[1])
		if err != nil || before.Name != id || before.Kind != "node" || before.Cluster != user.Cluster {
			t.Errorf("%s has %+v, %v; the user's is of cluster %s", id, before, err, user.Cluster)
		}
		again, err := e.certFlags(id)
		if err != nil || !slices.Equal(again, flags) {
			t.Errorf("%s starts again with %q, %v", id, again, err)
		}
		if after, err := certs.Show(flags[1]); err != nil || !after.Ends.Equal(before.Ends) {
			t.Errorf("%s got another certificate at the next start (%v)", id, err)
		}
	}
}

// Entries of earlier releases do not say whether the cluster has certificates.
func TestClusterWithoutCertificatesStaysPlain(t *testing.T) {
	e := newEntry(t, StartConfig{Plain: true})
	if flags, err := e.certFlags("n1"); err != nil || flags != nil || e.UserCerts() != "" {
		t.Errorf("n1 starts with %q, %v, and clients use %q", flags, err, e.UserCerts())
	}
	if err := testRegistry(t).resolve(&e, StartConfig{Name: "t"}); err != nil || e.AcceptPlain != "" {
		t.Errorf("at the next start it has certificates: %+v, %v", e, err)
	}
}

// While a cluster gets certificates, clients use TLS only once all nodes do.
func TestClientsUseTLSOnceAllNodesDo(t *testing.T) {
	e := newEntry(t, StartConfig{})
	for i := range e.Nodes {
		if e.UserCerts() != "" {
			t.Errorf("clients use TLS with %d of %d nodes", i, len(e.Nodes))
		}
		e.Nodes[i].AcceptPlain = node.AcceptPlainAll
	}
	if e.UserCerts() != e.userDir() {
		t.Errorf("clients use %q", e.UserCerts())
	}
	err := testRegistry(t).resolve(&e, StartConfig{Name: "t", Plain: true})
	if !errors.Is(err, store.Invalid) {
		t.Errorf("a cluster with certificates is started without: %v", err)
	}
}
