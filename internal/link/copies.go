package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// This file applies the rules of succession.go to the processes that an endpoint meets.

// nodeState is what an endpoint knows of another node. Endpoint.mu guards it.
type nodeState struct {
	last    Run           // the incumbent, as it is on disk
	addr    string        // where this process has last met it, or ""
	storing chan struct{} // held while last is being changed
}

// stateOf returns the state of a node, and creates it if necessary. e.mu must be held.
func (e *Endpoint) stateOf(name string) *nodeState {
	if e.nodes[name] == nil {
		e.nodes[name] = &nodeState{storing: make(chan struct{}, 1)}
	}
	return e.nodes[name]
}

// incumbentOf returns the incumbent of a node, or the zero value.
func (e *Endpoint) incumbentOf(name string) Run {
	e.mu.Lock()
	defer e.mu.Unlock()
	if s := e.nodes[name]; s != nil {
		return s.last
	}
	return Run{}
}

// isPeer reports whether the process belongs to another node of this cluster.
func (e *Endpoint) isPeer(name string, who presence) bool {
	return name != e.name && who.cluster != 0 && who.cluster == e.presence().cluster
}

// isNewProcess reports whether admit needs the history of the process.
func (e *Endpoint) isNewProcess(name string, who presence) bool {
	return e.isPeer(name, who) && e.incumbentOf(name).Run != who.Run
}

// admit decides whether a process may use a name. It returns a clusterError for a process of another
// cluster, and otherwise the error of checkCopy. called reports whether that process has dialed.
func (e *Endpoint) admit(name string, who presence, called bool) error {
	if err := e.checkCluster(name, who, called); err != nil || !e.isPeer(name, who) {
		return err
	}
	return e.checkCopy(name, who)
}

// checkCopy returns a copyError for a stale process and a refusal for a duplicate. It stores a successor
// before any of its messages count.
func (e *Endpoint) checkCopy(name string, who presence) error {
	for {
		last := e.incumbentOf(name)
		if last.Run == who.Run {
			return nil
		}
		if err := e.examine(name, last, who); err != nil {
			return err
		}
		if err := e.swap(name, last, who.asRun()); err != nil {
			return err
		}
	}
}

// examine returns the error for a process that may not replace last. It stores nothing.
func (e *Endpoint) examine(name string, last Run, who presence) error {
	v := last.decide(who, false)
	if v == successor {
		v = last.decide(who, e.responds(name, last))
	}
	if v == stale {
		return copyError{name, Rejection{Lacks: last.Written, By: e.name}}
	}
	if v != duplicate {
		return nil
	}
	t := DuplicateNode{Node: name, Kept: last.Incarnation, KeptAddr: last.Addr, Refused: who.Incarnation, RefusedAddr: who.addr}
	e.mu.Lock()
	report := e.duplicateNode
	e.mu.Unlock()
	if report != nil {
		report(t)
	}
	return refusal{t, e.name}
}

// askWithin limits the question whether the incumbent runs.
const askWithin = time.Second

// responds reports whether the incumbent responds at its address. No caller's deadline applies, because it
// would make a running process look stopped.
func (e *Endpoint) responds(name string, last Run) bool {
	if last.Run == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(e.life, askWithin)
	defer cancel()
	addr, _, _ := e.Met(name)
	with, err := e.world.ask(ctx, name, cmp.Or(addr, last.Addr), last.Run)
	return err == nil && with.Run == last.Run
}

// swap durably replaces the state of a node, and resets the connections of a replaced process. It does nothing
// if the state is no longer old.
func (e *Endpoint) swap(name string, old, next Run) error {
	e.mu.Lock()
	s, remember := e.stateOf(name), e.remember
	e.mu.Unlock()
	if e.life.Err() != nil || !deadline.Acquire(e.life, s.storing) {
		return net.ErrClosed
	}
	defer func() { <-s.storing }()
	if e.incumbentOf(name) != old {
		return nil
	}
	if remember != nil {
		if err := remember(name, next); err != nil {
			return err
		}
	}
	var fenced []ownedConn
	e.mu.Lock()
	s.last = next
	if next.Run != old.Run {
		s.addr = next.Addr
		for c, with := range e.open {
			if with.cluster != 0 && with.Run == old.Run && c.RemoteAddr().String() == name {
				fenced = append(fenced, c)
			}
		}
	}
	e.mu.Unlock()
	for _, c := range fenced {
		c.shutDown(true)
	}
	return nil
}

// Wrote notes that a process has written a date to its node's directory, if it is the incumbent.
func (e *Endpoint) Wrote(node string, start, date uint64) error {
	for {
		last := e.incumbentOf(node)
		if last.Run == 0 || last.Start != start || last.Written >= date {
			return nil
		}
		next := last
		next.Written = date
		if err := e.swap(node, last, next); err != nil {
			return err
		}
	}
}

// answerAsking stores the date of an incumbent. For any other process it calls askHistory, and returns the error
// that admit would return.
func (e *Endpoint) answerAsking(node string, who presence, askHistory func() (history, error)) (err error) {
	if who.cluster == 0 && who.Run == e.presence().Run {
		select {
		case e.contested <- struct{}{}:
		default:
		}
	}
	last := e.incumbentOf(node)
	if last.Run == 0 || who.cluster == 0 || who.cluster != e.asking().cluster {
		return nil
	}
	if who.Run == last.Run {
		_ = e.Wrote(node, last.Start, who.Start) // a node whose disk fails must still say that it runs
		return nil
	}
	if who.history, err = askHistory(); err != nil {
		return err
	}
	return e.examine(node, last, who)
}

// obey expels this process if err is a peer's verdict against it. It ignores a peer that is stale itself, so that
// a copy of a cluster cannot stop the original. peer is the zero value if it is not known.
//
// A duplicate keeps running if another peer has admitted it. That peer fences the other process, so both would exit.
func (e *Endpoint) obey(err error, peer presence) {
	if r, ok := errors.AsType[refusal](err); ok && !e.hasPeerOtherThan(r.by) {
		e.Expel(r.error())
	}
	if c, ok := errors.AsType[copyError](err); ok && e.incumbentOf(c.By).decide(peer, false) != stale {
		e.mu.Lock()
		e.rejection = c.Rejection
		e.mu.Unlock()
		e.Expel(c.Err(e.name))
	}
}

// hasPeerOtherThan reports whether this process has a connection with a third node of its cluster.
func (e *Endpoint) hasPeerOtherThan(name string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	for c, with := range e.open {
		if peer := c.RemoteAddr().String(); with.cluster != 0 && peer != name && peer != e.name {
			return true
		}
	}
	return false
}

// admitBoth lets both ends of a connection in memory decide about each other.
func (e *Endpoint) admitBoth(dialer *Endpoint) error {
	err := e.admit(dialer.name, dialer.presence(), true)
	dialer.obey(err, e.presence())
	if err == nil || errors.As(err, new(clusterError)) { // the dialer refuses it, too
		err = cmp.Or(dialer.admit(e.name, e.presence(), false), err)
		e.obey(err, dialer.presence())
	}
	return err
}

// refusal is the error for a duplicate.
type refusal struct {
	DuplicateNode
	by string // the peer
}

func (r refusal) Error() string { return r.error().Error() }
func (r refusal) Unwrap() error { return r.error() }

// copyError is the error for a stale process.
type copyError struct {
	node string
	Rejection
}

func (c copyError) Error() string { return c.Err(c.node).Error() }
func (c copyError) Unwrap() error { return c.Err(c.node) }

// Err returns the error for the node whose directory was rejected.
func (r Rejection) Err(node string) *store.Error {
	return &store.Error{
		Code: store.Denied, Op: "start", Node: node,
		Msg: fmt.Sprintf("the data directory is an old copy, or a copy has replaced it: %s knows that %s ran on another directory at %s, so votes and acknowledged writes may be missing here",
			cmp.Or(r.By, "another node"), node, time.UnixMilli(int64(r.Lacks)).UTC().Format(time.RFC3339)),
		Try: fmt.Sprintf("run %s on that directory, and keep this one, which may have the only copy of some writes. If that one is lost or rejected, too, kvctl doctor, with the other nodes as seeds, says whether they have the data and how to replace %[1]s. To restore copies of all nodes, stop all originals first", node),
	}
}
