package membership

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"

	"github.com/hashicorp/memberlist"
)

// This file describes the parts of memberlist's wire format that the transport has to read.
// memberlist does not export them; see its net.go, security.go and util.go.

// The first byte of a message is its type.
const (
	pushPullMsg = 6   // a pushPullHeader, and a pushNodeState for each node; only on streams
	compoundMsg = 7   // a count, a 16-bit length for each part, and the parts; only in packets
	userMsg     = 8   // data of the application
	compressMsg = 9   // another message, compressed
	encryptMsg  = 10  // a 32-bit length and another message, encrypted; only on streams
	checksumMsg = 12  // a CRC-32 and another message; only in packets
	labelMsg    = 244 // a length byte and the label; begins packets and the dialing side of streams
)

const (
	checksumHeadSize = 1 + 4 // of a checksumMsg
	streamHeadSize   = 1 + 4 // of an encryptMsg
	versionCount     = 6     // minimum, maximum and current version of the protocol and of the delegate
)

// pushPullHeader begins an exchange of member lists. It is encoded with MessagePack.
type pushPullHeader struct {
	Nodes        int
	UserStateLen int
	Join         bool
}

// pushNodeState is an entry of a member list. It is encoded with MessagePack.
type pushNodeState struct {
	Name        string
	Addr        []byte
	Port        uint16
	Meta        []byte
	Incarnation uint32
	State       int
	Vsn         []uint8
}

// splitCompound returns the complete parts of the body of a compoundMsg.
func splitCompound(b []byte) (parts [][]byte) {
	if len(b) == 0 || len(b) < 1+2*int(b[0]) {
		return nil
	}
	lengths, data := b[1:1+2*int(b[0])], b[1+2*int(b[0]):]
	for ; len(lengths) > 0; lengths = lengths[2:] {
		n := int(binary.BigEndian.Uint16(lengths))
		if n > len(data) {
			break
		}
		parts, data = append(parts, data[:n]), data[n:]
	}
	return parts
}

// An encrypted message consists of a version, a nonce and the ciphertext of AES-GCM. The ciphertext
// also authenticates the label and, on a stream, the head of the encryptMsg.
const (
	encryptionVersion = 1 // without padding
	nonceSize         = 12
)

var errNotEncrypted = errors.New("membership: a message that none of the keys decrypts")

// decrypt returns the plain text of the encrypted message b, or errNotEncrypted. It does not look
// at the version.
func decrypt(keyring *memberlist.Keyring, b, authenticated []byte) ([]byte, error) {
	if keyring == nil || len(b) < 1+nonceSize {
		return nil, errNotEncrypted
	}
	for _, key := range keyring.GetKeys() {
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, err
		}
		gcm, err := cipher.NewGCM(block)
		if err != nil {
			return nil, err
		}
		if text, err := gcm.Open(nil, b[1:1+nonceSize], b[1+nonceSize:], authenticated); err == nil {
			return text, nil
		}
	}
	return nil, errNotEncrypted
}
