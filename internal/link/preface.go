package link

import (
	"errors"
	"fmt"
	"io"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// magic begins every connection and packet between nodes. Its first byte is neither text (HTTP) nor
// that of a TLS record, so four bytes tell nodes from clients.
const magic = "\xd1alk"

const (
	prefaceVersion = 2 // nodes of 0.9.0 need this version
	strictVersion  = 3 // of a strict caller; older releases refuse it
	prefaceMax     = len(magic) + 2 + 2*(1+store.MaxName)
)

// preface says who calls whom and what for. After the magic come the version, the kind, and the
// lengths and bytes of from and to. On a connection the presence of the caller follows.
type preface struct {
	from, to string
	kind     Kind
	strict   bool   // see Endpoint.SetStrict
	seeks    uint64 // see transport.ask; not encoded here
	client   string // the IP:PORT of a client that the caller forwards; it is sent in the presence
}

var errPreface = errors.New("link: not a preface")

func (p preface) encode() []byte {
	b := append(make([]byte, 0, prefaceMax), magic...)
	version := byte(prefaceVersion)
	if p.strict {
		version = strictVersion
	}
	b = append(b, version, byte(p.kind), byte(len(p.from)))
	b = append(b, p.from...)
	b = append(b, byte(len(p.to)))
	return append(b, p.to...)
}

// readPreface reads what follows the magic, and nothing more. An invalid one returns an error that
// wraps errPreface.
func readPreface(r io.Reader) (preface, error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return preface{}, err
	}
	if head[0] != prefaceVersion && head[0] != strictVersion {
		return preface{}, fmt.Errorf("%w: version %d, this node speaks %d", errPreface, head[0], strictVersion)
	}
	p := preface{kind: Kind(head[1]), strict: head[0] == strictVersion}
	if p.kind < Raft || p.kind > Asking {
		return preface{}, fmt.Errorf("%w: %s is not known", errPreface, p.kind)
	}
	for _, name := range []*string{&p.from, &p.to} {
		var err error
		if *name, err = readName(r); err != nil {
			return preface{}, err
		}
	}
	return p, nil
}

func readName(r io.Reader) (string, error) {
	var size [1]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return "", err
	}
	if size[0] > store.MaxName {
		return "", fmt.Errorf("%w: a name of %d bytes, the limit is %d", errPreface, size[0], store.MaxName)
	}
	name := make([]byte, size[0])
	if _, err := io.ReadFull(r, name); err != nil {
		return "", err
	}
	if err := contract.CheckName("node", string(name)); err != nil {
		return "", fmt.Errorf("%w: %w", errPreface, err)
	}
	return string(name), nil
}
