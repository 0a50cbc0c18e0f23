package link

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

// olderProcess is the process of n3 in callAsOlder and answerAsOlder. It has not run on its directory before.
var olderProcess = presence{Incarnation: Incarnation{11, 77}, cluster: clusterNumber("c"), addr: "127.0.0.1:1"}

func onSocketCluster(t *testing.T) *stage {
	s := listen(t, func(*Config) {})
	for _, e := range s.nodes {
		s.introduce(e, 10)
	}
	return s
}

// callAsOlder calls n1 as a node of 0.9.0 does, and reports whether it is welcomed.
func callAsOlder(t *testing.T, s *stage, kind Kind) (net.Conn, bool) {
	t.Helper()
	raw, err := net.Dial("tcp", s.nodes["n1"].Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = raw.Close() })
	send(t, raw, string(append(preface{from: "n3", to: "n1", kind: kind}.encode(), olderProcess.encode()...)))
	_ = raw.SetReadDeadline(time.Now().Add(patience))
	for b := make([]byte, 1+proofLen); ; {
		if _, err := io.ReadFull(raw, b); err != nil || b[0] != prove {
			return raw, err == nil && b[0] == welcome
		}
		send(t, raw, string(olderProcess.answer(string(b[1:]))))
	}
}

// answerAsOlder returns the address of a listener that answers as a node of 0.9.0 does.
func answerAsOlder(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for raw, err := l.Accept(); err == nil; raw, err = l.Accept() {
			go func() {
				defer raw.Close()
				head := make([]byte, len(magic)+1)
				if _, err := io.ReadFull(raw, head); err == nil && head[len(magic)] == prefaceVersion {
					_, _ = raw.Write(append([]byte{welcome}, olderProcess.encodeWithHistory()...))
					_, _ = io.Copy(io.Discard, raw) // until the caller hangs up
				}
			}()
		}
	}()
	return l.Addr().String()
}

func TestStrictEndpointRefusesOlderCallers(t *testing.T) {
	s := onSocketCluster(t)
	older, admitted := callAsOlder(t, s, Raft)
	if !admitted {
		t.Fatal("an endpoint that is not strict refuses an older release")
	}
	if _, err := s.nodes["n1"].Listener(Raft).Accept(); err != nil {
		t.Fatal(err)
	}
	here, there := s.connect(t, "n2", "n1", Raft)

	s.nodes["n1"].SetStrict()
	if isTimeout(ending(older)) {
		t.Error("the connection with the older release is kept")
	}
	send(t, here, "this release stays")
	expect(t, there, "this release stays")
	for _, kind := range []Kind{Raft, RPC, Calls, Gossip, Asking} {
		if _, admitted := callAsOlder(t, s, kind); admitted {
			t.Errorf("a %s connection of an older release is admitted", kind)
		}
	}
	refused := s.nodes["n1"].Outsiders()
	if len(refused) != 1 || !strings.Contains(refused[0].Err("n1").Try, "stop n3, and start it with this release") {
		t.Errorf("n1 reports %+v", refused)
	}
}

func TestStrictEndpointCannotDialAnOlderNode(t *testing.T) {
	s := onSocketCluster(t)
	n1, addr := s.nodes["n1"], answerAsOlder(t)
	if !n1.RunsOlder(t.Context(), "n3", addr) || n1.RunsOlder(t.Context(), "n2", s.nodes["n2"].Addr()) {
		t.Error("the releases of n2 and n3 are not told apart")
	}
	n1.world.(*sockets).cfg.Resolve = func(string) (string, string, bool) { return addr, addr, true }
	c, err := s.dial("n1", "n3", Raft, patience)
	if err != nil {
		t.Fatal(err)
	}
	n1.SetStrict()
	if isTimeout(ending(c)) {
		t.Error("the connection with the older release is kept")
	}
	if _, err := s.dial("n1", "n3", Raft, patience); err == nil {
		t.Error("a strict endpoint has dialed an older release")
	}
}

func TestStrictEndpointReceivesOnlyStrictPackets(t *testing.T) {
	s := onSocketCluster(t)
	s.nodes["n1"].SetStrict()
	s.nodes["n2"].SetStrict()
	for _, way := range [][2]string{{"n3", "n1"}, {"n2", "n1"}, {"n2", "n3"}} {
		if err := s.nodes[way[0]].SendPacket(way[1], []byte("ping")); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"n1", "n3"} {
		if d := <-s.nodes[name].Packets(); d.From != "n2" {
			t.Errorf("%s has received a packet of %s", name, d.From)
		}
	}
}

func TestConnectionWithAStrictPeerWaitsUntilBothAreStrict(t *testing.T) {
	for _, way := range [][2]string{{"n1", "n2"}, {"n2", "n1"}} {
		s := onSocketCluster(t)
		s.nodes["n1"].SetStrict()
		dialed := make(chan error, 1)
		go func() {
			_, err := s.dial(way[0], way[1], Raft, patience)
			dialed <- err
		}()
		select {
		case err := <-dialed:
			t.Fatalf("the dial from %s does not wait: %v", way[0], err)
		case <-s.nodes["n2"].StrictPeer():
		}
		if s.nodes["n2"].Connections() != 0 || wake.Closed(s.nodes["n3"].StrictPeer()) {
			t.Error("n2 has a connection, or n3 is asked to be strict")
		}
		s.nodes["n2"].SetStrict()
		if err := <-dialed; err != nil {
			t.Errorf("the dial from %s: %v", way[0], err)
		}
	}
}

func TestDeadNodeMakesNobodyStrict(t *testing.T) {
	s := listen(t, func(cfg *Config) { cfg.MayBeDead = func(node string) bool { return node == "n1" } })
	for _, e := range s.nodes {
		s.introduce(e, 10)
	}
	s.nodes["n1"].SetStrict()
	if err := s.nodes["n1"].Ask(t.Context(), "n2"); err != nil {
		t.Fatal(err)
	}
	for _, way := range [][2]string{{"n1", "n2"}, {"n2", "n1"}} {
		if _, err := s.dial(way[0], way[1], Raft, 200*time.Millisecond); err == nil {
			t.Errorf("the dial from %s succeeds", way[0])
		}
	}
	if wake.Closed(s.nodes["n2"].StrictPeer()) {
		t.Error("n2 is asked to be strict")
	}
}
