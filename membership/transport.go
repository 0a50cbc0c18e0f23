package membership

import (
	"context"
	"errors"
	"hash/fnv"
	"net"
	"strconv"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

// memberlist needs an IP address and a port for every name, but link finds nodes by their names. So
// addresses are derived from the names. A node that has moved keeps its address, and is not taken
// for another one with its name.
const madeUpPort = 7946

func madeUpIP(name string) net.IP {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name))
	sum := h.Sum32()
	return net.IPv4(10, byte(sum>>16), byte(sum>>8), byte(sum)).To4()
}

func joinAddress(name string) string {
	return name + "/" + net.JoinHostPort(madeUpIP(name).String(), strconv.Itoa(madeUpPort))
}

// transport connects memberlist to a node's endpoint.
type transport struct {
	endpoint *link.Endpoint
	life     context.Context // kept because memberlist's calls bring none; ends at Shutdown
	end      context.CancelFunc
	packets  chan *memberlist.Packet
	streams  chan net.Conn
	plain    *decrypter
	filter   *filter
}

var _ memberlist.NodeAwareTransport = (*transport)(nil)

func newTransport(life context.Context, end context.CancelFunc, e *link.Endpoint, plain *decrypter, f *filter) *transport {
	return &transport{
		endpoint: e, life: life, end: end, plain: plain, filter: f,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
	}
}

var errNameless = errors.New("membership: a node is reached by name only")

func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return madeUpIP(t.endpoint.Name()), madeUpPort, nil
}

func (t *transport) WriteTo([]byte, string) (time.Time, error) { return time.Time{}, errNameless }

func (t *transport) DialTimeout(string, time.Duration) (net.Conn, error) { return nil, errNameless }

func (t *transport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	if to.Name == "" {
		return time.Time{}, errNameless
	}
	now := time.Now()
	b, err := t.plain.packet(to.Name, b)
	if err != nil {
		return now, err
	}
	return now, t.endpoint.SendPacket(to.Name, b)
}

func (t *transport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if to.Name == "" {
		return nil, errNameless
	}
	ctx, cancel := context.WithTimeout(t.life, timeout)
	defer cancel()
	c, err := t.endpoint.Dial(ctx, to.Name, link.Gossip)
	if err != nil {
		return nil, err
	}
	return t.lend(c), nil
}

func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }
func (t *transport) StreamCh() <-chan net.Conn           { return t.streams }

// Shutdown closes all streams of memberlist. It does not wait, because memberlist calls it with a
// mutex locked.
func (t *transport) Shutdown() error {
	t.end()
	return nil
}

func (t *transport) forwardPackets() {
	for {
		select {
		case d := <-t.endpoint.Packets():
			if !t.filter.allowPacket(d.From, d.Data) {
				continue
			}
			from := &net.UDPAddr{IP: madeUpIP(d.From), Port: madeUpPort}
			select {
			case t.packets <- &memberlist.Packet{Buf: d.Data, From: from, Timestamp: d.At}:
			case <-t.life.Done():
				return
			}
		case <-t.life.Done():
			return
		}
	}
}

func (t *transport) acceptStreams() {
	listener := t.endpoint.Listener(link.Gossip)
	defer context.AfterFunc(t.life, func() { _ = listener.Close() })()
	for {
		c, err := listener.Accept()
		if err != nil {
			return // it fails only when closed
		}
		select {
		case t.streams <- t.lend(c):
		case <-t.life.Done():
			_ = c.Close()
			return
		}
	}
}

// lent is a stream that is closed with the transport.
type lent struct {
	net.Conn
	keep func() bool
}

func (t *transport) lend(c net.Conn) *lent {
	return &lent{Conn: t.filter.stream(t.plain.stream(&patientStream{Conn: c})), keep: context.AfterFunc(t.life, func() { _ = c.Close() })}
}

func (l *lent) Close() error {
	l.keep()
	return l.Conn.Close()
}

// leastRate is the lowest rate of a stream in bytes per second. It is a small share of a slow uplink.
const leastRate = 2 << 10

// patientStream turns memberlist's deadline for a whole exchange into a limit on the time without progress, because
// the list of members grows with the cluster. memberlist uses a stream from one goroutine.
type patientStream struct {
	net.Conn
	in stall.Reader
}

func (s *patientStream) SetDeadline(at time.Time) error {
	s.in = stall.Reader{From: s.Conn, SetDeadline: s.SetReadDeadline, Limit: stall.Limit{Silence: time.Until(at), Rate: leastRate}}
	return nil
}

func (s *patientStream) Read(b []byte) (int, error) {
	if s.in.From == nil {
		return s.Conn.Read(b)
	}
	return s.in.Read(b)
}

// Write allows for the transfer of b, whose progress this end cannot see. The response begins only after it.
func (s *patientStream) Write(b []byte) (int, error) {
	if s.in.From != nil {
		s.in.Limit.Silence += time.Duration(len(b)) * time.Second / leastRate
		_ = s.SetWriteDeadline(time.Now().Add(s.in.Limit.Silence)) // a closed connection fails below
	}
	return s.Conn.Write(b)
}
