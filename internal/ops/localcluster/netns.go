package localcluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// Netns is a cluster of processes whose links are cut by the kernel, not by this program. Each node
// runs in a network namespace of its own, with a virtual cable to a switch. To cut a link, its
// route is changed to a device that drops all packets. The nodes get no error for that: dials hang,
// and packets are sent again without an answer.
type Netns struct {
	*Procs
	lan *lan
}

// Netns is a Cluster.
var _ Cluster = (*Netns)(nil)

// StartNetns is Start on a network that is created for this cluster. Close removes the network. If
// Close is never called, the next StartNetns removes it. StartNetns needs Linux, root and ip(8),
// and returns Unsupported without them.
func (r *Registry) StartNetns(ctx context.Context, cfg StartConfig) (*Netns, error) {
	lan, err := layLAN()
	if err != nil {
		return nil, err
	}
	cfg.place = lan.place
	p, err := r.Start(ctx, cfg)
	if err != nil {
		return nil, errors.Join(err, lan.remove())
	}
	return &Netns{Procs: p, lan: lan}, nil
}

// SetFaults cuts the links for which rules has a rule with the action link.Hole, and restores all
// others. It returns Unsupported for any other rule.
func (n *Netns) SetFaults(_ context.Context, rules []link.Rule) error {
	for _, r := range rules {
		if r != (link.Rule{From: r.From, To: r.To, Action: link.Hole}) {
			return &store.Error{Code: store.Unsupported, Op: "faults", Msg: "links between network namespaces can only be blocked", Try: "--world procs"}
		}
	}
	var table link.Rules
	if err := table.Set(rules); err != nil {
		return err
	}
	e, err := n.Entry()
	if err != nil {
		return err
	}
	return clusterstate.TryEach(e.Nodes, func(from Process) error { return from.route(e.Nodes, &table) })
}

// route sends the node's packets for each other node over its cable or, if the link is cut, into
// its hole.
func (p Process) route(nodes []Process, table *link.Rules) error {
	var routes []string
	for _, to := range nodes {
		device := cable
		if v, _ := table.Check(p.ID, to.ID, link.Raft); v.Action == link.Hole {
			device = hole
		}
		if to.ID != p.ID {
			routes = append(routes, fmt.Sprintf("route replace %s dev %s src %s", to.addr(), device, p.addr()))
		}
	}
	return ip(p.Netns, routes...)
}

func (p Process) addr() netip.Addr { return netip.MustParseAddrPort(p.Listen).Addr() }

// Cuts returns the cut links between running nodes, as the kernel reports them, and how many
// packets of the named node were dropped in its hole.
func (n *Netns) Cuts(name string) (cuts []*kvpb.LinkRule, lost uint64, err error) {
	e, err := n.Entry()
	if err != nil {
		return nil, 0, err
	}
	for _, from := range e.Nodes {
		routes, _ := from.ofHole("route") // fails for a node that does not run, and so sends nothing
		for _, to := range e.Nodes {
			if slices.ContainsFunc(routes, to.isDestination) {
				cuts = append(cuts, &kvpb.LinkRule{From: from.ID, To: to.ID, Action: link.Hole.String()})
			}
		}
	}
	p, err := e.node(name)
	if err == nil {
		lost, err = p.lost()
	}
	return cuts, lost, err
}

// ofHole returns the lines of a file of proc_pid_net(5) that are about the node's hole.
func (p Process) ofHole(file string) (lines [][]string, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", p.PID, file))
	for line := range strings.Lines(string(b)) {
		if fields := strings.Fields(line); len(fields) > 0 && strings.TrimSuffix(fields[0], ":") == hole {
			lines = append(lines, fields)
		}
	}
	return lines, err
}

// lost returns how many packets were dropped in the node's hole.
func (p Process) lost() (uint64, error) {
	const sent = 10 // field of dev: packets that were transmitted
	lines, err := p.ofHole("dev")
	if err != nil {
		return 0, err
	}
	if len(lines) != 1 || len(lines[0]) <= sent {
		return 0, fmt.Errorf("there is no %s", hole)
	}
	return strconv.ParseUint(lines[0][sent], 10, 64)
}

// isDestination reports whether a line of the route file leads to the node. The file shows the
// bytes of an address as a number in native byte order.
func (p Process) isDestination(route []string) bool {
	addr := p.addr().As4()
	return len(route) > 1 && route[1] == fmt.Sprintf("%08X", binary.NativeEndian.Uint32(addr[:]))
}

// Move stops all nodes, gives each a new address, and starts them again. It returns when every node
// is ready.
func (n *Netns) Move(ctx context.Context) error {
	if err := n.Stop(); err != nil {
		return err
	}
	err := n.registry.update(n.name, func(e *Entry) error {
		for i := range e.Nodes {
			if err := n.lan.move(&e.Nodes[i]); err != nil {
				return err
			}
		}
		if err := e.keepCopy(); err != nil {
			return err
		}
		_, err := e.spawnMissing(n.command, n.env)
		return err
	})
	if err != nil {
		return err
	}
	n.mu.Lock()
	for _, conn := range n.conns {
		_ = conn.Close() // to the old address
	}
	clear(n.conns)
	n.mu.Unlock()
	return n.awaitAll(ctx, nil, false)
}

// Remove takes a node out of the cluster and deletes its namespace.
func (n *Netns) Remove(ctx context.Context, name string, dead bool, progress func(string)) ([]string, error) {
	moved, err := n.Procs.Remove(ctx, name, dead, progress)
	if err != nil {
		return moved, err
	}
	return moved, removeNamespaces(func(ns string) bool { return ns == n.lan.prefix+name })
}

// Close stops every node and deletes their network.
func (n *Netns) Close() error { return errors.Join(n.Procs.Close(), n.lan.remove()) }
