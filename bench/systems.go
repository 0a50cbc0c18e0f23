package main

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
)

// system is a running database.
type system interface {
	// connect returns connections for so many clients.
	connect(ctx context.Context, clients int) (connection, error)
	// pids, usage and kept are the methods of servers.
	pids() []int
	usage() usage
	kept() int64
	// version returns the name and version of another product, and "" for dialkv.
	version() string
	stop() error
}

// connection is what all clients of one run share.
type connection interface {
	put(context.Context, request) error
	// get returns the latest value, staleGet perhaps an older one.
	get(context.Context, request) error
	staleGet(context.Context, request) error
	// fill does many puts, and waits for all replicas where it can.
	fill(context.Context, []request) error
	close()
}

// request is one operation of the load.
type request struct {
	client int // from 0
	key    string
	value  []byte // to write, or as long as the one that a read expects
}

// errNoValue means that a read did not find the value that was written before.
var errNoValue = errors.New("no value of the expected size")

func (r request) check(value []byte) error {
	if len(value) != len(r.value) {
		return errNoValue
	}
	return nil
}

// shared is how many connections the clients of dialkv and of etcd share. Redis has one for
// each client.
const shared = 4

// givenAddresses has the results of freeAddresses, whose servers may not be listening yet.
var givenAddresses = map[string]bool{}

// freeAddresses returns n addresses of loopback on which nobody listens, and which it has not returned before.
func freeAddresses(n int) ([]string, error) {
	var all []string
	for len(all) < n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close() // at the end, so that all differ
		if addr := l.Addr().String(); !givenAddresses[addr] {
			all, givenAddresses[addr] = append(all, addr), true
		}
	}
	return all, nil
}

// children are servers that this process has started.
type children struct {
	servers
	commands []*exec.Cmd
}

// add starts a server that keeps its data in dir.
func (c *children) add(cmd *exec.Cmd, dir string) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	c.servers, c.commands = append(c.servers, server{cmd.Process.Pid, dir}), append(c.commands, cmd)
	return nil
}

func (c *children) signal(i int, s os.Signal) error { return c.commands[i].Process.Signal(s) }

// respawn waits until a server has exited, and starts it again.
func (c *children) respawn(ctx context.Context, i int) error {
	old := c.commands[i]
	_ = old.Wait() // the exit status after a signal does not matter
	cmd := exec.CommandContext(ctx, old.Path, old.Args[1:]...)
	cmd.Stderr = old.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	c.commands[i], c.servers[i].pid = cmd, cmd.Process.Pid
	return nil
}

// stop kills the servers. Their data is not needed any more.
func (c *children) stop() error {
	for _, cmd := range c.commands {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // the exit status after a signal does not matter
	}
	return nil
}
