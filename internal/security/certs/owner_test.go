//go:build unix

// Not on Windows: files there have no user and group IDs.

package certs_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/security/certs"
)

func TestRenewalByRootKeepsTheOwner(t *testing.T) {
	const user, group = 1234, 2345
	ca := newCA(t)
	dir := issue(t, ca, "n1", true, time.Hour)
	names := []string{certs.CAFile, certs.CertFile, certs.KeyFile, certs.GossipFile}
	for _, name := range names {
		if err := os.Chown(filepath.Join(dir, name), user, group); err != nil {
			t.Skip("needs root")
		}
	}
	must(t, os.Remove(filepath.Join(dir, certs.GossipFile))) // the renewal adds it

	must(t, certs.Create(ca, dir, certs.Issue{Name: "n1", Node: true, Life: time.Hour}))

	for _, name := range names {
		var s syscall.Stat_t
		must(t, syscall.Stat(filepath.Join(dir, name), &s))
		if s.Uid != user || s.Gid != group {
			t.Errorf("%s belongs to %d:%d", name, s.Uid, s.Gid)
		}
	}
}
