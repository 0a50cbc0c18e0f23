package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
)

// regionalDialkv is a kvnode in each region, with default settings and the keyspaces cp and ap. Only gossip is
// not delayed.
type regionalDialkv struct {
	children
	admin      dialkv                   // runs kvctl
	advertised []string                 // by region
	proxies    [regions][regions]string // for clients, by their region and that of the node
}

func nodeName(region int) string { return fmt.Sprint("n", region+1) }

// callingNode returns the region of the node whose preface (see internal/link) begins a connection. It returns def
// for other callers, such as kvctl.
func callingNode(first []byte, def int) int {
	const magic, nameAt = "\xd1alk", 7
	for region := range regions {
		if len(first) > nameAt && bytes.HasPrefix(first, []byte(magic)) && bytes.HasPrefix(first[nameAt:], []byte(nodeName(region))) {
			return region
		}
	}
	return def
}

func startRegionalDialkv(ctx context.Context, p programs, dir string) (_ regional, err error) {
	d := &regionalDialkv{admin: dialkv{kvctl: p.current, dir: dir}}
	for region := 0; region < regions && err == nil; region++ {
		err = d.startNode(ctx, p, filepath.Join(dir, nodeName(region)), region)
	}
	if err == nil {
		err = d.createKeyspaces(ctx, "", 1)
	}
	if err != nil {
		return nil, errors.Join(err, d.stop())
	}
	return d, nil
}

func (d *regionalDialkv) startNode(ctx context.Context, p programs, data string, region int) error {
	addresses, err := freeAddresses(2)
	if err != nil {
		return err
	}
	listen, gossip := addresses[0], addresses[1]
	for from := range regions {
		if d.proxies[from][region], err = p.wan.proxy(ctx, listen, region, inRegion(from)); err != nil {
			return err
		}
	}
	advertised, err := p.wan.proxy(ctx, listen, region, func(first []byte) int { return callingNode(first, region) })
	if err != nil {
		return err
	}
	d.advertised = append(d.advertised, advertised)
	join := "--new-cluster"
	if region > 0 {
		join = "--join=" + d.advertised[0]
	}
	return d.add(exec.CommandContext(ctx, filepath.Join(filepath.Dir(p.current), "kvnode"), join, "--id", nodeName(region),
		"--zone", fmt.Sprint("region", region), "--data", data, "--listen", listen, "--advertise", advertised, "--gossip", gossip), data)
}

// kvctl repeats a command until it succeeds, because nodes may be starting.
func (d *regionalDialkv) kvctl(ctx context.Context, args ...string) error {
	return retry(ctx, time.Now().Add(patience), func() error {
		_, err := d.admin.run(ctx, append(args, "--seeds", d.advertised[0])...)
		if err != nil {
			time.Sleep(300 * time.Millisecond)
		}
		return err
	})
}

// createKeyspaces creates a keyspace of each mode. Its name is the mode and the suffix.
func (d *regionalDialkv) createKeyspaces(ctx context.Context, suffix string, groups int) error {
	for _, mode := range []string{"cp", "ap"} {
		if err := d.kvctl(ctx, "keyspace", "create", mode+suffix, "--mode", mode, "--replicas=3", fmt.Sprint("--groups=", groups)); err != nil {
			return err
		}
	}
	return nil
}

// leaderRegion moves the leader to region 0, which also keeps the balancer from moving it.
func (d *regionalDialkv) leaderRegion(ctx context.Context) (int, error) {
	return 0, d.kvctl(ctx, "node", "transfer-leader", "cp", nodeName(0))
}

// open returns a client in a region. It has all nodes as seeds, and is not told where it is.
func (d *regionalDialkv) open(ctx context.Context, region int) (*client.Client, error) {
	return client.Open(ctx, client.Config{Seeds: d.advertised, Dial: func(ctx context.Context, _, addr string) (net.Conn, error) {
		to := slices.Index(d.advertised, addr)
		if to < 0 {
			return nil, fmt.Errorf("no node has the address %q", addr)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", d.proxies[region][to])
	}})
}

func (d *regionalDialkv) connectIn(ctx context.Context, region int) (connection, error) {
	c, err := d.open(ctx, region)
	if err != nil {
		return nil, err
	}
	return dialkvConnection{clients: []*client.Client{c}, keyspaces: []*client.Keyspace{c.Keyspace("cp")}}, nil
}
