package certs_test

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/store"
)

func clusterIn(t *testing.T, dir string) string {
	t.Helper()
	info, err := certs.Show(dir)
	must(t, err)
	return info.Cluster
}

func TestCertificatesNameTheClusterOfTheirCA(t *testing.T) {
	ca := newCA(t)
	id := clusterIn(t, ca)
	if len(id) != 32 || id == clusterIn(t, newCA(t)) {
		t.Errorf("a new CA is of cluster %q", id)
	}
	for _, node := range []bool{true, false} {
		if got := clusterIn(t, issue(t, ca, "n1", node, time.Hour)); got != id {
			t.Errorf("a certificate (node: %v) is of cluster %q, its CA of %q", node, got, id)
		}
	}
	next := filepath.Join(t.TempDir(), "next")
	must(t, certs.CreateCAFor(id, next))
	if got := clusterIn(t, next); got != id {
		t.Errorf("a CA for cluster %s is of %q", id, got)
	}
	for _, bad := range []string{"", "dev", id + "00", strings.Repeat("AB", 16)} {
		if err := certs.CreateCAFor(bad, t.TempDir()); !errors.Is(err, store.Invalid) {
			t.Errorf("a CA for cluster %q: %v", bad, err)
		}
	}
}

// trustBoth makes the directories trust the CAs of both, as if an operator had confused the files.
func trustBoth(t *testing.T, a, b string) {
	t.Helper()
	one, err := os.ReadFile(filepath.Join(a, certs.CAFile))
	must(t, err)
	two, err := os.ReadFile(filepath.Join(b, certs.CAFile))
	must(t, err)
	for _, dir := range []string{a, b} {
		must(t, os.WriteFile(filepath.Join(dir, certs.CAFile), slices.Concat(one, two), 0o600))
	}
}

// releasedCA returns a CA that names no cluster, as earlier releases made them.
func releasedCA(t *testing.T) string {
	t.Helper()
	dir := newCA(t)
	text, err := os.ReadFile(filepath.Join(dir, certs.CAKeyFile))
	must(t, err)
	block, _ := pem.Decode(text)
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	must(t, err)
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "dialkv CA"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, key.(crypto.Signer).Public(), key)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, certs.CAFile), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	return dir
}

func TestCertificatesOfAnotherClusterAreRefused(t *testing.T) {
	for _, caller := range []bool{true, false} {
		own, other := issue(t, newCA(t), "n1", true, time.Hour), issue(t, newCA(t), "n2", caller, time.Hour)
		trustBoth(t, own, other)
		one, two := shake(t, other, own, "n1")
		if !errors.Is(one, store.Unauthenticated) || !strings.Contains(one.Error(), clusterIn(t, own)) || !strings.Contains(one.Error(), clusterIn(t, other)) || !certs.Refused(one) {
			t.Errorf("a caller (node: %v) accepts a node of another cluster: %v", caller, one)
		}
		if two == nil {
			t.Error("the node accepts the caller")
		}
	}
}

func TestANodeRefusesCallersOfAnotherCluster(t *testing.T) {
	own, other := issue(t, newCA(t), "n1", true, time.Hour), issue(t, newCA(t), "alice", false, time.Hour)
	trustBoth(t, own, other)
	server, err := certs.Open(own)
	must(t, err)
	client, err := certs.Open(other)
	must(t, err)
	careless := client.Config().Clone()
	careless.VerifyConnection = nil
	near, far := net.Pipe()
	deadline := time.Now().Add(10 * time.Second)
	must(t, errors.Join(near.SetDeadline(deadline), far.SetDeadline(deadline)))
	go func() {
		if conn, err := certs.Secure(t.Context(), near, careless, "n1"); err == nil {
			_, _ = conn.Read(make([]byte, 1)) // the node's alert
		}
	}()
	if err := tls.Server(far, server.Config()).HandshakeContext(t.Context()); !errors.Is(err, store.Unauthenticated) || !strings.Contains(err.Error(), clusterIn(t, other)) {
		t.Errorf("the node says %v", err)
	}
}

// The certificates of earlier releases name no cluster.
func TestCertificatesWithoutAClusterAreAccepted(t *testing.T) {
	old, current := issue(t, releasedCA(t), "n1", true, time.Hour), issue(t, newCA(t), "n2", true, time.Hour)
	if got := clusterIn(t, old); got != "" {
		t.Fatalf("it names cluster %s", got)
	}
	trustBoth(t, old, current)
	for _, pair := range [][2]string{{old, current}, {current, old}} {
		if one, two := shake(t, pair[0], pair[1], ""); one != nil || two != nil {
			t.Errorf("%s calls %s: %v, %v", pair[0], pair[1], one, two)
		}
	}
}

func TestFilesKeepTheirCluster(t *testing.T) {
	ca := newCA(t)
	f, err := certs.Open(issue(t, ca, "n1", true, time.Hour))
	must(t, err)
	if f.Cluster() != clusterIn(t, ca) {
		t.Errorf("the certificate is of cluster %q", f.Cluster())
	}
	must(t, f.SetCluster(f.Cluster()))
	other := certs.NewCluster()
	if err := f.SetCluster(other); !errors.Is(err, store.Invalid) || !strings.Contains(err.Error(), other) || !strings.Contains(err.Error(), f.Cluster()) {
		t.Errorf("a node of another cluster: %v", err)
	}
	old, err := certs.Open(issue(t, releasedCA(t), "n1", true, time.Hour))
	must(t, err)
	must(t, old.SetCluster(other))
	if old.Cluster() != other {
		t.Errorf("the cluster of the node is %q", old.Cluster())
	}
}
