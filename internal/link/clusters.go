package link

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// A name and an address do not identify the cluster of a process. A node whose disk is not mounted
// starts a new cluster under its old name, and an address may be given to a node of another
// cluster. So both ends of a connection compare their clusters, and refuse it if they differ. A
// process without a cluster is admitted, because it holds no data. Its connections end when it
// joins a cluster, and both ends compare again.

// OtherCluster describes a process of another cluster with which a connection was refused.
type OtherCluster struct {
	Node   string // the name of the process in its own cluster
	Addr   string // where it listens, or ""
	Called bool   // it dialled this node; otherwise this node dialled it
}

// Err returns what is wrong and what an operator can do. self is the name of the node that refused
// the connection.
func (o OtherCluster) Err(self string) *store.Error {
	e := &store.Error{Code: store.Denied, Op: "connect", Node: self}
	if o.Called {
		e.Msg = fmt.Sprintf("node %s at %s belongs to another cluster and expects a member %s here", o.Node, o.Addr, self)
		e.Try = fmt.Sprintf("if %s is a member of that cluster, stop it, check that its data directory is mounted, and start it again", self)
		return e
	}
	e.Msg = fmt.Sprintf("the node at %s is %s of another cluster, not the member %s of this one", o.Addr, o.Node, o.Node)
	e.Try = fmt.Sprintf("on the machine of %s, stop the node, check that its data directory is mounted, and start it again", o.Node)
	return e
}

// clusterError is the error for a process of another cluster.
type clusterError struct{ err *store.Error }

func (c clusterError) Error() string { return c.err.Error() }
func (c clusterError) Unwrap() error { return c.err }

// errOtherCluster reports that the process that was asked belongs to another cluster.
var errOtherCluster = errors.New("link: the node belongs to another cluster")

// maxKnown limits the names in a table from which any may be dropped.
const maxKnown = 1024

// outsider is what an endpoint remembers of a process of another cluster.
type outsider struct {
	presence
	called bool
	last   time.Time // when a connection with it was refused last
}

// checkCluster returns a clusterError if the process belongs to another cluster than this one.
// called reports whether that process has dialed. Introduction.OtherCluster is called for the first
// refusal of a process.
func (e *Endpoint) checkCluster(name string, who presence, called bool) error {
	e.mu.Lock()
	own := e.own.cluster
	if own == 0 || who.cluster == 0 || own == who.cluster || mutant.M49 {
		if own == who.cluster {
			delete(e.outsiders, name)
		}
		e.mu.Unlock()
		return nil
	}
	known, met := e.outsiders[name]
	if !met && len(e.outsiders) >= maxKnown {
		for other := range e.outsiders {
			delete(e.outsiders, other)
			break
		}
	}
	e.outsiders[name] = outsider{presence: who, called: called, last: time.Now()}
	report := e.otherCluster
	e.mu.Unlock()
	other := OtherCluster{Node: name, Addr: who.addr, Called: called}
	if report != nil && (!met || known.Run != who.Run) {
		report(other)
	}
	return clusterError{other.Err(e.name)}
}

// outsiderMemory is how long OtherClusters lists a process after it was refused.
const outsiderMemory = time.Minute

// OtherClusters returns the processes of other clusters that were refused within the last minute,
// in the order of their names.
func (e *Endpoint) OtherClusters() []OtherCluster {
	e.mu.Lock()
	defer e.mu.Unlock()
	var list []OtherCluster
	for name, o := range e.outsiders {
		if time.Since(o.last) < outsiderMemory {
			list = append(list, OtherCluster{Node: name, Addr: o.addr, Called: o.called})
		}
	}
	slices.SortFunc(list, func(a, b OtherCluster) int { return strings.Compare(a.Node, b.Node) })
	return list
}
