package gossipkeys

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
)

func TestOnlyNewerKeysReplaceThoseInUse(t *testing.T) {
	keys := func(number uint64) *kvpb.GossipKeys {
		return &kvpb.GossipKeys{Number: number, Keys: [][]byte{certs.NewGossipKey()}}
	}
	ring := New(Config{Node: "n2", Certs: new(certs.Files), Logger: slog.New(slog.DiscardHandler)}, nil)
	if len(ring.Warnings()) == 0 {
		t.Error("a ring without keys does not warn")
	}
	newest := keys(5)
	for _, sent := range []*kvpb.GossipKeys{keys(3), newest, keys(4), keys(5), {Number: 6}} {
		ring.learn(sent)
	}
	if used := ring.Used(); used.Number != 5 || !bytes.Equal(used.Keys[0], newest.Keys[0]) || len(ring.Warnings()) > 0 {
		t.Errorf("it uses number %d and warns %q; want the first keys with number 5", used.Number, ring.Warnings())
	}
}

func TestNodeWithoutCertificatesHasNoKeys(t *testing.T) {
	ring := New(Config{}, &kvpb.GossipKeys{Number: 1, Keys: [][]byte{certs.NewGossipKey()}})
	if ring.Initial() != nil || ring.Used().Keys != nil || ring.Warnings() != nil {
		t.Errorf("it uses %v and warns %q", ring.Used(), ring.Warnings())
	}
}
