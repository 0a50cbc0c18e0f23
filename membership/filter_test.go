package membership

import (
	"bytes"
	"compress/lzw"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

const (
	pingMsg  = 0
	aliveMsg = 4
)

var (
	testKey   = bytes.Repeat([]byte{7}, 32)
	testLabel = []byte("\xf4\x04test")
)

// message returns a message of the given type whose body is the MessagePack of the values.
func message(kind byte, values ...any) []byte {
	b := bytes.NewBuffer([]byte{kind})
	for _, v := range values {
		codec.NewEncoder(b, &codec.MsgpackHandle{}).MustEncode(v)
	}
	return b.Bytes()
}

func compressed(msg []byte) []byte {
	var b bytes.Buffer
	w := lzw.NewWriter(&b, lzw.LSB, 8)
	_, _ = w.Write(msg)
	_ = w.Close()
	return message(compressMsg, map[string]any{"Algo": 0, "Buf": b.Bytes()})
}

func compound(parts ...[]byte) []byte {
	b := []byte{compoundMsg, byte(len(parts))}
	for _, part := range parts {
		b = binary.BigEndian.AppendUint16(b, uint16(len(part)))
	}
	return append(b, slices.Concat(parts...)...)
}

func checksummed(msg []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{checksumMsg}, crc32.ChecksumIEEE(msg)), msg...)
}

func memberList(join bool, state int, versions []uint8) []byte {
	return message(pushPullMsg, pushPullHeader{Nodes: 1, Join: join}, pushNodeState{Name: "n9", State: state, Vsn: versions})
}

// encrypted encrypts a message with testKey, for a stream or for a packet.
func encrypted(msg []byte, version byte, stream bool) []byte {
	block, _ := aes.NewCipher(testKey)
	gcm, _ := cipher.NewGCM(block)
	var head []byte
	if stream {
		head = binary.BigEndian.AppendUint32([]byte{encryptMsg}, uint32(1+nonceSize+len(msg)+gcm.Overhead()))
	}
	nonce := make([]byte, nonceSize)
	return slices.Concat(head, []byte{version}, nonce, gcm.Seal(nil, nonce, msg, slices.Concat(head, []byte("test"))))
}

// target is a cluster of n1 and n2, and the endpoint of a node n3 that the test plays.
type target struct {
	*rig
	peer   *link.Endpoint
	invite func() // makes n1 join n3

	mu  sync.Mutex
	log []string // of n1
}

func startTarget(r *rig, cfg Config) *target {
	r.t.Helper()
	peer, err := r.net.Endpoint("n3")
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = peer.Close() })
	c := &target{rig: r, peer: peer}
	peers := []string{"n2"}
	c.invite = func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		peers = []string{"n2", "n3"}
	}
	cfg.Profile, cfg.Peers = Classroom, func() []string { return nil }
	r.start("n2", cfg)
	cfg.Peers = func() []string {
		c.mu.Lock()
		defer c.mu.Unlock()
		return peers
	}
	cfg.Events.Log = func(line string) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.log = append(c.log, line)
	}
	r.start("n1", cfg)
	r.await("n1", time.Minute, "n1", "n2")
	return c
}

func (c *target) sendPacket(msg []byte) {
	if err := c.peer.SendPacket("n1", slices.Concat(testLabel, msg)); err != nil {
		c.t.Fatal(err)
	}
}

func (c *target) sendRequest(msg []byte) {
	conn, err := c.peer.Dial(c.t.Context(), "n1", link.Gossip)
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	_, _ = conn.Write(slices.Concat(testLabel, msg)) // n1 may close the stream before the end
	_, _ = io.Copy(io.Discard, conn)
}

func (c *target) sendResponse(msg []byte) {
	c.invite()
	conn, err := c.peer.Listener(link.Gossip).Accept()
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	_, _ = conn.Write(msg)
	_, _ = io.Copy(io.Discard, conn)
}

// expectRefusal checks that n1 has logged the reason, and that it still gossips.
func (c *target) expectRefusal(reason string) {
	c.t.Helper()
	time.Sleep(10 * time.Second)
	c.await("n1", 0, "n1", "n2")
	c.await("n2", 0, "n1", "n2")
	c.mu.Lock()
	defer c.mu.Unlock()
	if log := strings.Join(c.log, "\n"); !strings.Contains(log, reason) {
		c.t.Errorf("the log of n1 lacks %q:\n%s", reason, log)
	}
}

// withEachKeying runs the test without keys, with keys, and with keys that are optional. encrypt
// prepares a message as a peer of that cluster would.
func withEachKeying(t *testing.T, stream bool, test func(c *target, encrypt func([]byte) []byte)) {
	plain := func(msg []byte) []byte { return msg }
	withKey := func(msg []byte) []byte { return encrypted(msg, encryptionVersion, stream) }
	optional := Config{Keys: [][]byte{testKey}, Plain: func(node string) bool { return node == "n3" }}
	for name, keying := range map[string]struct {
		cfg     Config
		encrypt func([]byte) []byte
	}{
		"no keys":                  {Config{}, plain},
		"keys":                     {Config{Keys: [][]byte{testKey}}, withKey},
		"optional keys, plain":     {optional, plain},
		"optional keys, encrypted": {optional, withKey},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(_ *testing.T, r *rig) { test(startTarget(r, keying.cfg), keying.encrypt) })
		})
	}
}

type malformed struct {
	msg    []byte
	reason string
}

func TestMalformedStreamEndsNoNode(t *testing.T) {
	linktest.Large(t)
	const alive, dead = 0, 2
	for name, m := range map[string]malformed{
		"empty after decompression":     {compressed(nil), errCompressed.Error()},
		"41 MiB after decompression":    {compressed(make([]byte, 41<<20)), errCompressed.Error()},
		"user message of a terabyte":    {message(userMsg, map[string]int{"UserMsgLen": 1 << 40}), errUserMessage.Error()},
		"user message of negative size": {message(userMsg, map[string]int{"UserMsgLen": -1}), errUserMessage.Error()},
		"user state":                    {message(pushPullMsg, pushPullHeader{UserStateLen: 20 << 20}), errUserMessage.Error()},
		"join without versions":         {memberList(true, alive, nil), "has 0 version numbers"},
		"live node with two versions":   {memberList(false, alive, []uint8{1, 5}), "has 2 version numbers"},
		"dead node with five versions":  {memberList(false, dead, []uint8{1, 5, 2, 0, 0}), "has 5 version numbers"},
		"a million nodes":               {message(pushPullMsg, pushPullHeader{Nodes: 1 << 20}), "has 1048576 nodes"},
	} {
		t.Run(name+", request", func(t *testing.T) {
			withEachKeying(t, true, func(c *target, encrypt func([]byte) []byte) {
				c.sendRequest(encrypt(m.msg))
				c.expectRefusal(m.reason)
			})
		})
		t.Run(name+", response", func(t *testing.T) {
			withEachKeying(t, true, func(c *target, encrypt func([]byte) []byte) {
				c.sendResponse(encrypt(m.msg))
				c.expectRefusal(m.reason)
			})
		})
	}
}

func TestMalformedPacketEndsNoNode(t *testing.T) {
	ping := message(pingMsg, map[string]any{"SeqNo": 1})
	meta, err := encodeMeta("test", Member{})
	if err != nil {
		t.Fatal(err)
	}
	shortAlive := message(aliveMsg, map[string]any{
		"Node": "n2", "Incarnation": 99, "Addr": []byte(madeUpIP("n2")), "Meta": meta, "Vsn": []uint8{1, 5, 2},
	})
	for name, m := range map[string]malformed{
		"empty after decompression":   {compressed(nil), errCompressed.Error()},
		"compressed twice":            {compressed(compressed(ping)), errCompressed.Error()},
		"compressed, with a checksum": {checksummed(compressed(ping)), errCompressed.Error()},
		"compressed, nested":          {compound(ping, compound(ping, compressed(ping))), errCompressed.Error()},
		"user message":                {message(userMsg, "data"), errUserMessage.Error()},
		"empty":                       {nil, errEmpty.Error()},
		"alive with three versions":   {shortAlive, "Vsn is not present"},
	} {
		t.Run(name, func(t *testing.T) {
			withEachKeying(t, false, func(c *target, encrypt func([]byte) []byte) {
				c.sendPacket(encrypt(m.msg))
				c.expectRefusal(m.reason)
			})
		})
	}
}

func TestMalformedEncryptionEndsNoNode(t *testing.T) {
	badPadding := bytes.Repeat([]byte{0xff}, aes.BlockSize)
	for name, m := range map[string]struct {
		send func(*target, []byte)
		malformed
	}{
		"empty stream":        {(*target).sendRequest, malformed{encrypted(nil, encryptionVersion, true), errEmpty.Error()}},
		"stream with padding": {(*target).sendRequest, malformed{encrypted(badPadding, 0, true), "encryption version 0"}},
		"packet with padding": {(*target).sendPacket, malformed{encrypted(badPadding, 0, false), "encryption version 0"}},
		"stream of 4 GiB":     {(*target).sendRequest, malformed{[]byte{encryptMsg, 0xff, 0xff, 0xff, 0xff}, errTooLarge.Error()}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(_ *testing.T, r *rig) {
				c := startTarget(r, Config{Keys: [][]byte{testKey}})
				m.send(c, m.msg)
				c.expectRefusal(m.reason)
			})
		})
	}
}

func TestPlainStreamIsLimited(t *testing.T) {
	linktest.Large(t)
	msg := message(pingMsg, map[string]any{"Node": strings.Repeat("n", maxStreamBytes)})
	if _, err := new(filter).readStream(bytes.NewReader(msg)); err != errTooLarge {
		t.Errorf("got %v, want %v", err, errTooLarge)
	}
}

func TestDeeplyNestedStreamIsRefused(t *testing.T) {
	// A map with one unknown field, whose value is an array in an array, and so on.
	msg := slices.Concat([]byte{pingMsg, 0x81, 0xa1, 'x'}, bytes.Repeat([]byte{0x91}, maxStreamBytes/2), []byte{0})
	if _, err := new(filter).readStream(bytes.NewReader(msg)); err == nil {
		t.Error("the message was accepted")
	}
}

// memberlist falls back to a ping on a stream when packets are lost.
func TestPingOnAStreamIsAnswered(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		conn, err := startTarget(r, Config{}).peer.Dial(t.Context(), "n1", link.Gossip)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Write(slices.Concat(testLabel, message(pingMsg, map[string]any{"SeqNo": 7, "Node": "n1"}))); err != nil {
			t.Fatal(err)
		}
		response, err := new(filter).readStream(conn)
		if err != nil {
			t.Fatal(err)
		}
		var ack struct{ SeqNo int }
		if err := codec.NewDecoderBytes(response[1:], &codec.MsgpackHandle{}).Decode(&ack); err != nil || ack.SeqNo != 7 {
			t.Errorf("the response is %+v, %v; want the sequence number 7", ack, err)
		}
	})
}
