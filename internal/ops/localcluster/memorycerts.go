package localcluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"

	"github.com/dialkv/dialkv/internal/security/certs"
)

// memoryCerts has the certificates of a cluster in memory. They are in a real directory, because nodes
// read them only from there.
type memoryCerts struct {
	dir   string
	admin *certs.Files // of the user who administers the cluster

	mu    sync.Mutex
	nodes map[string]*certs.Files
}

// newMemoryCerts creates a CA and the administrator's certificate in a new temporary directory.
func newMemoryCerts() (*memoryCerts, error) {
	dir, err := os.MkdirTemp("", "dialkv-certs-")
	if err != nil {
		return nil, fmt.Errorf("create the directory for certificates: %w", err)
	}
	c := &memoryCerts{dir: dir, nodes: make(map[string]*certs.Files)}
	if err = certs.CreateCA(c.caDir()); err == nil {
		c.admin, err = c.issue(c.adminDir(), certs.Issue{Name: "admin", Life: certsLife})
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return c, nil
}

func (c *memoryCerts) caDir() string              { return filepath.Join(c.dir, "ca") }
func (c *memoryCerts) adminDir() string           { return filepath.Join(c.dir, "admin") }
func (c *memoryCerts) nodeDir(name string) string { return filepath.Join(c.dir, "nodes", name) }

func (c *memoryCerts) issue(dir string, issue certs.Issue) (*certs.Files, error) {
	if err := certs.Create(c.caDir(), dir, issue); err != nil {
		return nil, err
	}
	return certs.Open(dir)
}

// addNode issues the certificate of a node, unless it has one.
func (c *memoryCerts) addNode(name string) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nodes[name] == nil {
		c.nodes[name], err = c.issue(c.nodeDir(name), certs.Issue{Name: name, Node: true, Life: certsLife})
	}
	return err
}

// nodeConfig returns the TLS settings of a node that was added.
func (c *memoryCerts) nodeConfig(name string) *tls.Config {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[name].Config()
}

// HasCerts reports whether the cluster has certificates, without which it cannot have users.
func (m *Memory) HasCerts() bool { return m.certs != nil }

// RemoveCerts removes the directory of the certificates, if there is one. Close does so, too. It is for
// a process that ends without closing the cluster.
func (m *Memory) RemoveCerts() error {
	if m.certs == nil {
		return nil
	}
	return os.RemoveAll(m.certs.dir)
}

// dialAsAdmin connects to the node at an address, with the administrator's certificate if the cluster
// has certificates. No link rule applies to the connection.
func (m *Memory) dialAsAdmin(ctx context.Context, addr string) (net.Conn, error) {
	raw, err := m.net.DialClient(ctx, addr)
	if err != nil || m.certs == nil {
		return raw, err
	}
	return certs.Secure(ctx, raw, m.certs.admin.Config(), "")
}
