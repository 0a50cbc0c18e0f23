package certs_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/text/textfile/textfiletest"
	"github.com/dialkv/dialkv/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// issue returns a new directory for a node or client, with a certificate of the CA in ca.
func issue(t *testing.T, ca, name string, node bool, life time.Duration) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	must(t, certs.Create(ca, dir, certs.Issue{Name: name, Node: node, Life: life}))
	return dir
}

func newCA(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	must(t, certs.CreateCA(dir))
	return dir
}

// shake connects a caller with the certificates of one directory to a server with those of another.
func shake(t *testing.T, caller, server, name string) (caller1, server1 error) {
	t.Helper()
	own, err := certs.Open(caller)
	must(t, err)
	other, err := certs.Open(server)
	must(t, err)
	near, far := net.Pipe()
	deadline := time.Now().Add(10 * time.Second)
	must(t, errors.Join(near.SetDeadline(deadline), far.SetDeadline(deadline)))
	served := make(chan error, 1)
	go func() {
		conn := tls.Server(far, other.Config())
		_, err := conn.Read(make([]byte, 1))
		_ = far.Close()
		served <- err
	}()
	conn, err := certs.Secure(t.Context(), near, own.Config(), name)
	if err == nil {
		_, _ = conn.Write([]byte("x")) // fails if the server refuses the caller
		_ = conn.Close()
	}
	return err, <-served
}

func TestNodesAndClientsOfOneCAAcceptEachOther(t *testing.T) {
	ca, other := newCA(t), newCA(t)
	n1, n2 := issue(t, ca, "n1", true, time.Hour), issue(t, ca, "n2", true, time.Hour)
	alice, stranger := issue(t, ca, "alice", false, time.Hour), issue(t, other, "stranger", false, time.Hour)
	for _, c := range []struct {
		what, caller, server, name string
		caller1, server1           bool // whether they are satisfied
	}{
		{"a client", alice, n1, "n1", true, true},
		{"a client that knows no name", alice, n1, "", true, true},
		{"a node", n2, n1, "n1", true, true},
		{"a node under another name", n2, n1, "n3", false, false},
		{"a client as a server", n2, alice, "", false, false},
		{"a client of another cluster", stranger, n1, "", false, false},
	} {
		one, two := shake(t, c.caller, c.server, c.name)
		if (one == nil) != c.caller1 || (two == nil) != c.server1 {
			t.Errorf("%s: the caller says %v, the server %v", c.what, one, two)
		}
	}
}

// While both CAs are trusted, certificates of the old and of the new one work together.
func TestACAIsReplacedStepByStep(t *testing.T) {
	old, next := newCA(t), filepath.Join(t.TempDir(), "next")
	must(t, certs.CreateCAFor(clusterIn(t, old), next))
	before := issue(t, old, "n1", true, time.Hour)
	both := []byte{}
	for _, ca := range []string{next, old} {
		text, err := os.ReadFile(filepath.Join(ca, certs.CAFile))
		must(t, err)
		both = append(both, text...)
	}
	must(t, os.WriteFile(filepath.Join(next, certs.CAFile), both, 0o600))
	must(t, os.WriteFile(filepath.Join(before, certs.CAFile), both, 0o600))
	after := issue(t, next, "n2", true, time.Hour)
	for _, pair := range [][2]string{{before, after}, {after, before}} {
		if one, two := shake(t, pair[0], pair[1], ""); one != nil || two != nil {
			t.Errorf("%s calls %s: %v, %v", pair[0], pair[1], one, two)
		}
	}
}

func TestBadFilesAreNamed(t *testing.T) {
	ca := newCA(t)
	old := issue(t, ca, "old", false, -time.Second)
	expired, err := os.ReadFile(filepath.Join(old, certs.CertFile))
	must(t, err)
	oldKey, err := os.ReadFile(filepath.Join(old, certs.KeyFile))
	must(t, err)
	foreign, err := os.ReadFile(filepath.Join(newCA(t), certs.CAFile))
	must(t, err)
	for name, c := range map[string]struct {
		file  string
		text  func(before []byte) []byte
		names string
	}{
		"a certificate that is cut off": {certs.CertFile, func(b []byte) []byte { return b[:len(b)/2] }, certs.CertFile},
		"a key in place of one":         {certs.CertFile, func([]byte) []byte { return oldKey }, certs.CertFile},
		"the key of another":            {certs.KeyFile, func([]byte) []byte { return oldKey }, certs.KeyFile},
		"an empty key":                  {certs.KeyFile, func([]byte) []byte { return nil }, certs.KeyFile},
		"an expired one":                {certs.CertFile, func([]byte) []byte { return expired }, ""},
		"another CA":                    {certs.CAFile, func([]byte) []byte { return foreign }, certs.CAFile},
		"a bad gossip key":              {certs.GossipFile, func([]byte) []byte { return []byte("c2VjcmV0\n") }, certs.GossipFile},
	} {
		dir := issue(t, ca, "n1", true, time.Hour)
		path := filepath.Join(dir, c.file)
		before, err := os.ReadFile(path)
		must(t, err)
		must(t, os.WriteFile(path, c.text(before), 0o600))
		_, err = certs.Open(dir)
		if !errors.Is(err, store.Invalid) || !strings.Contains(err.Error(), c.names) || strings.Contains(err.Error(), "c2VjcmV0") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := certs.Open(old); !errors.Is(err, store.Invalid) || !strings.Contains(err.Error(), "expired on") {
		t.Errorf("an expired certificate: %v", err)
	}
	if err := certs.CreateCA(ca); !errors.Is(err, store.AlreadyExists) {
		t.Errorf("a second CA in the same place: %v", err)
	}
}

// Files come as editors on several systems save them.
func TestFilesMayHaveAMarkAndOtherLineEnds(t *testing.T) {
	for variant := range textfiletest.Variants("") {
		resave := func(dir string) {
			files, err := os.ReadDir(dir)
			must(t, err)
			for _, file := range files {
				path := filepath.Join(dir, file.Name())
				text, err := os.ReadFile(path)
				must(t, err)
				must(t, os.WriteFile(path, []byte(textfiletest.Variants(string(text))[variant]), 0o600))
			}
		}
		ca := newCA(t)
		clean, err := os.ReadFile(filepath.Join(ca, certs.CAFile))
		must(t, err)
		resave(ca)
		dir := issue(t, ca, "n1", true, time.Hour)
		if copied, _ := os.ReadFile(filepath.Join(dir, certs.CAFile)); !bytes.Equal(copied, clean) {
			t.Errorf("%s: the node gets the CA as %.40q", variant, copied)
		}
		before, err := certs.Open(dir)
		must(t, err)
		resave(dir)
		after, err := certs.Open(dir)
		must(t, err)
		if len(after.Gossip()) != 1 || !bytes.Equal(after.Gossip()[0], before.Gossip()[0]) {
			t.Errorf("%s: the gossip keys differ", variant)
		}
	}
}

// Some programs want the certificate and its key in one file.
func TestCertificateAndKeyMayBeInOneFile(t *testing.T) {
	dir := issue(t, newCA(t), "n1", true, time.Hour)
	both := []byte{}
	for _, name := range []string{certs.KeyFile, certs.CertFile} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		must(t, err)
		both = append(both, text...)
	}
	for _, name := range []string{certs.KeyFile, certs.CertFile} {
		must(t, os.WriteFile(filepath.Join(dir, name), both, 0o600))
	}
	if _, err := certs.Open(dir); err != nil {
		t.Error(err)
	}
}

// The clock of the machine that issued it may be ahead.
func TestACertificateOfTheFutureIsRefused(t *testing.T) {
	ca := newCA(t)
	dir := issue(t, ca, "n1", true, time.Hour)
	signer, err := tls.LoadX509KeyPair(filepath.Join(ca, certs.CAFile), filepath.Join(ca, certs.CAKeyFile))
	must(t, err)
	own, err := tls.LoadX509KeyPair(filepath.Join(dir, certs.CertFile), filepath.Join(dir, certs.KeyFile))
	must(t, err)
	own.Leaf.NotBefore = time.Now().Add(30 * time.Minute)
	later, err := x509.CreateCertificate(rand.Reader, own.Leaf, signer.Leaf, own.Leaf.PublicKey, signer.PrivateKey)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, certs.CertFile), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: later}), 0o600))
	if _, err := certs.Open(dir); !errors.Is(err, store.Invalid) || !strings.Contains(err.Error(), "not valid before") {
		t.Errorf("%v", err)
	}
}

// The keys of a running cluster may have been replaced since its CA was created. With the old one a
// node would be locked out.
func TestANewCertificateKeepsTheGossipKeys(t *testing.T) {
	ca := newCA(t)
	dir := issue(t, ca, "n1", true, time.Hour)
	path := filepath.Join(dir, certs.GossipFile)
	next, err := os.ReadFile(filepath.Join(newCA(t), certs.GossipFile))
	must(t, err)
	must(t, os.WriteFile(path, next, 0o600))
	must(t, certs.Create(ca, dir, certs.Issue{Name: "n1", Node: true, Life: time.Hour}))
	if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, next) {
		t.Errorf("the keys were replaced (%v)", err)
	}
}

func TestChangedFilesAreReadAgain(t *testing.T) {
	ca := newCA(t)
	dir := issue(t, ca, "n1", true, time.Hour)
	f, err := certs.Open(dir)
	must(t, err)
	await := func(what string, is func() bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for !is() {
			select {
			case <-tick.C:
			case <-ctx.Done():
				t.Fatal(what)
			}
		}
	}
	first := f.Ends()
	must(t, certs.Create(ca, dir, certs.Issue{Name: "n1", Node: true, Life: 48 * time.Hour}))
	await("a new certificate is not used", func() bool { f.Config(); return f.Ends().After(first) })
	second := f.Ends()
	must(t, os.WriteFile(filepath.Join(dir, certs.CertFile), []byte("nonsense"), 0o600))
	await("a bad file is not reported", func() bool { return f.Err() != nil })
	if f.Config() == nil || !f.Ends().Equal(second) {
		t.Error("a bad file replaced a good one")
	}
	must(t, certs.Create(ca, dir, certs.Issue{Name: "n1", Node: true, Life: 72 * time.Hour}))
	await("the next good one is not used", func() bool { return f.Err() == nil && f.Ends().After(second) })
}
