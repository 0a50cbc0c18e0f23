// Package reach connects a client to nodes: at their advertised addresses or, if none of them responds, through a seed.
package reach

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/netdial"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// Notice tells a user that forwarding has begun.
const Notice = "no node responds at its advertised address; forwarding through the seeds"

// probePause separates two probes. It is also the head start of the advertised addresses after the first probe.
const probePause = 2 * time.Second

// Dialer opens the sockets of one client. It is safe for concurrent use.
type Dialer struct {
	Life     context.Context // limits the probes
	Seeds    []string
	Topology func() shard.Topology
	TLS      func() *tls.Config // for probes; the function or its result may be nil
	Token    string
	Changed  func(forwarding bool)

	first                sync.Once
	forwarding, watching atomic.Bool
}

// Prepare reports whether any seed could forward, and if so, waits for the first probe. The topology must be known.
func (d *Dialer) Prepare() bool {
	for _, seed := range d.Seeds {
		reached := netdial.Default.Reached(seed)
		if !slices.ContainsFunc(d.Topology().Nodes, func(n shard.Node) bool { return n.Addr == seed || n.Addr == reached }) {
			d.first.Do(func() { d.choose(netdial.HeadStart) })
			return true
		}
	}
	return false
}

// Forwards reports whether new connections go through the seeds.
func (d *Dialer) Forwards() bool { return d.forwarding.Load() }

// Dial connects to a node or, if node is empty, to a seed. The caller adds TLS.
func (d *Dialer) Dial(ctx context.Context, node, addr string) (net.Conn, error) {
	mayForward := node != "" && addr != "" && d.Prepare()
	if mayForward && d.watching.CompareAndSwap(false, true) {
		go d.watch()
	}
	return d.dial(ctx, node, addr, mayForward && d.forwarding.Load())
}

func (d *Dialer) dial(ctx context.Context, node, addr string, forward bool) (net.Conn, error) {
	if !forward {
		return netdial.Default.Connect(ctx, addr)
	}
	// Each seed gets three tries, because a load balancer may pick a node that is down or partitioned.
	return netdial.First(ctx, 2*netdial.HeadStart, slices.Repeat(d.Seeds, 3), func(ctx context.Context, seed string) (net.Conn, error) {
		c, err := netdial.Default.Connect(ctx, seed)
		if err != nil {
			return nil, err
		}
		stop := context.AfterFunc(ctx, func() { _ = c.Close() })
		b := append([]byte{netdial.Forward, byte(len(node))}, node...)
		_, _ = c.Write(b) // after an error, the read fails too
		if _, err = io.ReadFull(c, b[:1]); !stop() || err != nil || b[0] != netdial.Forward {
			_ = c.Close()
			return nil, fmt.Errorf("the seed %s did not forward the connection", seed)
		}
		return c, nil
	})
}

// watch chooses again after a pause, and repeats that for as long as the client forwards.
func (d *Dialer) watch() {
	defer d.watching.Store(false)
	for again := true; again && sleep.For(d.Life, probePause) == nil; again = d.forwarding.Load() {
		d.choose(probePause)
	}
}

// choose races a direct probe against a forwarded one, unless the client already forwards. If all fail, nothing changes.
func (d *Dialer) choose(headStart time.Duration) {
	ways := slices.Compact([]bool{false, !d.forwarding.Load()})
	if forward, err := netdial.First(d.Life, headStart, ways, d.probe); err == nil && d.forwarding.Swap(forward) != forward {
		d.Changed(forward)
	}
}

// probe returns forward once any node has identified itself on that way. An accepted connection proves nothing.
func (d *Dialer) probe(ctx context.Context, forward bool) (bool, error) {
	ctx, cancel := context.WithTimeout(metadata.NewOutgoingContext(ctx, nil), protocol.DialTimeout) // Life may have the application's metadata
	defer cancel()
	t := d.Topology()
	return netdial.First(ctx, netdial.HeadStart/5, t.Nodes, func(ctx context.Context, n shard.Node) (bool, error) {
		cc, err := protocol.Dial(n.Name, func(ctx context.Context, _ string) (net.Conn, error) {
			raw, err := d.dial(ctx, n.Name, n.Addr, forward)
			if err != nil || d.TLS == nil || d.TLS() == nil {
				return raw, err
			}
			return certs.Secure(ctx, raw, d.TLS(), n.Name)
		}, protocol.WithToken(d.Token))
		if err != nil {
			return false, err
		}
		defer cc.Close()
		r, err := kvpb.NewKVClient(cc).Topology(ctx, &kvpb.TopologyRequest{Known: protocol.TopologyDigest(t)})
		if err == nil && (r.GetNode() != n.Name || r.GetCluster() != t.Cluster) {
			err = fmt.Errorf("another node has the address of %s", n.Name)
		}
		return forward, err
	})
}
