package link

import (
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// A node is one process. A process on a copy of another's data directory would vote and acknowledge
// a second time under the same name. So each endpoint remembers which process uses a name, and if
// another one appears, it finds out whether both live.
//
// After a restart there is another process, too, but the old one has ended before the new one
// speaks. So the old one is asked, at its address, after the new one has spoken: if it answers,
// both live. Nothing else proves that. A connection may be of a process that has ended since it
// dialed, so before the known process is replaced, the new one has to answer a question, too.
//
// All endpoints refuse the same process, the one that was started later. It learns that from the
// first member that knows the other, and sends nothing from then on.

// askWithin limits the question whether a process exists. An unreachable process counts as stopped,
// and is asked again when it reconnects.
const askWithin = time.Second

// Introduction describes a node's process to others, besides its name.
type Introduction struct {
	Cluster string // "" as long as it belongs to none
	Start   uint64 // orders the node's runs: above that of every run before this one
	// Follows is the last date in the node's directory before this start; 0 if there was none.
	Follows uint64
	// Gaps are the latest gaps of the directory, at most MaxGaps.
	Gaps []Gap
	// Remember stores the last process that was met of another node, and returns when that is
	// durable. If it fails, the process is refused. It may be nil.
	Remember func(node string, run Run) error
	// Resolve returns the addresses of a node, like Config.Resolve, for an endpoint in memory.
	Resolve func(name string) (addr, gossip string, ok bool)
	// DuplicateNode is called when one of two processes of a node was refused. It may be nil and
	// must not wait.
	DuplicateNode func(DuplicateNode)
	// OtherCluster is called once for each process of another cluster, when a connection with it is
	// refused. It may be nil and must not wait.
	OtherCluster func(OtherCluster)
}

// Introduce sets how this process introduces itself. Connections to nodes that were told another
// cluster, or none, end.
func (e *Endpoint) Introduce(i Introduction) {
	e.SetDate(i.Start)
	e.Prepare(i)
	var outdated []ownedConn
	e.mu.Lock()
	e.own.cluster, e.own.Start = clusterNumber(i.Cluster), i.Start
	e.own.history = history{i.Follows, i.Gaps}
	e.duplicateNode, e.otherCluster, e.remember = i.DuplicateNode, i.OtherCluster, i.Remember
	for c, with := range e.open {
		if with.outdated(e.own.cluster) {
			outdated = append(outdated, c)
		}
	}
	if !wake.Closed(e.introduced) {
		close(e.introduced)
	}
	e.mu.Unlock()
	for _, c := range outdated {
		c.shutDown(true)
	}
}

// Expelled returns a channel that is closed when another node has refused this process, because an
// earlier one runs under the same name, or because it runs on an old copy of its directory. The
// endpoint has then ended, as after Kill.
func (e *Endpoint) Expelled() <-chan struct{} { return e.expelled }

// Err returns why the process was expelled, as a *store.Error, or nil.
func (e *Endpoint) Err() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.why
}

// Expel ends the endpoint, because this process must not be a member of its cluster. The process sends
// nothing more. Err returns why.
func (e *Endpoint) Expel(why *store.Error) {
	e.mu.Lock()
	first := e.why == nil
	if first {
		e.why = why
	}
	e.mu.Unlock()
	if first {
		close(e.expelled)
		e.end(true)
	}
}

// presence returns how this process introduces itself.
func (e *Endpoint) presence() presence {
	e.mu.Lock()
	defer e.mu.Unlock()
	p := e.own
	p.addr = e.addr
	return p
}

// maxKnown limits the names that are remembered. Any can be forgotten: then the next process of
// that name is accepted.
const maxKnown = 1024

// rival returns the other process that is known under the name.
func (e *Endpoint) rival(name string, who presence) (other presence, met bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	known, ok := e.known[name]
	if name == e.name {
		known, ok = e.own, true
		known.addr = e.addr
	}
	return known, ok && who.rivals(known)
}

// note makes the process the known one of its name. It returns false if there is a rival.
func (e *Endpoint) note(name string, who presence) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if name == e.name || who.cluster == 0 || who.cluster != e.own.cluster {
		return true
	}
	if known, ok := e.known[name]; ok && who.rivals(known) {
		return false
	}
	if len(e.known) >= maxKnown {
		for other := range e.known {
			delete(e.known, other)
			break
		}
	}
	e.known[name] = who
	return true
}

// refusal is the error for a process that is, or may be, the later of two.
type refusal struct{ DuplicateNode }

func (r refusal) Error() string { return r.error().Error() }
func (r refusal) Unwrap() error { return r.error() }

// admit decides whether a process may use a name. It returns a clusterError for a process of
// another cluster, a refusal for the later of two, and a copyError for one on an old copy of its
// directory. alive asks the process itself. It is nil if this node has dialed, because the process
// has just answered.
func (e *Endpoint) admit(ctx context.Context, name string, who presence, alive func() error) error {
	if err := e.checkCluster(name, who, alive != nil); err != nil {
		return err
	}
	for {
		known, met := e.rival(name, who)
		if !met {
			if err := e.checkCopy(name, who); err != nil {
				return err
			}
			if e.note(name, who) {
				return nil
			}
			continue // another was met meanwhile
		}
		if name == e.name {
			return e.meetSelf(known, who, alive)
		}
		if !e.isAlive(ctx, name, known) {
			if err := e.checkCopy(name, who); err != nil {
				return err
			}
			if e.replaceKnown(name, known, who) {
				return nil
			}
			continue // another has meanwhile
		}
		if alive != nil {
			if err := alive(); err != nil {
				return err
			}
		}
		if who.before(known.Incarnation) {
			if err := e.checkCopy(name, who); err != nil {
				return err
			}
			if !e.replaceKnown(name, known, who) {
				continue
			}
		}
		if t := e.decideDuplicate(name, known, who); t.Refused == who.Incarnation {
			return refusal{t}
		}
		return nil
	}
}

// meetSelf handles a process with this node's own name.
func (e *Endpoint) meetSelf(own, who presence, alive func() error) error {
	if alive != nil {
		if err := alive(); err != nil {
			return err
		}
	}
	t := e.decideDuplicate(e.name, own, who)
	if t.Refused == own.Incarnation {
		e.Expel(t.error())
	}
	return refusal{t}
}

// decideDuplicate returns which of the two stays.
func (e *Endpoint) decideDuplicate(name string, a, b presence) DuplicateNode {
	if b.before(a.Incarnation) {
		a, b = b, a
	}
	t := DuplicateNode{Node: name, Kept: a.Incarnation, KeptAddr: a.addr, Refused: b.Incarnation, RefusedAddr: b.addr}
	e.mu.Lock()
	hears := e.duplicateNode
	e.mu.Unlock()
	if hears != nil {
		hears(t)
	}
	return t
}

// isAlive reports whether the known process answers.
func (e *Endpoint) isAlive(ctx context.Context, name string, known presence) bool {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	run, err := e.world.ask(ctx, name, known.addr)
	return err == nil && run == known.Run
}

// replaceKnown replaces the known process by another and closes its connections, so that it has to
// introduce itself again. It returns false if the known process has changed.
func (e *Endpoint) replaceKnown(name string, known, who presence) bool {
	var old []ownedConn
	e.mu.Lock()
	now := e.known[name]
	ok := now.Run == known.Run || now.Run == who.Run
	if ok {
		e.known[name] = who
		for c, with := range e.open {
			if with.Run == known.Run && c.RemoteAddr().String() == name {
				old = append(old, c)
			}
		}
	}
	e.mu.Unlock()
	for _, c := range old {
		c.shutDown(true)
	}
	return ok
}

// admitBoth lets both ends of a connection in memory decide about each other.
func (e *Endpoint) admitBoth(ctx context.Context, dialer *Endpoint) error {
	lives := func() error {
		if dialer.life.Err() != nil {
			return net.ErrClosed
		}
		return nil
	}
	err := e.admit(ctx, dialer.name, dialer.presence(), lives)
	if r, ok := errors.AsType[refusal](err); ok && r.Node == dialer.name {
		dialer.Expel(r.error())
	}
	if c, ok := errors.AsType[copyError](err); ok {
		dialer.expelCopy(c)
	}
	if err == nil || errors.As(err, new(clusterError)) { // the dialer refuses it, too
		err = cmp.Or(dialer.admit(ctx, e.name, e.presence(), nil), err)
		if c, ok := errors.AsType[copyError](err); ok {
			e.expelCopy(c)
		}
	}
	return err
}
