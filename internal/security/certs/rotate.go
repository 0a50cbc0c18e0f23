package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/dialkv/dialkv/internal/sys/atomicfile"
	"github.com/dialkv/dialkv/store"
)

// keyIDs are the extensions of a certificate that depend on its key.
var keyIDs = []asn1.ObjectIdentifier{{2, 5, 29, 14}, {2, 5, 29, 35}}

// RotateCA creates a new CA in the directory of one, with the same name, extensions and lifetime. The
// old CA remains trusted until FinishCA. The error is AlreadyExists if another CA is trusted already.
func RotateCA(dir string) error {
	old, others, err := readCA(dir)
	if err != nil {
		return err
	}
	if len(others) > 0 {
		return &store.Error{
			Code: store.AlreadyExists, Msg: fmt.Sprintf("%s has %d CAs, so a rotation was begun already", filepath.Join(dir, CAFile), len(others)+1),
			Try: "kvctl cert rotate ca " + dir + " --finish, once all nodes and clients have new certificates",
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return fmt.Errorf("certs: %w", err)
	}
	template := newTemplate("", old.NotAfter.Sub(old.NotBefore)-clockSkew)
	template.RawSubject, template.IsCA, template.BasicConstraintsValid = old.RawSubject, true, true
	template.ExtraExtensions = slices.DeleteFunc(slices.Clone(old.Extensions), func(e pkix.Extension) bool {
		return slices.ContainsFunc(keyIDs, e.Id.Equal)
	})
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return fmt.Errorf("certs: %w", err)
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return fmt.Errorf("certs: %w", err)
	}
	// The key comes last: without it the old CA goes on, and FinishCA removes the new one.
	if err := writePEM(filepath.Join(dir, CAFile), "CERTIFICATE", der, old.Raw); err != nil {
		return err
	}
	return writePEM(filepath.Join(dir, CAKeyFile), "PRIVATE KEY", encoded)
}

// FinishCA removes all CAs from a directory except for the one that issues certificates. It returns
// how many it has removed.
func FinishCA(dir string) (removed int, err error) {
	current, others, err := readCA(dir)
	if err != nil || len(others) == 0 {
		return 0, err
	}
	return len(others), writePEM(filepath.Join(dir, CAFile), "CERTIFICATE", current.Raw)
}

// readCA returns the certificate of the CA whose key is in a directory, and the other CAs there.
func readCA(dir string) (current *x509.Certificate, others []*x509.Certificate, err error) {
	roots, err := readCerts(filepath.Join(dir, CAFile))
	if err != nil {
		return nil, nil, err
	}
	key, err := readKey(filepath.Join(dir, CAKeyFile))
	if err != nil {
		return nil, nil, err
	}
	for _, root := range roots {
		if current == nil && belongs(key, root) {
			current = root
		} else {
			others = append(others, root)
		}
	}
	if current == nil {
		return nil, nil, foreignKey(dir)
	}
	return current, others, nil
}

func foreignKey(dir string) error {
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%s does not belong to a CA in %s", filepath.Join(dir, CAKeyFile), filepath.Join(dir, CAFile))}
}

// writePEM replaces a file by blocks of one type. Only the user may read it.
func writePEM(path, kind string, blocks ...[]byte) error {
	var text []byte
	for _, block := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: block})...)
	}
	if err := atomicfile.WriteFile(path, text, 0o600); err != nil {
		return unwritable(path, err)
	}
	return nil
}
