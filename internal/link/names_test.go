package link

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/sys/netdial"
)

// nameServer resolves every name to addresses in 127.0.0.0/24. Without any, it fails.
type nameServer struct {
	mu    sync.Mutex
	hosts []byte
	gate  chan struct{} // if set, responses wait until it is closed
}

func (s *nameServer) set(gate chan struct{}, hosts ...byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gate, s.hosts = gate, hosts
}

func (s *nameServer) resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.hosts == nil {
			return nil, errors.New("the name server is down")
		}
		here, there := net.Pipe()
		go respondToQuery(there, s.gate, s.hosts)
		return here, nil
	}}
}

// respondToQuery serves one query in the TCP format of RFC 1035.
func respondToQuery(c net.Conn, gate chan struct{}, hosts []byte) {
	defer c.Close()
	query := make([]byte, 512)
	if _, err := io.ReadAtLeast(c, query, 14); err != nil {
		return
	}
	m := query[2 : 14+slices.Index(query[14:], 0)+5] // the header and the question
	m[2], m[3], m[11] = 0x81, 0x80, 0
	if typeA := m[len(m)-3] == 1; typeA {
		m[7] = byte(len(hosts))
		for _, host := range hosts {
			m = append(m, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, host)
		}
	}
	if gate != nil {
		<-gate
	}
	_, _ = c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(m))), m...))
}

func TestEveryAddressOfANameIsTried(t *testing.T) {
	t.Parallel()
	const up, silent, refusing, alsoRefusing = 1, 2, 3, 4
	name, dns := byName(listen(t, func(*Config) {}).nodes["n1"].Addr()), new(nameServer)
	connect := func(hosts ...byte) error {
		dns.set(nil, hosts...)
		var d netdial.Dialer
		d.Resolver = dns.resolver()
		d.ControlContext = func(ctx context.Context, _, address string, _ syscall.RawConn) error {
			if strings.HasPrefix(address, "127.0.0.1:") {
				return nil
			} else if strings.HasPrefix(address, "127.0.0.2:") {
				<-ctx.Done()
			}
			return syscall.ECONNREFUSED
		}
		c, err := d.Connect(t.Context(), name)
		if err != nil {
			return err
		}
		return c.Close()
	}
	for _, hosts := range [][]byte{{up, silent}, {silent, up}, {refusing, silent, up}, {silent, refusing, up}} {
		if err := connect(hosts...); err != nil {
			t.Errorf("%v: %v", hosts, err)
		}
	}
	if err := connect(refusing, alsoRefusing); err == nil || !strings.Contains(err.Error(), "127.0.0.3:") || !strings.Contains(err.Error(), "127.0.0.4:") {
		t.Errorf("the error does not name both addresses: %v", err)
	}
}

func TestLateLookupServesLaterDials(t *testing.T) {
	t.Parallel()
	const name = "kv.test.:7400"
	dns, late, never := new(nameServer), make(chan struct{}), make(chan struct{})
	defer close(never)
	var d netdial.Dialer
	d.Resolver = dns.resolver()
	dns.set(late, 1)
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := d.LookUp(gone, name); !errors.As(err, new(*net.DNSError)) {
		t.Fatalf("before the response: %v", err)
	}
	close(late)
	for tick := time.Tick(time.Millisecond); !d.LookedUp(name); {
		<-tick
	}
	dns.set(never, 2)
	if addrs, err := d.LookUp(t.Context(), name); !slices.Equal(addrs, []string{"127.0.0.1:7400"}) {
		t.Errorf("while the resolver hangs: %v, %v", addrs, err)
	}
}

func TestPacketsGoToAnAddressOfTheirSocketsFamily(t *testing.T) {
	const v4, v6 = "192.0.2.1:7401", "[2001:db8::1]:7401"
	for _, c := range []struct {
		local string
		addrs []string
		want  string // empty for an error
	}{
		{"127.0.0.1", []string{v6, v4}, v4},
		{"0.0.0.0", []string{v6, v4}, v4},
		{"::1", []string{v4, v6}, v6},
		{"::", []string{v4, v6}, v4},
		{"::", []string{v6, v4}, v6},
		{"127.0.0.1", []string{v6}, ""},
	} {
		got, err := firstReachable(net.ParseIP(c.local), c.addrs)
		if (err != nil) != (c.want == "") || (err == nil && got.String() != c.want) {
			t.Errorf("from %s to %v: %v, %v; want %q", c.local, c.addrs, got, err, c.want)
		}
	}
}
