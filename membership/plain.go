package membership

import (
	"encoding/binary"
	"net"

	"github.com/hashicorp/memberlist"
)

// In a member with keys, memberlist encrypts all that it sends. If some nodes have no keys (see
// Config.Plain), the transport decrypts what goes to them. memberlist itself can accept both kinds of
// messages.

// decrypter decrypts messages for nodes that have no keys. It is nil if there are none.
type decrypter struct {
	keyring *memberlist.Keyring
	label   string
	plain   func(node string) bool // whether the node has no keys
}

// packet returns the packet as the node understands it.
func (d *decrypter) packet(node string, b []byte) ([]byte, error) {
	if d == nil || !d.plain(node) {
		return b, nil
	}
	text, label, err := memberlist.RemoveLabelHeaderFromPacket(b)
	if err != nil {
		return nil, err
	}
	if text, err = decrypt(d.keyring, text, []byte(label)); err != nil {
		return nil, err
	}
	return memberlist.AddLabelHeaderToPacket(text, label)
}

// stream returns the connection as the node understands it.
func (d *decrypter) stream(c net.Conn) net.Conn {
	if d == nil || !d.plain(c.RemoteAddr().String()) {
		return c
	}
	return &decryptedStream{c, d}
}

// decryptedStream decrypts the messages that are written to it. memberlist writes each in one piece.
type decryptedStream struct {
	net.Conn
	*decrypter
}

func (s *decryptedStream) Write(b []byte) (int, error) {
	const head = streamHeadSize
	if len(b) < head || b[0] != encryptMsg || int(binary.BigEndian.Uint32(b[1:])) != len(b)-head {
		return s.Conn.Write(b) // the label
	}
	text, err := decrypt(s.keyring, b[head:], append(b[:head:head], s.label...))
	if err != nil {
		return 0, err
	}
	if _, err := s.Conn.Write(text); err != nil {
		return 0, err
	}
	return len(b), nil
}
