package localcluster

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// The certificates of a cluster are in its directory: _certs/ca, _certs/user and _certs/nodes/NODE. No
// node can have a name that begins with an underscore.
const certsDir = "_certs"

// certsLife is how long certificates are valid: as long as the CA, because nobody looks after them.
const certsLife = 10 * 365 * 24 * time.Hour

func (e Entry) caDir() string { return filepath.Join(e.Dir, certsDir, "ca") }

// UserCerts returns the directory with the certificate of the cluster's user, for client.Config.Certs.
// It returns "" if a node does not use TLS, so that clients connect without it.
func (e Entry) UserCerts() string {
	if slices.ContainsFunc(e.Nodes, func(p Process) bool { return p.AcceptPlain == "" }) {
		return ""
	}
	return e.userDir()
}

func (e Entry) userDir() string { return filepath.Join(e.Dir, certsDir, "user") }

// createCerts creates the CA of a cluster and the certificate of its user, unless they exist.
func (e Entry) createCerts(cluster string) error {
	if _, err := os.Stat(filepath.Join(e.caDir(), certs.CAFile)); errors.Is(err, fs.ErrNotExist) {
		// Without its certificate, which is written last, the CA has issued nothing.
		if err := errors.Join(os.RemoveAll(e.caDir()), certs.CreateCAFor(cluster, e.caDir())); err != nil {
			return err
		}
	}
	return e.issue(e.userDir(), certs.Issue{Name: userName(), Life: certsLife})
}

// issue writes a certificate to a directory, unless there is one.
func (e Entry) issue(dir string, c certs.Issue) error {
	if _, err := os.Stat(filepath.Join(dir, certs.CertFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return certs.Create(e.caDir(), dir, c)
}

// userName returns the name of the operating system's user, or admin if dialkv does not accept it.
func userName() string {
	u, err := user.Current()
	if err != nil || contract.CheckName("user", u.Username) != nil {
		return "admin"
	}
	return u.Username
}

// certFlags returns the flags with which a node uses certificates. It issues that of a new node.
func (e Entry) certFlags(id string) ([]string, error) {
	if e.AcceptPlain == "" {
		return nil, nil
	}
	dir := filepath.Join(e.Dir, certsDir, "nodes", id)
	err := e.issue(dir, certs.Issue{Name: id, Node: true, Life: certsLife})
	return []string{"--certs", dir, "--accept-plain=" + e.AcceptPlain}, err
}

// UseCerts makes p identify itself by the certificate in a directory, in place of that of the
// cluster's user. It returns Invalid for a cluster without certificates.
func (p *Procs) UseCerts(dir string) error {
	e, err := p.Entry()
	if err != nil {
		return err
	}
	if e.UserCerts() == "" {
		return &store.Error{Code: store.Invalid, Msg: "cluster " + e.Name + " has no certificates", Try: "the same without --certs"}
	}
	p.certs = dir
	return nil
}

// UseToken makes p identify itself by a token instead of a certificate. It returns Unsupported and changes nothing for a
// cluster without certificates. It returns Unauthenticated if a running node rejects the token, because later calls
// would take that node for one that does not respond.
func (p *Procs) UseToken(ctx context.Context, token string) error {
	e, err := p.Entry()
	if err != nil {
		return err
	}
	if e.UserCerts() == "" {
		return &store.Error{Code: store.Unsupported, Msg: "cluster " + e.Name + " has no certificates"}
	}
	p.token = token
	var rejected error
	for _, n := range e.Nodes {
		if n.State() != "up" {
			continue
		}
		_, err := clusterstate.Status(ctx, p, n.ID, askWait)
		if err == nil {
			return nil
		}
		if errors.Is(err, store.Unauthenticated) { // an isolated node may not know a new token, so the others are asked too
			rejected = err
		}
	}
	return rejected
}

// certsOf returns the directory with the certificate of p's clients, or "" for plain connections.
func (p *Procs) certsOf(e Entry) string {
	own := e.UserCerts()
	if own == "" {
		return ""
	}
	return cmp.Or(p.certs, own)
}

// connect connects to a node, with TLS if the node uses it.
func (p *Procs) connect(ctx context.Context, name string) (net.Conn, error) {
	e, n, err := p.lookup(name)
	if err != nil {
		return nil, err
	}
	raw, err := p.dialOwn(ctx, name, n.Listen)
	if err != nil || n.AcceptPlain == "" {
		return raw, err
	}
	files, err := certs.OpenClient(cmp.Or(p.certs, e.userDir()), p.token != "")
	if err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return certs.Secure(ctx, raw, files.Config(), name)
}

// newCerts makes the entry of a new cluster one with certificates.
func (e *Entry) newCerts() error {
	e.AcceptPlain = node.AcceptPlainClients
	return e.createCerts(certs.NewCluster())
}
