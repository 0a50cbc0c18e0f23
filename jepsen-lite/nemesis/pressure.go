package nemesis

import (
	"context"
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

// Doors is an alias of ClientPorts.
//
// Deprecated: Use ClientPorts.
type Doors = ClientPorts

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
					all.Go(func() { taken.add(n.dialClientPort(ctx, node)) })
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
				c, err := n.dialClientPort(ctx, node)
				if err != nil {
					return unhealed("it accepts no connection: " + err.Error())
				}
				_ = c.Close() // the node has answered, which is enough
				return n.ready(ctx, node)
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
	usual := n.slowest(ctx, nodes)
	for range usualSamples - 1 {
		usual = min(usual, n.slowest(ctx, nodes))
	}
	stop, worst := func() {}, time.Duration(0)
	turn := func(ctx context.Context, do func(context.Context, string) error) error {
		return forEachNode(nodes, func(node string) error { return do(ctx, node) })
	}
	return fault{
		detail: strings.Join(nodes, ","),
		begin: func(ctx context.Context) error {
			life, cancel := context.WithCancel(ctx)
			done := make(chan struct{})
			stop = func() { cancel(); <-done }
			go func() {
				defer close(done)
				for sleep.For(life, cpuRunTime) == nil {
					_ = turn(life, n.cluster.Pause) // effect checks the result
					_ = sleep.For(life, cpuStopTime)
					_ = turn(context.WithoutCancel(life), n.cluster.Resume) // heal repeats it
				}
			}()
			return nil
		},
		counts:    true,
		extension: maxQuiet,
		effect: func(ctx context.Context) string {
			worst = max(worst, n.slowest(ctx, nodes))
			if worst < usual+cpuStopTime/2 {
				return ""
			}
			return fmt.Sprintf("an answer took up to %v, compared with %v before", worst.Round(time.Millisecond), usual.Round(time.Millisecond))
		},
		heal: func(ctx context.Context) error {
			stop()
			if err := turn(ctx, n.cluster.Resume); err != nil {
				return err
			}
			return n.allReady(ctx, nodes)
		},
	}
}

// slowest returns the longest response time of those nodes that answer.
func (n *nemesis) slowest(ctx context.Context, nodes []string) (slowest time.Duration) {
	for _, node := range nodes {
		if asked := time.Now(); n.status(ctx, node) != nil {
			slowest = max(slowest, time.Since(asked))
		}
	}
	return slowest
}

// dialClientPort returns a connection on which the node has answered.
func (n *nemesis) dialClientPort(ctx context.Context, node string) (net.Conn, error) {
	c, err := n.cluster.(ClientPorts).Knock(ctx, node)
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
