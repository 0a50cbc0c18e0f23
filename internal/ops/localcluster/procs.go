package localcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/linkrules"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// faultTimeout limits how long a node may take to answer a request about faults.
const faultTimeout = 5 * time.Second

// Procs is a cluster of real processes. Each runs in a session of its own, so that it outlives the
// process that started it. Several Procs, also in several processes, may refer to the same cluster.
type Procs struct {
	registry *Registry
	name     string
	command  []string
	env      []string      // StartConfig.Env
	clients  *link.Rules   // for the links between our clients and the nodes
	outside  *link.Outside // dials the nodes for our clients
	place    placer        // assigns addresses to nodes that are added
	certs    string        // directory with the certificate of p; "" for that of the cluster's user
	token    string        // identifies p in place of a certificate; or ""

	mu    sync.Mutex
	nodes []string
	conns map[string]*grpc.ClientConn
}

// Procs is a Cluster.
var _ Cluster = (*Procs)(nil)

// Open returns the cluster of that name, whether it runs or not. command is the program that runs a
// node, with its first arguments. It is used when a node has to be started.
func (r *Registry) Open(name string, command []string) (*Procs, error) {
	e, err := r.Entry(name)
	if err != nil {
		return nil, err
	}
	rules := new(link.Rules)
	return &Procs{
		registry: r, name: name, nodes: e.ids(), command: command, conns: make(map[string]*grpc.ClientConn),
		clients: rules, outside: link.NewOutside(rules), place: onLoopback,
	}, nil
}

// Entry returns the cluster's present entry in the registry.
func (p *Procs) Entry() (Entry, error) { return p.registry.Entry(p.name) }

// Nodes returns the names of the nodes, in order.
func (p *Procs) Nodes() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.nodes)
}

// Log returns the path of a node's log file.
func (p *Procs) Log(name string) (string, error) {
	e, _, err := p.lookup(name)
	if err != nil {
		return "", err
	}
	return e.log(name), nil
}

// Outside returns the configuration for a client over TCP.
func (p *Procs) Outside() (client.Config, error) {
	e, err := p.Entry()
	if err != nil {
		return client.Config{}, err
	}
	var seeds []string
	for _, n := range e.Nodes {
		seeds = append(seeds, n.Listen)
	}
	return client.Config{Seeds: seeds, Cluster: e.Cluster().Cluster, Certs: p.certsOf(e), Token: p.token, Dial: p.dialOwn}, nil
}

// Client returns a client over TCP.
func (p *Procs) Client(ctx context.Context, at string) (*client.Client, error) {
	return p.ClientAs(ctx, at, "")
}

// ClientAs is Client for the user with the token. Without one it acts as p does.
func (p *Procs) ClientAs(ctx context.Context, at, token string) (*client.Client, error) {
	cfg, err := p.configOn(p.outside, at)
	if err != nil {
		return nil, err
	}
	cfg.Token = cmp.Or(token, cfg.Token)
	return client.Open(ctx, cfg)
}

// OutsideUnder is Outside for a client whose links have rules of their own, in which its name is link.Client.
func (p *Procs) OutsideUnder(rules *link.Rules) (client.Config, error) {
	return p.configOn(link.NewOutside(rules), "")
}

// configOn returns the configuration of a client that dials through a network. at is as in Client.
func (p *Procs) configOn(network *link.Outside, at string) (client.Config, error) {
	e, err := p.Entry()
	if err != nil {
		return client.Config{}, err
	}
	var seeds []string
	names := make(map[string]string) // by address, because a client knows only the address of a seed
	for _, n := range e.Nodes {
		names[n.Listen] = n.ID
		if at == "" || at == n.ID {
			seeds = append(seeds, n.Listen)
		}
	}
	if len(seeds) == 0 {
		_, err := e.node(at)
		return client.Config{}, err
	}
	return client.Config{
		Seeds: seeds, Cluster: e.Cluster().Cluster, Certs: p.certsOf(e), Token: p.token, At: at,
		Dial: func(ctx context.Context, name, addr string) (net.Conn, error) {
			conn, err := network.Dial(ctx, cmp.Or(name, names[addr]), addr)
			if err != nil {
				return nil, err
			}
			return p.ifOwn(conn, addr)
		},
	}, nil
}

// Knock connects to a node as a client does, but no link rule applies to the connection.
func (p *Procs) Knock(ctx context.Context, name string) (net.Conn, error) {
	n, err := p.process(name)
	if err != nil {
		return nil, err
	}
	var d net.Dialer
	return d.DialContext(ctx, "tcp", n.Listen)
}

// Admin returns the admin API of a node.
func (p *Procs) Admin(name string) (kvpb.AdminClient, error) {
	conn, err := p.conn(name)
	if err != nil {
		return nil, err
	}
	return kvpb.NewAdminClient(conn), nil
}

func (p *Procs) conn(name string) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if conn := p.conns[name]; conn != nil {
		return conn, nil
	}
	conn, err := p.dial(name)
	if err == nil {
		p.conns[name] = conn
	}
	return conn, err
}

func (p *Procs) dial(name string) (*grpc.ClientConn, error) {
	e, n, err := p.lookup(name)
	if err != nil {
		return nil, err
	}
	member := protocol.MemberConfig{Expected: func() protocol.Member { return protocol.Member{Node: name, Cluster: e.Cluster()} }}
	conn, err := protocol.DialMember(n.Listen, member, func(ctx context.Context, _ string) (net.Conn, error) { return p.connect(ctx, name) }, protocol.WithToken(p.token))
	if err != nil {
		return nil, fmt.Errorf("localcluster: %w", err)
	}
	return conn, nil
}

// SetFaults replaces the link rules on every running node. A paused node gets them when it is
// resumed, a stopped node when it is restarted.
func (p *Procs) SetFaults(ctx context.Context, rules []link.Rule) error {
	var running []Process
	err := p.registry.update(p.name, func(e *Entry) error {
		if e.Bare && len(rules) > 0 {
			return &store.Error{
				Code: store.Denied, Op: "faults", Msg: "cluster " + e.Name + " was started with nodes that take no fault rules",
				Try: "kvctl cluster stop, then kvctl cluster start without --no-faults",
			}
		}
		e.Faults = rules
		for _, n := range e.Nodes {
			if n.State() == "up" {
				running = append(running, n)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return clusterstate.TryEach(running, func(n Process) error {
		if err := p.push(ctx, n.ID, rules); err != nil && n.alive() {
			return err
		}
		return nil
	})
}

func (p *Procs) push(ctx context.Context, name string, rules []link.Rule) error {
	admin, err := p.Admin(name)
	if err != nil {
		return err
	}
	return push(ctx, admin, rules)
}

func push(ctx context.Context, admin kvpb.AdminClient, rules []link.Rule) error {
	ctx, cancel := context.WithTimeout(ctx, faultTimeout)
	defer cancel()
	_, err := admin.SetFaults(ctx, &kvpb.SetFaultsRequest{Rules: linkrules.Encode(rules)})
	return protocol.FromStatus(err)
}

// Faults returns the link rules that were last set.
func (p *Procs) Faults() ([]link.Rule, error) {
	e, err := p.Entry()
	return e.Faults, err
}

func (p *Procs) process(name string) (Process, error) {
	_, n, err := p.lookup(name)
	return n, err
}

// lookup reads the entry of the cluster, and returns it with the process of the named node.
func (p *Procs) lookup(name string) (Entry, Process, error) {
	e, err := p.Entry()
	if err != nil {
		return Entry{}, Process{}, err
	}
	n, err := e.node(name)
	if err != nil {
		return Entry{}, Process{}, err
	}
	return e, *n, nil
}

// Data returns the data directory of a node and the State of its process.
func (p *Procs) Data(name string) (dir, state string, err error) {
	e, n, err := p.lookup(name)
	if err != nil {
		return "", "", err
	}
	return e.data(name), n.State(), e.checkDirectory()
}

// Kill ends a node with SIGKILL. It does nothing if the node is down.
func (p *Procs) Kill(_ context.Context, name string) error {
	n, err := p.process(name)
	if err != nil {
		return err
	}
	return n.kill()
}

// Pause sends SIGSTOP and returns when the process has stopped.
func (p *Procs) Pause(ctx context.Context, name string) error {
	return p.switchState(ctx, name, sigPause, "paused")
}

// Resume sends SIGCONT, and then the link rules that were set while the node was paused.
func (p *Procs) Resume(ctx context.Context, name string) error {
	if err := p.switchState(ctx, name, sigResume, "up"); err != nil {
		return err
	}
	e, err := p.Entry()
	if err != nil {
		return err
	}
	return p.push(ctx, name, e.Faults)
}

func (p *Procs) switchState(ctx context.Context, name string, sig syscall.Signal, into string) error {
	n, err := p.process(name)
	if err != nil {
		return err
	}
	if err := n.signal(sig); err != nil {
		return err
	}
	for range sleep.Ticks(ctx, pollInterval) {
		if n.State() == into {
			return nil
		}
	}
	return contract.Expired(ctx, name+" to be "+into)
}

// Restart starts a node again with the data on its disk. A running node is stopped first, in an
// orderly way. Restart returns when the node has the present link rules and is ready.
func (p *Procs) Restart(ctx context.Context, name string) error {
	return p.restart(ctx, p.command, p.env, name)
}

// RestartBy is Restart with the kvnode program at a path. That program runs the node until the next
// start.
func (p *Procs) RestartBy(ctx context.Context, program, name string) error {
	return p.restart(ctx, []string{program}, nil, name)
}

func (p *Procs) restart(ctx context.Context, command, env []string, name string) error {
	n, err := p.process(name)
	if err != nil {
		return err
	}
	if err := p.registry.update(p.name, (*Entry).checkOwnership); err != nil {
		return err
	}
	if err := n.end(); err != nil {
		return err
	}
	var faults []link.Rule
	err = p.registry.update(p.name, func(e *Entry) error {
		n, err := e.node(name)
		if err != nil || n.alive() {
			return err
		}
		faults = e.Faults
		return e.spawn(command, env, n)
	})
	if err != nil {
		return err
	}
	return p.await(ctx, name, 0, faults)
}

// Stop stops every node in an orderly way, kills those that take too long, and drops the link
// rules.
func (p *Procs) Stop() error {
	e, err := p.Entry()
	if err != nil {
		return err
	}
	if err := endAll(e.Nodes); err != nil {
		return err
	}
	return p.registry.update(p.name, func(e *Entry) error {
		e.Faults = nil
		return nil
	})
}

// Close stops every node and closes the connections to them.
func (p *Procs) Close() error { return errors.Join(p.Stop(), p.Release()) }

// Release closes the connections to the nodes, which keep running.
func (p *Procs) Release() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	errs := []error{p.outside.Close()}
	for _, conn := range p.conns {
		errs = append(errs, conn.Close())
	}
	clear(p.conns)
	return errors.Join(errs...)
}
