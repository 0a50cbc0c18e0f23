package nemesis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// ClientPorts is a cluster whose nodes accept connections from anyone.
type ClientPorts interface {
	// Knock connects to the address at which a node serves clients. No fault cuts the connection.
	Knock(ctx context.Context, name string) (net.Conn, error)
}

const (
	floodSize = 200 // connections per node
	floodWait = 5 * time.Second
	// http2Preface is the beginning of an HTTP/2 connection: the client preface and an empty
	// SETTINGS frame. A node that has accepted the connection answers with its own SETTINGS.
	http2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"
)

// flood opens many connections to some nodes and keeps them open, like clients that do not share
// connections.
func (n *nemesis) flood(nodes []string) fault {
	var taken connSet
	return fault{
		detail: fmt.Sprintf("%d connections to %s", floodSize, strings.Join(nodes, ",")),
		begin: func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, floodWait)
			defer cancel()
			var all sync.WaitGroup
			for _, node := range nodes {
				for range floodSize {
					all.Go(func() { taken.add(n.view.dialClientPort(ctx, node)) })
				}
			}
			all.Wait()
			return nil
		},
		effect: func(context.Context) string {
			if len(taken.conns) == 0 {
				return ""
			}
			return fmt.Sprintf("%d of %d connections were accepted and answered", len(taken.conns), floodSize*len(nodes))
		},
		heal: func(ctx context.Context) error {
			taken.closeAll()
			return forEachNode(nodes, func(node string) error {
				ctx, cancel := context.WithTimeout(ctx, statusTimeout)
				defer cancel()
				c, err := n.view.dialClientPort(ctx, node)
				if err != nil {
					return unhealed("it accepts no connection: " + err.Error())
				}
				_ = c.Close() // the node has answered, which is enough
				return n.view.ready(ctx, node)
			})
		},
	}
}

// A starved node runs for an eighth of the time.
const (
	cpuRunTime  = 20 * time.Millisecond
	cpuStopTime = 140 * time.Millisecond
)

// usualSamples is the number of measurements of the response time before a fault. The best one
// counts, because a busy machine can delay a single answer as long as the fault does.
const usualSamples = 5

// limitCPU repeatedly lets some nodes run for a short time and pauses them for a longer one, as on
// a host whose processors are overloaded.
func (n *nemesis) limitCPU(ctx context.Context, nodes []string) fault {
	usual := n.view.slowest(ctx, nodes)
	for range usualSamples - 1 {
		usual = min(usual, n.view.slowest(ctx, nodes))
	}
	stop, worst := func() {}, time.Duration(0)
	turn := func(ctx context.Context, do func(context.Context, string) error) error {
		return forEachNode(nodes, func(node string) error { return do(ctx, node) })
	}
	return fault{
		detail: strings.Join(nodes, ","),
		begin: func(ctx context.Context) error {
			stop = inBackground(ctx, func(life context.Context) {
				for sleep.For(life, cpuRunTime) == nil {
					_ = turn(life, n.cluster.Pause) // effect checks the result
					_ = sleep.For(life, cpuStopTime)
					_ = turn(context.WithoutCancel(life), n.cluster.Resume) // heal repeats it
				}
			})
			return nil
		},
		counts:    true,
		extension: maxQuiet,
		effect: func(ctx context.Context) string {
			worst = max(worst, n.view.slowest(ctx, nodes))
			if worst < usual+cpuStopTime/2 {
				return ""
			}
			return fmt.Sprintf("a response took up to %v, compared with %v before", worst.Round(time.Millisecond), usual.Round(time.Millisecond))
		},
		heal: func(ctx context.Context) error {
			stop()
			if err := turn(ctx, n.cluster.Resume); err != nil {
				return err
			}
			return n.view.allReady(ctx, nodes)
		},
	}
}

// slowest returns the longest response time of those nodes that answer.
func (v *view) slowest(ctx context.Context, nodes []string) (slowest time.Duration) {
	for _, node := range nodes {
		if asked := time.Now(); v.status(ctx, node) != nil {
			slowest = max(slowest, time.Since(asked))
		}
	}
	return slowest
}

// dialClientPort returns a connection on which the node has answered.
func (v *view) dialClientPort(ctx context.Context, node string) (net.Conn, error) {
	c, err := v.cluster.(ClientPorts).Knock(ctx, node)
	if err != nil {
		return nil, err
	}
	by, _ := ctx.Deadline()
	_ = c.SetDeadline(by) // if this fails, so does the write or the read
	if _, err = c.Write([]byte(http2Preface)); err == nil {
		_, err = io.ReadFull(c, make([]byte, 1))
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// connSet is a set of open connections.
type connSet struct {
	mu    sync.Mutex
	conns []net.Conn
}

func (c *connSet) add(conn net.Conn, err error) {
	if err != nil {
		return // only accepted connections count
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conns = append(c.conns, conn)
}

func (c *connSet) closeAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		_ = conn.Close()
	}
	c.conns = nil
}

// Hosts is a cluster whose nodes are separate processes, with separate memory.
type Hosts interface {
	// RestartWithin is like Restart, but the process tries to keep its memory below a number of
	// bytes until its next start.
	RestartWithin(ctx context.Context, bytes int64, name string) error
	// Collections returns how many garbage collections a node has run since it started.
	Collections(ctx context.Context, name string) (uint64, error)
}

const (
	memoryLimit = 4 << 20 // bytes; a node needs many times as much
	// A node with enough memory runs a few garbage collections per second at most.
	constantCollections = 20
	collectionInterval  = 500 * time.Millisecond
	// On a busy machine all nodes collect less often. There it is enough that a node collects this
	// many times more often than before.
	collectionGrowth = 4
	// minCollections is the lowest rate that can be measured: one collection in collectionInterval.
	minCollections = uint64(time.Second / collectionInterval)
)

// limitMemory restarts some nodes with less memory than they need. They then collect garbage
// constantly, which takes up to half of their processor time: Go's limit.
func (n *nemesis) limitMemory(ctx context.Context, nodes []string) fault {
	hosts := n.cluster.(Hosts)
	usual, _ := n.view.collectionRate(ctx, nodes[0]) // 0 if it is unknown
	starved := min(constantCollections, collectionGrowth*max(usual, minCollections))
	freed := 0
	return fault{
		detail: strings.Join(nodes, ","),
		begin: func(ctx context.Context) error {
			return forEachNode(nodes, func(node string) error {
				ctx, cancel := context.WithTimeout(ctx, healLimit)
				defer cancel()
				return hosts.RestartWithin(ctx, memoryLimit, node)
			})
		},
		extension: maxQuiet,
		effect: func(ctx context.Context) string {
			for _, node := range nodes {
				if often, err := n.view.collectionRate(ctx, node); err == nil && often >= starved {
					return fmt.Sprintf("%s collected garbage %d times per second, compared with %d before", node, often, usual)
				}
			}
			return ""
		},
		heal: func(ctx context.Context) error {
			for ; freed < len(nodes); freed++ {
				if err := n.cluster.Restart(ctx, nodes[freed]); err != nil {
					return err
				}
			}
			return forEachNode(nodes, func(node string) error {
				often, err := n.view.collectionRate(ctx, node)
				if err == nil && often >= constantCollections {
					err = unhealed(fmt.Sprintf("it still collects garbage %d times per second", often))
				}
				return errors.Join(err, n.view.ready(ctx, node))
			})
		},
	}
}

// collectionRate returns how many garbage collections per second a node runs now.
func (v *view) collectionRate(ctx context.Context, node string) (uint64, error) {
	hosts := v.cluster.(Hosts)
	first, err := hosts.Collections(ctx, node)
	if err == nil {
		err = sleep.For(ctx, collectionInterval)
	}
	if err != nil {
		return 0, err
	}
	second, err := hosts.Collections(ctx, node)
	return growth(first, second) * uint64(time.Second/collectionInterval), err
}
