package localcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// MaxNodes is the largest number of nodes of a cluster on one machine.
const MaxNodes = 25

const (
	defaultNodes = 3
	// entryFile is the file in the cluster's directory with a copy of its entry. From it, another
	// registry can take over the cluster.
	entryFile = "cluster.json"
	askPause  = 50 * time.Millisecond // between status requests to a node that is not ready
	askWait   = time.Second           // for the answer to one of them
)

// StartConfig describes the cluster that Start starts.
type StartConfig struct {
	Name    string
	Dir     string   // default: the cluster's present directory, or the registry's DataDir
	Nodes   int      // default: the cluster's present number of nodes, or 3
	Command []string // program that runs a node, and its first arguments
	Env     []string // additional environment variables of the nodes, as NAME=VALUE
	// Port, if not 0, fixes the ports of a new cluster. The first node has the six ports from Port on, and each
	// further node the ports ten above those of the one before.
	Port int
	// Bare starts nodes that accept no fault rules. They use plain sockets, like a node that is
	// started by hand. It has no effect while a node of the cluster runs, because all nodes must agree.
	Bare bool
	// Plain starts a new cluster without certificates.
	Plain bool
	// Certs, if set, is passed to Procs.UseCerts.
	Certs string
	// Progress, if set, is called with the name of each node that is ready.
	Progress func(ready string)

	place placer // default: onLoopback
}

func (cfg StartConfig) placer() placer {
	if cfg.place == nil {
		return onLoopback
	}
	return cfg.place
}

// Start starts a cluster and makes it the current one. If a cluster of that name exists, or cfg.Dir
// holds one, it starts the nodes of that cluster again. It returns when every node is ready and
// knows all others. If a new cluster does not become ready, Start ends the processes that it
// started. If a node of an older cluster cannot start, Start returns the error, and the other nodes
// keep running. If a fixed port is in use or a copy of the cluster runs, Start returns Invalid and
// changes nothing.
func (r *Registry) Start(ctx context.Context, cfg StartConfig) (*Procs, error) {
	if err := contract.CheckName("cluster", cfg.Name); err != nil {
		return nil, err
	}
	var started []Process
	var paused []string
	again := false
	err := r.update(cfg.Name, func(e *Entry) (err error) {
		if err = r.resolve(e, cfg); err == nil {
			if !slices.ContainsFunc(e.Nodes, Process.alive) {
				e.Bare = cfg.Bare
			}
			again, paused = e.Founded, e.inState("paused")
			started, err = e.spawnMissing(cfg.Command, cfg.Env)
		}
		return err
	})
	if err != nil {
		return nil, errors.Join(err, endAll(started))
	}
	p, err := r.Open(cfg.Name, cfg.Command)
	if err == nil && cfg.Certs != "" {
		err = p.UseCerts(cfg.Certs)
	}
	if err == nil {
		p.place, p.env = cfg.placer(), cfg.Env
		err = p.awaitAll(ctx, cfg.Progress, again)
	}
	if err == nil {
		// The rules may have been removed during the pause, and awaitAll sends only rules that exist.
		err = clusterstate.TryEach(paused, func(name string) error { return p.Resume(ctx, name) })
	}
	if err == nil {
		err = r.markFounded(cfg.Name)
	}
	if err != nil && again {
		return nil, errors.Join(addOthersRunning(err), r.Use(cfg.Name))
	}
	if err != nil {
		return nil, errors.Join(err, endAll(started))
	}
	return p, r.Use(cfg.Name)
}

// addOthersRunning adds to the message of err that the nodes that could start are running.
func addOthersRunning(err error) error {
	e := storeerr.Copy(err)
	e.Msg += "; the nodes that could start are running"
	return e
}

func endAll(processes []Process) error { return clusterstate.TryEach(processes, Process.end) }

// resolve makes the entry describe the cluster to start: as the registry has it, as the cluster's
// directory has it, or a new one.
func (r *Registry) resolve(e *Entry, cfg StartConfig) error {
	dir, err := r.directory(e, cfg)
	if err != nil {
		return err
	}
	if len(e.Nodes) == 0 {
		if err := e.fromDirectory(dir); err != nil {
			return err
		}
	}
	if len(e.Nodes) == 0 {
		e.Port = cfg.Port
		if err := e.create(dir, cfg.Nodes, cfg.placer()); err != nil || cfg.Plain {
			return err
		}
		return e.newCerts()
	}
	if cfg.Plain && e.AcceptPlain != "" {
		return &store.Error{Code: store.Invalid, Msg: "cluster " + e.Name + " has certificates", Try: "kvctl cluster start without --plain, or another --name"}
	}
	if cfg.Nodes != 0 && cfg.Nodes != len(e.Nodes) {
		return &store.Error{
			Code: store.Invalid,
			Msg:  fmt.Sprintf("cluster %s has %s, not %d", e.Name, format.Count(len(e.Nodes), "node"), cfg.Nodes),
			Try:  "kvctl cluster start without -n, or another --name",
		}
	}
	if err := e.keepPort(cfg.Port); err != nil {
		return err
	}
	return e.checkPorts(e.Nodes)
}

// fromDirectory replaces the entry by the one in dir, if there is one.
func (e *Entry) fromDirectory(dir string) error {
	there, err := readEntry(filepath.Join(dir, entryFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case there.Name != e.Name:
		return &store.Error{
			Code: store.AlreadyExists, Msg: fmt.Sprintf("%s holds cluster %s, not %s", dir, there.Name, e.Name),
			Try: "--name " + there.Name + ", or another --dir",
		}
	}
	there.Dir = dir
	*e = there
	return nil
}

// create makes the entry describe a new cluster in dir, which must be empty or not exist.
func (e *Entry) create(dir string, nodes int, place placer) error {
	nodes = cmp.Or(nodes, defaultNodes)
	if nodes < 1 || nodes > MaxNodes {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%d nodes: the number must be between 1 and %d", nodes, MaxNodes), Try: "-n 3"}
	}
	if there, err := os.ReadDir(dir); err == nil && len(there) > 0 {
		return &store.Error{Code: store.Invalid, Msg: dir + " is not empty and holds no cluster", Try: "another --dir"}
	}
	ids := make([]string, nodes)
	for i := range ids {
		ids[i] = fmt.Sprintf("n%d", i+1)
	}
	placed, err := place(*e, ids...)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("localcluster: %w", err)
	}
	e.Dir, e.Nodes = dir, placed
	return nil
}

// spawnMissing starts the nodes that are down and resumes those that are paused. If no node was
// running, it also drops the fault rules.
func (e *Entry) spawnMissing(command, env []string) (started []Process, err error) {
	if err := e.checkOwnership(); err != nil {
		return nil, err
	}
	for i := range e.Nodes {
		n := &e.Nodes[i]
		if n.alive() {
			if _, err := n.send(sigResume); err != nil {
				return started, err
			}
			continue
		}
		if err := e.spawn(command, env, n); err != nil {
			return started, err
		}
		started = append(started, *n)
	}
	if len(started) == len(e.Nodes) {
		e.Faults = nil
	}
	return started, nil
}

// markFounded records that all nodes have been ready, in the registry and in the cluster's
// directory.
func (r *Registry) markFounded(name string) error {
	return r.update(name, func(e *Entry) error {
		e.Founded = true
		return e.keepCopy()
	})
}

func (e Entry) keepCopy() error {
	nodes := make([]Process, len(e.Nodes))
	for i, n := range e.Nodes {
		nodes[i] = Process{ID: n.ID, Listen: n.Listen, Gossip: n.Gossip, Admin: n.Admin, Web: n.Web, HTTP: n.HTTP, Redis: n.Redis, AcceptPlain: n.AcceptPlain}
	}
	e.Nodes, e.Faults = nodes, nil
	return writeEntry(filepath.Join(e.Dir, entryFile), e)
}

// awaitAll waits until every node is ready and knows all others, and returns the first error. With
// patiently, it keeps waiting for the other nodes when one cannot start.
func (p *Procs) awaitAll(ctx context.Context, progress func(string), patiently bool) error {
	e, err := p.Entry()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		node string
		err  error
	}
	results := make(chan result)
	nodes := p.Nodes()
	for _, name := range nodes {
		go func() { results <- result{name, p.await(ctx, name, len(nodes), e.Faults)} }()
	}
	var first error
	for range nodes {
		r := <-results
		switch {
		case r.err != nil && first == nil:
			first = r.err
			if !patiently {
				cancel()
			}
		case r.err == nil && progress != nil:
			progress(r.node)
		}
	}
	return first
}

// await waits until a node that was just started has accepted the fault rules, is ready, and knows
// at least so many nodes. It opens a connection of its own, because an older one may still be in
// backoff after it failed while the node was down.
func (p *Procs) await(ctx context.Context, name string, nodes int, faults []link.Rule) error {
	conn, err := p.dial(name)
	if err != nil {
		return err
	}
	defer conn.Close()
	w := &waiter{p: p, name: name, conn: conn, nodes: nodes, faults: faults}
	for range sleep.Ticks(ctx, askPause) {
		done, err := w.ask(ctx)
		if done || err != nil {
			return err
		}
	}
	return w.expired(ctx)
}

// waiter waits for one node.
type waiter struct {
	p      *Procs
	name   string
	conn   *grpc.ClientConn
	nodes  int
	faults []link.Rule
	lacks  string // why the node was not ready at the last request
}

// ask reports whether the node is ready. It returns an error only if the node's process has ended
// or the registry cannot be read.
func (w *waiter) ask(ctx context.Context) (bool, error) {
	if err := w.p.Ended(w.name); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	admin := kvpb.NewAdminClient(w.conn)
	if len(w.faults) > 0 {
		if err := push(ctx, admin, w.faults); err != nil {
			w.lacks = err.Error()
			return false, nil
		}
		w.faults = nil
	}
	status, err := admin.Status(ctx, &kvpb.StatusRequest{})
	if err != nil {
		w.lacks = "it does not respond"
		if stranger, ok := errors.AsType[protocol.StrangerError](err); ok {
			w.lacks = stranger.Err.Msg
		}
		w.askOverHTTP(context.WithoutCancel(ctx))
		return false, nil
	}
	if n, err := w.p.process(w.name); err != nil || n.PID != int(status.GetPid()) {
		w.lacks = "another process has its address" // a copy that was started at the same time
		return false, err
	}
	topology, err := kvpb.NewKVClient(w.conn).Topology(ctx, &kvpb.TopologyRequest{})
	known := len(topology.GetNodes())
	w.lacks = strings.Join(status.GetReasons(), ", ")
	if known < w.nodes {
		w.lacks = fmt.Sprintf("it knows %d of %d nodes", known, w.nodes)
	}
	return err == nil && status.GetReady() && known >= w.nodes, nil
}

// askOverHTTP asks a node that answers no RPCs why it is not ready. A node that waits for disk
// space answers over HTTP only.
func (w *waiter) askOverHTTP(ctx context.Context) {
	e, n, err := w.p.lookup(w.name)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	if h, err := gateway.AskHealth(ctx, nil, n.Admin); err == nil && h.IsOf(w.name, e.Cluster().Cluster) {
		w.lacks = strings.Join(h.Reasons, ", ")
	}
}

func (w *waiter) expired(ctx context.Context) error {
	err := contract.Expired(ctx, w.name+" to be ready")
	err.Node, err.Try = w.name, "kvctl cluster logs "+w.name
	if w.lacks != "" {
		err.Msg += ": " + w.lacks
	}
	if down := w.p.down(); len(down) > 0 && 2*len(down) >= len(w.p.Nodes()) {
		return advice.Format("%v; a majority of the nodes must run", advice.Restart(down...)).On(err)
	}
	return err
}

// down returns the nodes whose processes do not run.
func (p *Procs) down() []string {
	e, err := p.Entry()
	if err != nil {
		return nil
	}
	return e.inState("down")
}

// inState returns the nodes whose processes have the State.
func (e Entry) inState(state string) (names []string) {
	for _, n := range e.Nodes {
		if n.State() == state {
			names = append(names, n.ID)
		}
	}
	return names
}

// Destroy stops every node and deletes the cluster with its data. It deletes no files if another cluster has taken
// the directory.
func (p *Procs) Destroy() error {
	e, err := p.Entry()
	if err != nil {
		return err
	}
	if err := p.Close(); err != nil {
		return err
	}
	if e.Displaced() {
		return p.registry.forget(p.name)
	}
	for _, id := range append(e.ids(), append(e.Removed, certsDir)...) {
		if err := os.RemoveAll(filepath.Join(e.Dir, id)); err != nil {
			return fmt.Errorf("localcluster: %w", err)
		}
	}
	if err := os.Remove(filepath.Join(e.Dir, entryFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("localcluster: %w", err)
	}
	_ = os.Remove(e.Dir) // fails if the directory has other files
	return p.registry.forget(p.name)
}
