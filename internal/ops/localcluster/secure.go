package localcluster

import (
	"context"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/server/node"
)

// Secure gives certificates to a cluster that has none, while clients use it. It restarts one node
// after the other with a certificate, and then once more, so that nodes accept only nodes with TLS.
// Nodes that are down are started first. After an error Secure can be called again, and restarts only
// those nodes that are left. progress is called with each step.
func (p *Procs) Secure(ctx context.Context, progress func(string)) error {
	err := p.startMissing(ctx)
	if err != nil && len(p.down()) > 0 {
		err = p.startMissing(ctx) // a node that an interrupted Secure had told to stop has ended since
	}
	if err == nil {
		err = p.createCerts(ctx)
	}
	if err == nil {
		err = p.restartAccepting(ctx, node.AcceptPlainAll, func(name string) { progress(name + " has a certificate") })
	}
	if err == nil {
		err = p.restartAccepting(ctx, node.AcceptPlainClients, func(name string) { progress(name + " accepts only nodes with certificates") })
	}
	return err
}

// startMissing starts the nodes that are down, and waits until all nodes are ready.
func (p *Procs) startMissing(ctx context.Context) error {
	err := p.registry.update(p.name, func(e *Entry) error {
		_, err := e.spawnMissing(p.command, p.env)
		return err
	})
	if err != nil {
		return err
	}
	return p.awaitAll(ctx, nil, false)
}

// createCerts creates the CA of the cluster that runs, and the certificate of its user.
func (p *Procs) createCerts(ctx context.Context) error {
	e, err := p.Entry()
	if err != nil || e.AcceptPlain != "" {
		return err
	}
	s, err := clusterstate.Status(ctx, p, e.Nodes[0].ID, askWait)
	if err != nil {
		return err
	}
	return e.createCerts(s.GetCluster())
}

// restartAccepting makes accept the value of --accept-plain for all nodes, and restarts those that run
// with another one. It does nothing if the cluster is further than that.
func (p *Procs) restartAccepting(ctx context.Context, accept string, restarted func(node string)) error {
	var left []string
	err := p.registry.update(p.name, func(e *Entry) error {
		if accept == node.AcceptPlainAll && e.AcceptPlain == node.AcceptPlainClients {
			return nil
		}
		e.AcceptPlain = accept
		for _, n := range e.Nodes {
			if n.AcceptPlain != accept {
				left = append(left, n.ID)
			}
		}
		return e.keepCopy()
	})
	for _, name := range left {
		if err != nil {
			return err
		}
		if err = p.Restart(ctx, name); err == nil {
			restarted(name)
		}
	}
	return err
}
