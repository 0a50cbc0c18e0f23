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

// Outsider describes a process of another cluster, or of an older release, with which a connection was refused.
type Outsider struct {
	Node   string // the name of the process in its own cluster
	Addr   string // where it listens, or ""
	Called bool   // it dialled this node; otherwise this node dialled it
	Older  bool   // it belongs to this cluster, and runs an older release: see SetStrict
}

// Err returns what is wrong and what an operator can do. self is the name of the node that refused
// the connection.
func (o Outsider) Err(self string) *store.Error {
	e := &store.Error{Code: store.Denied, Op: "connect", Node: self}
	if o.Older {
		e.Msg = fmt.Sprintf("node %s at %s runs an older release, which cannot take part in a cluster of version 7", o.Node, o.Addr)
		e.Try = fmt.Sprintf("stop %s, and start it with this release on the same data directory", o.Node)
		return e
	}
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

// outsider is what an endpoint remembers of a process that it has refused.
type outsider struct {
	Outsider
	run  uint64
	last time.Time // when a connection with it was refused last
}

// checkCluster returns a clusterError if the process belongs to another cluster than this one.
// called reports whether that process has dialed.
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
	e.mu.Unlock()
	return clusterError{e.refuse(Outsider{Node: name, Addr: who.addr, Called: called}, who.Run)}
}

// refuse records that a process is refused, and returns the error for it. It calls Introduction.Outsider for the
// first refusal of a process.
func (e *Endpoint) refuse(o Outsider, run uint64) *store.Error {
	e.mu.Lock()
	known, met := e.outsiders[o.Node]
	if !met && len(e.outsiders) >= maxKnown {
		for other := range e.outsiders {
			delete(e.outsiders, other)
			break
		}
	}
	e.outsiders[o.Node] = outsider{o, run, time.Now()}
	report := e.onOutsider
	e.mu.Unlock()
	if report != nil && (!met || known.run != run) {
		report(o)
	}
	return o.Err(e.name)
}

// outsiderMemory is how long Outsiders lists a process after it was refused.
const outsiderMemory = time.Minute

// Outsiders returns the processes that were refused within the last minute,
// in the order of their names.
func (e *Endpoint) Outsiders() []Outsider {
	e.mu.Lock()
	defer e.mu.Unlock()
	var list []Outsider
	for _, o := range e.outsiders {
		if time.Since(o.last) < outsiderMemory {
			list = append(list, o.Outsider)
		}
	}
	slices.SortFunc(list, func(a, b Outsider) int { return strings.Compare(a.Node, b.Node) })
	return list
}

// RefusedAsOlder reports whether Outsiders has the node because it runs an older release.
func (e *Endpoint) RefusedAsOlder(node string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	o := e.outsiders[node]
	return o.Older && time.Since(o.last) < outsiderMemory
}
