package localcluster

import (
	"context"
	"net"

	"github.com/dialkv/dialkv/store"
)

// protocolVariables returns the environment variables with which the node serves the page, the HTTP API and the Redis
// protocol.
func (p Process) protocolVariables() []string {
	return []string{"KV_WEB=" + p.Web, "KV_API=" + p.HTTP, "KV_REDIS=" + p.Redis}
}

// IsLoopback reports whether only this machine reaches the address. At all other addresses, these protocols use TLS.
func IsLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// DialHTTP connects to the HTTP API of a node. The rules of SetClientFaults apply to the connection. It
// returns Unsupported if the node does not serve it.
func (p *Procs) DialHTTP(ctx context.Context, name string) (net.Conn, error) {
	return p.dialProtocol(ctx, name, func(n Process) string { return n.HTTP })
}

// DialRedis is DialHTTP for the Redis protocol.
func (p *Procs) DialRedis(ctx context.Context, name string) (net.Conn, error) {
	return p.dialProtocol(ctx, name, func(n Process) string { return n.Redis })
}

func (p *Procs) dialProtocol(ctx context.Context, name string, address func(Process) string) (net.Conn, error) {
	n, err := p.process(name)
	if err != nil {
		return nil, err
	}
	if address(n) == "" {
		return nil, &store.Error{Code: store.Unsupported, Node: name, Msg: "the node was started without the HTTP API and the Redis protocol"}
	}
	return p.outside.Dial(ctx, name, address(n))
}
