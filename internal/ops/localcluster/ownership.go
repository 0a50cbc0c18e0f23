package localcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/sys/oserr"
	"github.com/dialkv/dialkv/store"
)

// Users copy and move the directories of clusters. A copy has the ID, the certificates and the addresses of its
// original, so none of these tells the two apart. A cluster therefore owns an address only while the process in its
// entry runs, and a directory only while the entryFile there describes no other cluster.

// dialOwn connects to an address of the cluster over TCP. It is a client.Config.Dial.
func (p *Procs) dialOwn(ctx context.Context, _, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return p.ifOwn(conn, addr)
}

// ifOwn returns conn, a new connection to addr. If the node with that address is down, another process has accepted
// the connection. ifOwn then closes it and returns Unavailable.
func (p *Procs) ifOwn(conn net.Conn, addr string) (net.Conn, error) {
	e, err := p.Entry()
	if i := slices.IndexFunc(e.Nodes, func(n Process) bool { return n.Listen == addr }); i >= 0 && !e.Nodes[i].alive() {
		err = &store.Error{Code: store.Unavailable, Node: e.Nodes[i].ID, Msg: "the node is down, and another process has its address " + addr}
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// checkOwnership returns an error if no node may be started: the cluster has left its directory, or a copy runs, which
// the node would join. The caller holds the registry's lock.
func (e Entry) checkOwnership() error {
	if err := e.checkDirectory(); err != nil {
		return err
	}
	inUse := func(addr string) bool { return oserr.AddressInUse(tryBind(addr)) }
	for _, n := range e.Nodes {
		// An unrelated program may have one of the ports. That stops only this node.
		if !n.alive() && inUse(n.Listen) && inUse(n.Gossip) {
			return &store.Error{
				Code: store.Invalid, Try: "stop that process first; a cluster and its copy have the same ports, and cannot run together",
				Msg: fmt.Sprintf("another process has the addresses of %s (%s); no node was started", n.ID, n.Listen),
			}
		}
	}
	return nil
}

// checkDirectory returns NotFound if the cluster's directory is missing or holds another cluster.
func (e Entry) checkDirectory() error {
	if _, err := os.Stat(e.Dir); e.Founded && errors.Is(err, fs.ErrNotExist) || e.Displaced() {
		return &store.Error{
			Code: store.NotFound, Msg: fmt.Sprintf("cluster %s is no longer in %s", e.Name, e.Dir),
			Try: fmt.Sprintf("kvctl cluster start --name %s --dir DIR if it was moved, or else kvctl cluster destroy --name %[1]s", e.Name),
		}
	}
	return nil
}

// Displaced reports whether the cluster's directory now holds another cluster.
func (e Entry) Displaced() bool {
	there, err := readEntry(filepath.Join(e.Dir, entryFile))
	return err == nil && !e.sameCluster(there)
}

// isIn reports whether dir holds the cluster or a copy of it.
func (e Entry) isIn(dir string) bool {
	there, err := readEntry(filepath.Join(dir, entryFile))
	return err == nil && e.sameCluster(there)
}

// sameCluster compares names and addresses, because the ID is in the data of the nodes, which may be damaged.
func (e Entry) sameCluster(other Entry) bool {
	return e.Name == other.Name && slices.ContainsFunc(other.Nodes, func(n Process) bool { return e.hasAddress(n.Listen) })
}

// directory returns the directory of the cluster to start. If the cluster was moved there, it updates the entry.
func (r *Registry) directory(e *Entry, cfg StartConfig) (string, error) {
	dir, err := filepath.Abs(cmp.Or(cfg.Dir, e.Dir, r.DataDir(cfg.Name)))
	if err != nil {
		return "", fmt.Errorf("localcluster: %w", err)
	}
	exists := &store.Error{Code: store.AlreadyExists, Msg: fmt.Sprintf("cluster %s is in %s", e.Name, e.Dir)}
	switch {
	case e.Dir == "" || e.Dir == dir || sameFile(e.Dir, dir):
	case !e.isIn(dir):
		exists.Try = "another --name, or kvctl cluster destroy --name " + e.Name
		return "", cmp.Or(e.checkDirectory(), error(exists))
	case e.isIn(e.Dir):
		exists.Msg += ", and " + dir + " is a copy"
		exists.Try = "kvctl cluster stop --name " + e.Name + ", then this command with another KV_HOME"
		return "", exists
	case slices.ContainsFunc(e.Nodes, Process.alive):
		return "", &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("cluster %s was moved from %s while it was running", e.Name, e.Dir),
			Try: "kvctl cluster stop --name " + e.Name + ", then this command again",
		}
	}
	e.Dir = dir
	return dir, nil
}

// read reads the entry of a cluster. If the registry was copied together with the cluster's default directory, the
// file names the directory and the processes of the original. read then returns the entry of the copy.
//
// If the file system ignores case, the file may belong to another cluster. read then returns AlreadyExists.
func (r *Registry) read(name string) (Entry, error) {
	e, err := readEntry(r.file(name))
	if e.Name != name && strings.EqualFold(e.Name, name) {
		return Entry{}, &store.Error{
			Code: store.AlreadyExists, Try: "--name " + e.Name + ", or another name",
			Msg: fmt.Sprintf("there is a cluster %s, and this file system cannot tell %s from it", e.Name, name),
		}
	}
	own, original := r.DataDir(name), &Registry{dir: filepath.Dir(filepath.Dir(e.Dir))}
	if err != nil || e.Dir != original.DataDir(name) || sameFile(e.Dir, own) || !e.isIn(own) {
		return e, err
	}
	if _, err := os.Stat(original.file(name)); err == nil {
		e.Dir = own
		for i := range e.Nodes {
			e.Nodes[i].Started = ""
		}
	}
	return e, nil
}

// checkNodeDirectory returns AlreadyExists if a new node would get the directory of another, because the file system
// ignores case or a final dot.
func (e Entry) checkNodeDirectory(name string) error {
	for _, id := range append(e.ids(), e.Removed...) {
		if sameFile(filepath.Join(e.Dir, id), filepath.Join(e.Dir, name)) {
			return &store.Error{
				Code: store.AlreadyExists, Node: name, Try: "another name",
				Msg: fmt.Sprintf("this file system cannot tell the directory of %s from that of %s", name, id),
			}
		}
	}
	return nil
}

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
