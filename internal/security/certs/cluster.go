package certs

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"net/url"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// A certificate names its cluster in a URI such as dialkv://cluster/0123456789abcdef0123456789abcdef.
// Certificates that older releases or other CAs have issued have none and belong to any cluster.
const (
	uriScheme = "dialkv"
	uriHost   = "cluster"
	idLen     = 16 // bytes of a cluster's ID
)

// NewCluster returns a random ID for a cluster, 32 hex digits.
func NewCluster() string {
	var b [idLen]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

func checkID(id string) error {
	if b, err := hex.DecodeString(id); err != nil || len(b) != idLen || id != strings.ToLower(id) {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%.40q is not the ID of a cluster: 32 hex digits", id), Try: "the ID that kvctl cluster status --seeds HOST:PORT prints first"}
	}
	return nil
}

func clusterURIs(id string) []*url.URL {
	if id == "" {
		return nil
	}
	return []*url.URL{{Scheme: uriScheme, Host: uriHost, Path: "/" + id}}
}

// clusterOf returns the ID of the cluster that a certificate names, or "".
func clusterOf(cert *x509.Certificate) string {
	for _, u := range cert.URIs {
		if u.Scheme == uriScheme && u.Host == uriHost {
			return strings.TrimPrefix(u.Path, "/")
		}
	}
	return ""
}

// Cluster returns the ID of the cluster to which the certificate belongs, or "" if it names none.
func (f *Files) Cluster() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.cluster
}

// SetCluster sets the cluster of this node: then peers whose certificates name another one are
// refused, also if the node's own certificate names none. If it names another cluster, SetCluster
// returns Invalid.
func (f *Files) SetCluster(id string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cluster != "" && f.cluster != id {
		return &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("the node belongs to cluster %s, and the certificate in %s to cluster %s", id, f.dir, f.cluster),
			Try: "the certificate or the data directory of the other cluster; kvctl cert ca DIR --cluster " + id + " creates a CA for this one",
		}
	}
	f.cluster = id
	return nil
}

// checkPeer refuses the other end of a connection if its certificate names another cluster.
func (f *Files) checkPeer(s tls.ConnectionState) error {
	if len(s.PeerCertificates) == 0 {
		return nil
	}
	own, other := f.Cluster(), clusterOf(s.PeerCertificates[0])
	if own == "" || other == "" || own == other {
		return nil
	}
	return &tls.CertificateVerificationError{
		UnverifiedCertificates: s.PeerCertificates,
		Err:                    &store.Error{Code: store.Unauthenticated, Msg: fmt.Sprintf("the certificate belongs to cluster %s, and not to %s", other, own)},
	}
}
