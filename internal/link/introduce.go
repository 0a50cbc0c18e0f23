package link

import (
	"context"
	"fmt"

	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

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
	// Outsider is called once for each process of another cluster or an older release, when a connection
	// with it is refused. It may be nil and must not wait.
	Outsider func(Outsider)
}

// Recall sets the processes that an earlier process of this node has met, as Remember has stored
// them. It must be called before Introduce.
func (e *Endpoint) Recall(runs map[string]Run) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for name, run := range runs {
		e.stateOf(name).last = run
	}
}

// Prepare lets the process call Ask before Introduce, and answer others that do so. Of i it uses Cluster, Follows, Gaps
// and Resolve. Recall must have been called.
func (e *Endpoint) Prepare(i Introduction) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asker.cluster, e.asker.history = clusterNumber(i.Cluster), history{i.Follows, i.Gaps}
	e.resolve = i.Resolve
	if !wake.Closed(e.prepared) {
		close(e.prepared)
	}
}

// Ask contacts a node without being admitted by it. A node that would not admit the process expels it.
// A node that has admitted it stores the date of SetDate.
func (e *Endpoint) Ask(ctx context.Context, node string) error {
	ctx, cancel := e.life.join(ctx)
	defer cancel()
	e.mu.Lock()
	resolve := e.resolve
	e.mu.Unlock()
	address, _, ok := resolve(node)
	if !ok {
		return &store.Error{Code: store.Unavailable, Node: e.name, Msg: fmt.Sprintf("no address is known for node %q", node)}
	}
	_, err := e.world.ask(ctx, node, address, 0)
	return err
}

// Accepts is Ask at a given address. It reports whether the node has compared the directory with its
// incumbent, and would admit the process.
func (e *Endpoint) Accepts(ctx context.Context, node, address string) bool {
	ctx, cancel := e.life.join(ctx)
	defer cancel()
	with, err := e.world.ask(ctx, node, address, 0)
	return err == nil && with.examined
}

// SetDate sets the last date that this process has written to its directory.
func (e *Endpoint) SetDate(date uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asker.Start = date
}

// asking returns the presence that this process sends on a connection of the kind Asking. Its Start is the last
// date of the directory, or 0 before Introduce.
func (e *Endpoint) asking() presence {
	e.mu.Lock()
	defer e.mu.Unlock()
	p := e.asker
	p.Run, p.addr = e.own.Run, e.addr
	return p
}

// question returns the presence that transport.ask sends.
func (e *Endpoint) question(seeks uint64) presence {
	if seeks != 0 {
		return presence{Incarnation: Incarnation{Run: seeks}}
	}
	return e.asking()
}

// Contested returns a channel that receives when a peer has asked for this process, because another one uses
// its name. The process should then write a date, which makes the other directory stale.
func (e *Endpoint) Contested() <-chan struct{} { return e.contested }

// Introduce sets how this process introduces itself. Connections to nodes that were told another
// cluster, or none, end.
func (e *Endpoint) Introduce(i Introduction) {
	e.SetDate(i.Start)
	e.Prepare(i)
	var outdated []ownedConn
	e.mu.Lock()
	e.own.cluster, e.own.Start = clusterNumber(i.Cluster), i.Start
	e.own.history = history{i.Follows, i.Gaps}
	e.duplicateNode, e.onOutsider, e.remember = i.DuplicateNode, i.Outsider, i.Remember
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

// Expelled returns a channel that is closed when another node has refused this process, because it is
// stale or a duplicate. The endpoint has then ended, as after Kill.
func (e *Endpoint) Expelled() <-chan struct{} { return e.expelled }

// Err returns why the process was expelled, as a *store.Error, or nil.
func (e *Endpoint) Err() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.why
}

// Rejection returns the rejection for which the process was expelled, or the zero value.
func (e *Endpoint) Rejection() Rejection {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.rejection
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
