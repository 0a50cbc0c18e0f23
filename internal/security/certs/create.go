package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/sys/atomicfile"
	"github.com/dialkv/dialkv/store"
)

// Names of the files. The first three are those of a Kubernetes secret of type kubernetes.io/tls.
const (
	CAFile     = "ca.crt"  // the CAs that are trusted
	CertFile   = "tls.crt" // the certificate of the node or client
	KeyFile    = "tls.key"
	GossipFile = "gossip.key" // of nodes: the keys of their gossip packets, in base64, one a line
	CAKeyFile  = "ca.key"     // only where certificates are issued
)

const (
	caLife    = 10 * 365 * 24 * time.Hour
	gossipKey = 32 // bytes
	// clockSkew is how far the clocks of machines may differ when a certificate is new.
	clockSkew = 5 * time.Minute
)

// organization is in the subject of all certificates that this package creates.
const organization = "dialkv"

// DefaultLife is how long certificates of nodes and clients are valid.
const DefaultLife = 365 * 24 * time.Hour

// CreateCA writes the CA of a new cluster to a directory, with a new gossip key. The error is
// AlreadyExists if there is a CA.
func CreateCA(dir string) error { return CreateCAFor(NewCluster(), dir) }

// CreateCAFor is CreateCA for the existing cluster with an ID. All certificates of the CA name it.
func CreateCAFor(cluster, dir string) error {
	if err := checkID(cluster); err != nil {
		return err
	}
	path := filepath.Join(dir, CAKeyFile)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return &store.Error{Code: store.AlreadyExists, Msg: path + " exists: other certificates were issued with it", Cause: err, Try: "another directory"}
	}
	template := newTemplate("dialkv CA", caLife)
	template.URIs = clusterURIs(cluster)
	template.IsCA, template.BasicConstraintsValid = true, true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	cert, key, err := generate(template, template, nil)
	if err != nil {
		return err
	}
	return write(dir, cert, key, CAFile, CAKeyFile, map[string][]byte{GossipFile: []byte(base64.StdEncoding.EncodeToString(NewGossipKey()) + "\n")})
}

// NewGossipKey returns a random key for gossip packets.
func NewGossipKey() []byte {
	key := make([]byte, gossipKey)
	_, _ = rand.Read(key) // never fails
	return key
}

// Issue describes a certificate.
type Issue struct {
	Name  string
	Node  bool     // of a node, else of a client
	Hosts []string // of a node: names and addresses of its machine; dialkv itself does not check them
	Life  time.Duration
}

// Create issues a certificate with the CA in a directory, and writes to another one all that the node
// or client needs. It replaces the files there, except for gossip keys: those of a running cluster may
// be newer than the one of the CA.
func Create(ca, dir string, c Issue) error {
	if err := contract.CheckName("node or client", c.Name); err != nil {
		return err
	}
	issuer, err := readCA(ca)
	if err != nil {
		return err
	}
	template := newTemplate(c.Name, c.Life)
	if template.NotAfter.After(issuer.cert.NotAfter) {
		template.NotAfter = issuer.cert.NotAfter
	}
	template.URIs = clusterURIs(clusterOf(issuer.cert))
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	also := map[string][]byte{}
	if c.Node {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		for _, host := range append([]string{c.Name}, c.Hosts...) {
			if ip := net.ParseIP(host); ip != nil {
				template.IPAddresses = append(template.IPAddresses, ip)
			} else {
				template.DNSNames = append(template.DNSNames, host)
			}
		}
		if _, err := os.Stat(filepath.Join(dir, GossipFile)); errors.Is(err, fs.ErrNotExist) {
			text, err := readText(filepath.Join(ca, GossipFile))
			switch {
			case err == nil:
				also[GossipFile] = text
			case !errors.Is(err, fs.ErrNotExist): // without it the cluster draws a key
				return unreadable(filepath.Join(ca, GossipFile), err)
			}
		}
	}
	if also[CAFile], err = readText(filepath.Join(ca, CAFile)); err != nil {
		return unreadable(filepath.Join(ca, CAFile), err)
	}
	cert, key, err := generate(template, issuer.cert, issuer.key)
	if err != nil {
		return err
	}
	return write(dir, cert, key, CertFile, KeyFile, also)
}

func newTemplate(name string, life time.Duration) *x509.Certificate {
	now := time.Now()
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: name, Organization: []string{organization}}, // the serial number is random if it is nil
		// A machine whose clock is a little slow accepts the certificate, too.
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(life),
	}
}

// generate draws a key and creates its certificate, and returns both in DER. signer is the key of
// issuer, or nil if the certificate signs itself.
func generate(template, issuer *x509.Certificate, signer crypto.Signer) (cert, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("certs: %w", err)
	}
	if signer == nil {
		signer = private
	}
	if cert, err = x509.CreateCertificate(rand.Reader, template, issuer, private.Public(), signer); err != nil {
		return nil, nil, fmt.Errorf("certs: %w", err)
	}
	if key, err = x509.MarshalPKCS8PrivateKey(private); err != nil {
		return nil, nil, fmt.Errorf("certs: %w", err)
	}
	return cert, key, nil
}

// write writes a certificate, its key and other files. Only the user may read them. The certificate
// comes last, so that whoever reloads the directory then finds all of them.
func write(dir string, cert, key []byte, certFile, keyFile string, also map[string][]byte) error {
	if err := atomicfile.MkdirAll(dir, 0o700); err != nil {
		return unwritable(dir, err)
	}
	for name, text := range also {
		if err := writeFile(filepath.Join(dir, name), text); err != nil {
			return err
		}
	}
	if err := writePEM(filepath.Join(dir, keyFile), "PRIVATE KEY", key); err != nil {
		return err
	}
	return writePEM(filepath.Join(dir, certFile), "CERTIFICATE", cert)
}

// writePEM replaces a file by blocks of one type.
func writePEM(path, kind string, blocks ...[]byte) error {
	var text []byte
	for _, block := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: block})...)
	}
	return writeFile(path, text)
}

// writeFile replaces a file. Only its owner may read a new one, so it gets the owner of the key beside it.
func writeFile(path string, text []byte) error {
	err := atomicfile.Write(path, 0o600, func(f *os.File) error {
		old, absent := os.Lstat(path)
		if key, err := os.Stat(filepath.Join(filepath.Dir(path), KeyFile)); err == nil && (absent != nil || !old.Mode().IsRegular()) {
			atomicfile.CopyOwner(f, key)
		}
		_, err := f.Write(text)
		return err
	})
	if err != nil {
		return unwritable(path, err)
	}
	return nil
}

func unwritable(path string, err error) error {
	return &store.Error{Code: store.Denied, Msg: path + " cannot be written", Cause: err, Try: "another directory, or its permissions"}
}
