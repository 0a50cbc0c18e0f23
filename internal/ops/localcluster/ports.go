package localcluster

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/internal/sys/oserr"
	"github.com/dialkv/dialkv/store"
)

// portStep is the distance between the first ports of two nodes in a cluster with fixed ports.
const portStep = 10

// addresses returns the fields with the addresses that the node listens on. Fixed ports are assigned in this
// order, on which the settings of applications rely.
func (p *Process) addresses() []*string {
	return []*string{&p.Listen, &p.Gossip, &p.Admin, &p.Web, &p.HTTP, &p.Redis}
}

// placer assigns addresses to new nodes of a cluster. They are not in its entry yet.
type placer func(e Entry, ids ...string) ([]Process, error)

// onLoopback gives each new node free ports on 127.0.0.1. With fixed ports, a node never gets those of a removed one.
func onLoopback(e Entry, ids ...string) ([]Process, error) {
	known := len(e.Nodes)
	e.Nodes = slices.Clone(e.Nodes)
	for _, id := range ids {
		first := 0
		if e.Port != 0 {
			first = e.Port + portStep*(len(e.Nodes)+len(e.Removed))
		}
		e.Nodes = append(e.Nodes, Process{ID: id})
		if err := e.assignPorts(&e.Nodes[len(e.Nodes)-1], first); err != nil {
			return nil, err
		}
	}
	return e.Nodes[known:], e.checkPorts(e.Nodes[known:])
}

// configure sets the settings and the addresses for the next start of a node. An address is missing if a kvctl of an
// earlier release has written the node's record.
func (e Entry) configure(p *Process) error {
	before := p.Settings
	p.Settings = e.settings(p)
	overridable := map[string]*string{"KV_API": &p.HTTP, "KV_REDIS": &p.Redis}
	for name, addr := range overridable {
		was, _ := lookupSetting(before, name)
		if is, _ := lookupSetting(p.Settings, name); is != was {
			*addr = "" // it may come from the old setting
		}
	}
	if p.Netns == "" { // in a namespace, the page, the HTTP API and the Redis protocol would need TLS
		first := 0
		if at, err := netip.ParseAddrPort(p.Listen); err == nil && e.Port != 0 {
			first = int(at.Port())
		}
		if err := e.assignPorts(p, first); err != nil {
			return err
		}
	}
	for name, addr := range overridable {
		if setting, found := lookupSetting(p.Settings, name); found {
			*addr = override(*addr, setting)
		}
	}
	return nil
}

func lookupSetting(settings []string, name string) (value string, found bool) {
	for _, s := range settings {
		if value, found = strings.CutPrefix(s, name+"="); found {
			return value, true
		}
	}
	return "", false
}

// override returns the address of a setting. The assigned port replaces a port 0, so that the address is known and
// outlasts a restart.
func override(assigned, setting string) string {
	host, port, _ := net.SplitHostPort(setting) // the node reports a malformed address
	if _, own, err := net.SplitHostPort(assigned); err == nil && port == "0" {
		return net.JoinHostPort(host, own)
	}
	return setting
}

// assignPorts sets the empty addresses of a node of the entry. Its ports are consecutive from first, or random if
// first is 0.
func (e Entry) assignPorts(p *Process, first int) (err error) {
	for i, addr := range p.addresses() {
		switch {
		case *addr != "":
		case first == 0:
			if *addr, err = e.freePort(); err != nil {
				return err
			}
		case first < 0 || first > math.MaxUint16-i:
			return &store.Error{
				Code: store.Invalid, Try: "a cluster with another --port, such as 7400",
				Msg: fmt.Sprintf("with --port %d, the ports of %s are not between 1 and %d", e.Port, p.ID, math.MaxUint16),
			}
		default:
			*addr = loopback(first + i)
		}
	}
	return nil
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// freePort returns a free address on 127.0.0.1 that no node of the entry has. Its port is below those that systems
// use for outgoing connections, so that it is still free at a restart. Nothing reserves it until the node starts,
// so it follows the entry's ports if it can: two ranges collide far more rarely than scattered ports.
func (e Entry) freePort() (string, error) {
	const first, last = 12000, 32000
	port := first + rand.IntN(last-first)
	for _, p := range e.Nodes {
		if at, err := netip.ParseAddrPort(p.Listen); err == nil && len(e.Removed) == 0 { // a removed node's ports are unknown
			port = int(at.Port())
		}
	}
	for range 200 {
		for e.hasAddress(loopback(port)) {
			port++
		}
		if first <= port && port < last && tryBind(loopback(port)) == nil {
			return loopback(port), nil
		}
		port = first + rand.IntN(last-first)
	}
	return "", &store.Error{Code: store.Unavailable, Msg: fmt.Sprintf("found no free port between %d and %d", first, last)}
}

func (e Entry) hasAddress(addr string) bool {
	return slices.ContainsFunc(e.Nodes, func(p Process) bool {
		return slices.ContainsFunc(p.addresses(), func(own *string) bool { return *own == addr })
	})
}

// checkPorts returns Invalid if the cluster has fixed ports, and one of these nodes is down and could not bind an
// address.
func (e Entry) checkPorts(nodes []Process) error {
	for _, p := range nodes {
		if e.Port == 0 || p.alive() {
			continue
		}
		if err := e.configure(&p); err != nil {
			return err
		}
		for _, addr := range p.addresses() {
			if *addr == "" {
				continue
			}
			if err := tryBind(*addr); err != nil {
				return &store.Error{
					Code: store.Invalid, Msg: fmt.Sprintf("cannot bind %s, an address of %s; no node was started", *addr, p.ID), Cause: err,
					Try: oserr.BindAdvice(err, "a cluster with another --port"),
				}
			}
		}
	}
	return nil
}

// tryBind returns an error unless the address is free for TCP and UDP.
func tryBind(addr string) error {
	streams, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	packets, err := net.ListenPacket("udp", addr)
	if err == nil {
		err = packets.Close()
	}
	return errors.Join(err, streams.Close())
}

// keepPort returns Invalid unless port is 0 or the first port of the cluster.
func (e *Entry) keepPort(port int) error {
	switch {
	case port == 0 || port == e.Port:
	case e.Port == 0 && e.Nodes[0].Listen == loopback(port): // a kvctl of an earlier release has dropped the field
		e.Port = port
	default:
		return &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("cluster %s was not created with --port %d, and keeps its ports", e.Name, port),
			Try: "kvctl cluster start without --port, another --name, or kvctl cluster destroy --name " + e.Name + " first",
		}
	}
	return nil
}
