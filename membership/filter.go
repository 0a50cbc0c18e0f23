package membership

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

const (
	// maxStreamBytes limits a message on a stream. It is memberlist's own limit for encrypted ones.
	maxStreamBytes = 20 << 20
	// maxListedNodes limits a member list. memberlist allocates the announced length at once.
	maxListedNodes = 1 << 14
)

var (
	errCompressed  = errors.New("compressed messages are not accepted")
	errUserMessage = errors.New("user messages are not accepted")
	errEmpty       = errors.New("the message is empty")
	errTooLarge    = fmt.Errorf("the message has more than %d bytes", maxStreamBytes)
)

// filter checks incoming messages before memberlist reads them. memberlist v0.6.0 panics or
// allocates without a limit on some malformed messages, in goroutines of its own (ADR 0002). No
// release of dialkv sends a message that the filter refuses.
type filter struct {
	keyring *memberlist.Keyring // nil without keys
	label   string
	log     func(line string)
}

// allowPacket reports whether memberlist may read the packet. If not, it logs the reason.
func (f *filter) allowPacket(from string, packet []byte) bool {
	err := f.checkPacket(packet)
	if err != nil {
		f.log(fmt.Sprintf("[ERR] membership: dropped a packet from %q: %v", from, err))
	}
	return err == nil
}

func (f *filter) checkPacket(packet []byte) error {
	msg, _, err := memberlist.RemoveLabelHeaderFromPacket(packet)
	if err != nil {
		return err
	}
	// memberlist drops a packet that no key decrypts, or reads it as plain text.
	if text, err := f.open(msg, []byte(f.label)); err == nil {
		msg = text
	} else if !errors.Is(err, errNotEncrypted) {
		return err
	}
	if len(msg) >= checksumHeadSize && msg[0] == checksumMsg {
		msg = msg[checksumHeadSize:]
	}
	return checkPacketMessage(msg)
}

// checkPacketMessage checks a decrypted message of a packet, and all messages nested in it.
func checkPacketMessage(msg []byte) error {
	if len(msg) == 0 {
		return errEmpty
	}
	switch msg[0] {
	case compressMsg:
		return errCompressed
	case userMsg:
		return errUserMessage
	case compoundMsg:
		for _, part := range splitCompound(msg[1:]) {
			if err := checkPacketMessage(part); err != nil {
				return err
			}
		}
	}
	return nil
}

// open decrypts a message. It refuses other encryption versions: the version is not authenticated,
// and with version 0 memberlist removes padding without checking its length.
func (f *filter) open(msg, authenticated []byte) ([]byte, error) {
	text, err := decrypt(f.keyring, msg, authenticated)
	switch {
	case err != nil:
		return nil, err
	case msg[0] != encryptionVersion:
		return nil, fmt.Errorf("encryption version %d is not accepted", msg[0])
	case len(text) == 0:
		return nil, errEmpty
	}
	return text, nil
}

// stream returns a connection whose reads return the incoming message only after it was checked.
func (f *filter) stream(c net.Conn) net.Conn { return &filteredStream{Conn: c, filter: f} }

// filteredStream reads one whole message on the first Read, within the deadline that memberlist has
// set. A stream of memberlist carries one message in each direction, so the stream ends after it.
type filteredStream struct {
	net.Conn
	filter  *filter
	message *bytes.Reader // nil before the first Read
	err     error
}

func (s *filteredStream) Read(b []byte) (int, error) {
	if s.message == nil {
		var checked []byte
		checked, s.err = s.filter.readStream(s.Conn)
		s.message = bytes.NewReader(checked)
	}
	if s.err != nil {
		return 0, s.err
	}
	return s.message.Read(b)
}

// readStream reads and checks one message. It returns the bytes as they arrived, with the label.
func (f *filter) readStream(c io.Reader) ([]byte, error) {
	var received bytes.Buffer
	limited := &io.LimitedReader{R: c, N: maxStreamBytes}
	r := bufio.NewReader(io.TeeReader(limited, &received))
	if err := f.checkStream(r); err != nil {
		if limited.N == 0 {
			return nil, errTooLarge
		}
		return nil, err
	}
	return received.Bytes()[:received.Len()-r.Buffered()], nil
}

func (f *filter) checkStream(r *bufio.Reader) error {
	head, err := r.Peek(2)
	if err == nil && head[0] == labelMsg { // memberlist compares the label
		if _, err = r.Discard(2 + int(head[1])); err == nil {
			head, err = r.Peek(1)
		}
	}
	switch {
	case err != nil:
		return err
	case head[0] != encryptMsg:
		return checkStreamMessage(r)
	}
	text, err := f.readEncrypted(r)
	if err != nil {
		return err
	}
	return checkStreamMessage(bufio.NewReader(bytes.NewReader(text)))
}

// readEncrypted reads an encryptMsg and returns its plain text.
func (f *filter) readEncrypted(r io.Reader) ([]byte, error) {
	head := make([]byte, streamHeadSize)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, err
	}
	size := int64(binary.BigEndian.Uint32(head[1:]))
	if size > maxStreamBytes {
		return nil, errTooLarge
	}
	var msg bytes.Buffer
	if _, err := io.CopyN(&msg, r, size); err != nil {
		return nil, err
	}
	return f.open(msg.Bytes(), append(head, f.label...))
}

// checkStreamMessage reads and checks a decrypted message of a stream.
func checkStreamMessage(r *bufio.Reader) error {
	kind, err := r.ReadByte()
	if err != nil {
		return err
	}
	dec := codec.NewDecoder(r, &codec.MsgpackHandle{})
	switch kind {
	case compressMsg:
		return errCompressed
	case userMsg:
		return errUserMessage
	case pushPullMsg:
		return checkMemberList(dec)
	default: // a ping, an acknowledgement or an error is one structure
		return dec.Decode(&struct{}{})
	}
}

func checkMemberList(dec *codec.Decoder) error {
	var header pushPullHeader
	if err := dec.Decode(&header); err != nil {
		return err
	}
	if header.Nodes < 0 || header.Nodes > maxListedNodes {
		return fmt.Errorf("the member list has %d nodes; the limit is %d", header.Nodes, maxListedNodes)
	}
	if header.UserStateLen != 0 {
		return errUserMessage
	}
	for range header.Nodes {
		var node pushNodeState
		if err := dec.Decode(&node); err != nil {
			return err
		}
		if len(node.Vsn) < versionCount {
			return fmt.Errorf("node %.64q has %d version numbers, want %d", node.Name, len(node.Vsn), versionCount)
		}
	}
	return nil
}
