package localcluster

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/store"
)

// Add starts one more process. If the process does not become ready, it keeps running and stays in
// the registry, because the cluster may have admitted it.
func (p *Procs) Add(ctx context.Context, name string) (string, error) {
	var added Process
	err := p.registry.update(p.name, func(e *Entry) error {
		if !e.Founded || !slices.ContainsFunc(e.Nodes, Process.alive) {
			return &store.Error{Code: store.Unavailable, Msg: "cluster " + e.Name + " does not run", Try: "kvctl cluster start --name " + e.Name}
		}
		if name == "" {
			name = nextName(append(e.ids(), e.Removed...))
		}
		if err := checkNew(name, e.ids(), e.Removed); err != nil {
			return err
		}
		if err := cmp.Or(e.checkNodeDirectory(name), e.checkOwnership()); err != nil {
			return err
		}
		placed, err := p.place(*e, name)
		if err != nil {
			return err
		}
		e.Nodes = append(e.Nodes, placed...)
		added = placed[0]
		if err := e.spawn(p.command, p.env, &added); err != nil {
			return err
		}
		e.Nodes[len(e.Nodes)-1] = added
		return e.keepCopy()
	})
	if err != nil {
		return "", err
	}
	p.mu.Lock()
	p.nodes = append(p.nodes, name)
	p.mu.Unlock()
	e, err := p.Entry()
	if err != nil {
		return "", err
	}
	if err := p.await(ctx, name, 0, e.Faults); err != nil {
		try := advice.Format("kvctl cluster logs %s; then %v; kvctl doctor says whether it can be removed", name, advice.Restart(name))
		return "", try.On(store.AsError(err))
	}
	return name, awaitVote(ctx, p, name)
}

// Remove takes a node out of the cluster, ends its process, and removes it from the registry. Its
// directory stays.
func (p *Procs) Remove(ctx context.Context, name string, dead bool, progress func(string)) ([]string, error) {
	if !slices.Contains(p.Nodes(), name) {
		return Retire(ctx, p, name, dead, progress)
	}
	e, n, err := p.lookup(name)
	if err == nil {
		err = e.checkDirectory()
	}
	if err != nil {
		return nil, err
	}
	moved, err := Retire(ctx, p, name, dead, progress)
	if err != nil && !errors.Is(err, store.NotFound) { // the cluster never admitted the node
		return nil, err
	}
	if err := n.end(); err != nil {
		return moved, err
	}
	err = p.registry.update(p.name, func(e *Entry) error {
		e.Nodes = slices.DeleteFunc(e.Nodes, func(n Process) bool { return n.ID == name })
		e.Removed = append(e.Removed, name)
		return e.keepCopy()
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nodes = slices.DeleteFunc(p.nodes, func(id string) bool { return id == name })
	if conn := p.conns[name]; conn != nil {
		_ = conn.Close() // fails only if it was closed before
		delete(p.conns, name)
	}
	return moved, err
}
