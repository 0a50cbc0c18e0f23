package link

import (
	"bytes"
	"context"
	"errors"
	"net"
	"slices"

	"github.com/dialkv/dialkv/internal/sys/netdial"
	"github.com/dialkv/dialkv/store"
)

// send adds the preface, which names the sender and the receiver.
func (s *sockets) send(to string, b []byte) error {
	if s.packets == nil {
		return &store.Error{Code: store.Invalid, Node: s.cfg.Node, Msg: "this node has no gossip address", Try: "set one"}
	}
	address, err := s.address(to, Packet)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(s.endpoint.life, netdial.HeadStart)
	defer cancel()
	addrs, err := s.dialer.LookUp(ctx, s.dialer.Reached(address)) // packets follow gossip's streams, and then need no DNS
	if err != nil {
		return err
	}
	target, err := net.ResolveUDPAddr("udp", slices.Min(addrs)) // IPv4 sorts first, and listeners prefer it too
	if err != nil {
		return err
	}
	head := preface{from: s.cfg.Node, to: to, kind: Packet}.encode()
	_, err = s.packets.WriteTo(append(head, b...), target)
	return err
}

// receive receives packets until the socket is closed. It drops those that are not for this node.
func (s *sockets) receive() {
	buf := make([]byte, prefaceMax+MaxPacket)
	for {
		n, _, err := s.packets.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // ICMP's answer to something sent before
		}
		from, data, ok := openPacket(buf[:n], s.cfg.Node)
		if ok {
			s.endpoint.receive(from, slices.Clone(data))
		}
	}
}

func openPacket(b []byte, to string) (from string, data []byte, ok bool) {
	rest, ok := bytes.CutPrefix(b, []byte(magic))
	if !ok {
		return "", nil, false
	}
	r := bytes.NewReader(rest)
	p, err := readPreface(r)
	if err != nil || p.kind != Packet || p.to != to {
		return "", nil, false
	}
	return p.from, rest[len(rest)-r.Len():], true
}
