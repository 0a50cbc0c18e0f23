package link

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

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
	addrs, err := s.packetAddresses(address)
	if err != nil {
		return err
	}
	target, err := firstReachable(s.packets.LocalAddr().(*net.UDPAddr).IP, addrs)
	if err != nil {
		return err
	}
	head := preface{from: s.cfg.Node, to: to, kind: Packet, strict: s.endpoint.isStrict()}.encode()
	_, err = s.packets.WriteTo(append(head, b...), target)
	return err
}

// packetAddresses returns each IP:PORT of a gossip address, the best one first. Packets follow gossip's streams,
// and then need no DNS. Otherwise IPv4 sorts first, and listeners prefer it too.
func (s *sockets) packetAddresses(address string) ([]string, error) {
	if reached := s.dialer.Reached(address); reached != address {
		return append([]string{reached}, slices.Sorted(slices.Values(s.dialer.Found(address)))...), nil
	}
	ctx, cancel := context.WithTimeout(s.endpoint.life, netdial.HeadStart)
	defer cancel()
	addrs, err := s.dialer.LookUp(ctx, address)
	return slices.Sorted(slices.Values(addrs)), err
}

// firstReachable returns the first address to which a UDP socket with the local IP can send. Only a socket at the
// IPv6 wildcard can send to both families.
func firstReachable(local net.IP, addrs []string) (*net.UDPAddr, error) {
	for _, addr := range addrs {
		target, err := net.ResolveUDPAddr("udp", addr)
		if err != nil {
			return nil, err
		}
		if local.Equal(net.IPv6unspecified) || (local.To4() == nil) == (target.IP.To4() == nil) {
			return target, nil
		}
	}
	return nil, fmt.Errorf("gossip is bound to %s, and cannot send to another address family: %s", local, strings.Join(addrs, ", "))
}

// receive receives packets until the socket is closed. It drops those that are not for this node. A strict
// endpoint also drops those of endpoints that are not strict.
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
		p, data, ok := openPacket(buf[:n], s.cfg.Node)
		if ok && (p.strict || !s.endpoint.isStrict()) {
			s.endpoint.receive(p.from, slices.Clone(data))
		}
	}
}

func openPacket(b []byte, to string) (p preface, data []byte, ok bool) {
	rest, ok := bytes.CutPrefix(b, []byte(magic))
	if !ok {
		return preface{}, nil, false
	}
	r := bytes.NewReader(rest)
	p, err := readPreface(r)
	if err != nil || p.kind != Packet || p.to != to {
		return preface{}, nil, false
	}
	return p, rest[len(rest)-r.Len():], true
}
