package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// cluster describes three nodes with one keyspace, which is named after its mode.
type cluster struct {
	mode    string
	secured bool   // with TLS and users, whose rights are checked
	memory  string // --memory of the nodes, or "" for the default
	groups  int    // of the keyspace, which a single client then uses; 0: one group and several clients
}

// dialkv is a running cluster.
type dialkv struct {
	cluster
	servers
	kvctl string
	dir   string
	seeds []string
	pages []string // addresses of HTTP
	certs string   // directory with the client's certificate; "" without TLS
}

func (c cluster) start(ctx context.Context, p programs, dir string) (system, error) {
	d := &dialkv{cluster: c, kvctl: p.current, dir: dir}
	_, err := d.run(ctx, "cluster", "start", "-n", "3", "--no-faults", fmt.Sprintf("--plain=%v", !c.secured), "--dir", filepath.Join(dir, "nodes"))
	if err == nil {
		_, err = d.run(ctx, "keyspace", "create", c.mode, "--mode", c.mode, fmt.Sprint("--groups=", max(c.groups, 1)))
	}
	if err == nil {
		err = d.findNodes(ctx)
	}
	if err == nil && c.secured {
		err = d.addUsers(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, d.stop())
	}
	return d, nil
}

// addUsers makes the cluster check the rights of each request.
func (d *dialkv) addUsers(ctx context.Context) error {
	if _, err := d.run(ctx, "user", "add", "other"); err != nil {
		return err
	}
	out, err := d.run(ctx, "cluster", "certs")
	d.certs = strings.TrimSpace(string(out))
	return err
}

// findNodes sets the servers and the seeds.
func (d *dialkv) findNodes(ctx context.Context) error {
	out, err := d.run(ctx, "cluster", "status", "-o", "json")
	if err != nil {
		return err
	}
	var status struct {
		Nodes []struct {
			ID   string `json:"id"`
			Pid  int    `json:"pid"`
			GRPC string `json:"grpc"`
			HTTP string `json:"http"`
		} `json:"nodes"`
	}
	if err := json.Unmarshal(out, &status); err != nil {
		return err
	}
	d.servers, d.seeds, d.pages = nil, nil, nil
	for _, n := range status.Nodes {
		d.servers = append(d.servers, server{n.Pid, filepath.Join(d.dir, "nodes", n.ID, "data")})
		d.seeds, d.pages = append(d.seeds, n.GRPC), append(d.pages, n.HTTP)
	}
	return nil
}

// command returns a command of kvctl for this cluster.
func (d *dialkv) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, d.kvctl, args...)
	cmd.Env = append(os.Environ(), "KV_HOME="+filepath.Join(d.dir, "home"), "KV_CLUSTER=bench")
	if d.memory != "" {
		cmd.Env = append(cmd.Env, "KV_MEMORY="+d.memory)
	}
	return cmd
}

func (d *dialkv) run(ctx context.Context, args ...string) ([]byte, error) {
	out, err := d.command(ctx, args...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("kvctl %v: %w: %s", args, err, failed.Stderr)
	}
	return out, err
}

// stop ends the cluster also when the bench was interrupted.
func (d *dialkv) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	_, err := d.run(ctx, "cluster", "stop")
	return err
}

func (d *dialkv) restart(ctx context.Context, read request) error {
	const node = "n1"
	if _, err := d.run(ctx, "node", "kill", node); err != nil {
		return err
	}
	if _, err := d.run(ctx, "node", "restart", node, "--timeout", "10m"); err != nil {
		return err
	}
	conn, err := d.connectAt(ctx, node)
	if err != nil {
		return err
	}
	defer conn.close()
	if err := retry(ctx, time.Now().Add(patience), func() error { return conn.get(ctx, read) }); err != nil {
		return err
	}
	return d.findNodes(ctx)
}

func (*dialkv) version() string { return "" }

func (d *dialkv) connect(ctx context.Context, clients int) (connection, error) {
	conn, err := d.connectAt(ctx, "")
	conn.leases = make([]*client.Lease, clients)
	return conn, err
}

// connectAt returns connections that use only the named node, or all nodes if node is "".
func (d *dialkv) connectAt(ctx context.Context, node string) (dialkvConnection, error) {
	conn, clients := dialkvConnection{transactional: d.mode == "cp" && d.groups <= 1}, shared
	if d.groups > 0 {
		clients = 1
	}
	for i := range clients {
		c, err := client.Open(ctx, client.Config{Seeds: []string{d.seeds[i%len(d.seeds)]}, At: node, Certs: d.certs, Timeout: 10 * time.Second})
		if err != nil {
			conn.close()
			return dialkvConnection{}, err
		}
		conn.clients, conn.keyspaces = append(conn.clients, c), append(conn.keyspaces, c.Keyspace(d.mode))
	}
	if d.mode == "ap" {
		conn.local, conn.everywhere = []client.Option{client.WithW(store.WLocal)}, []client.Option{client.WithW(store.WAll)}
	}
	return conn, nil
}

type dialkvConnection struct {
	clients   []*client.Client
	keyspaces []*client.Keyspace
	leases    []*client.Lease // by client of the load
	// Options of writes. A cp keyspace needs none: a majority holds every write.
	local, everywhere []client.Option
	transactional     bool // a transaction can have any keys
}

func (d dialkvConnection) put(ctx context.Context, r request) error {
	_, err := d.keyspace(r).Put(ctx, r.key, r.value, d.local...)
	return err
}

func (d dialkvConnection) get(ctx context.Context, r request) error {
	return d.read(ctx, r, client.At(store.Strong))
}

func (d dialkvConnection) staleGet(ctx context.Context, r request) error {
	return d.read(ctx, r, client.At(store.Eventual))
}

func (d dialkvConnection) defaultGet(ctx context.Context, r request) error { return d.read(ctx, r) }

func (d dialkvConnection) read(ctx context.Context, r request, opts ...client.Option) error {
	item, err := d.keyspace(r).Get(ctx, r.key, opts...)
	if err != nil {
		return err
	}
	return r.check(item.Value)
}

func (d dialkvConnection) fill(ctx context.Context, puts []request) error {
	keyspace := d.keyspace(puts[0])
	if d.transactional {
		steps := make([]store.Step, len(puts))
		for i, r := range puts {
			steps[i] = client.PutStep(r.key, r.value)
		}
		_, err := keyspace.Txn(ctx, store.Txn{Then: steps})
		return err
	}
	commands := make([]store.Command, len(puts))
	for i, r := range puts {
		commands[i] = store.Command{Op: store.Put, Key: r.key, Value: r.value}
	}
	done, err := keyspace.Batch(ctx, commands, d.everywhere...)
	for _, one := range done {
		err = errors.Join(err, one.Err)
	}
	return err
}

func (d dialkvConnection) close() {
	for _, c := range d.clients {
		_ = c.Close()
	}
}
