package localcluster

import (
	"context"
	"net"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// WithProtocols returns the configuration of a new cluster whose nodes also serve the HTTP API and the
// Redis protocol, on free ports of 127.0.0.1. A node uses no TLS for them on such an address.
func (cfg StartConfig) WithProtocols() StartConfig {
	place := cfg.placer()
	cfg.place = func(ids ...string) ([]Process, error) {
		nodes, err := place(ids...)
		if err != nil {
			return nil, err
		}
		return nodes, addProtocolPorts(nodes)
	}
	return cfg
}

// addProtocolPorts gives each node addresses for the HTTP API and the Redis protocol.
func addProtocolPorts(nodes []Process) error {
	// The ports that the nodes already have are not bound yet, so freePorts may return them again.
	ports, err := freePorts((portsOfNode + 2) * len(nodes))
	if err != nil {
		return err
	}
	for _, n := range nodes {
		ports = slices.DeleteFunc(ports, func(addr string) bool { return addr == n.Listen || addr == n.Gossip || addr == n.Admin })
	}
	for i := range nodes {
		nodes[i].HTTP, nodes[i].Redis = ports[2*i], ports[2*i+1]
	}
	return nil
}

// protocolFlags returns the flags with which the node serves the HTTP API and the Redis protocol, if it does.
func (p Process) protocolFlags() []string {
	if p.HTTP == "" {
		return nil
	}
	return []string{"--api", p.HTTP, "--redis", p.Redis}
}

// DialHTTP connects to the HTTP API of a node. The rules of SetClientFaults apply to the connection. It
// returns Unsupported unless the cluster was started with StartConfig.WithProtocols.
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
