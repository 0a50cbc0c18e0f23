//go:build !linux

package linktest

import "net"

// Reserve returns a local address at which nobody listens now. It does not keep the port, because macOS ignores
// connections to a bound socket that does not listen, and they time out.
func Reserve() (addr string, release func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	return l.Addr().String(), func() {}, l.Close()
}
