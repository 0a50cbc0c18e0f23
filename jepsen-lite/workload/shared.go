package workload

import (
	"context"
	"errors"
	"fmt"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// usesDefaultClients reports whether processes of the workload share clients and name no session.
func usesDefaultClients(workload string) bool {
	return workload == "default-client" || workload == "many-groups"
}

// sharedClient is a Go client with default settings that several processes use at the same time.
type sharedClient struct {
	name   string         // in the history
	client *client.Client // nil unless the load is running
}

// sharedClients has the shared clients of a run by name.
type sharedClients map[string]*sharedClient

// clientFor returns the client that a process shares, or nil if it shares none. There are two,
// so that each reads what the other has written. With users, each team has its own two.
func (all sharedClients) clientFor(c Config, team, place int) *sharedClient {
	if !usesDefaultClients(c.Workload) && c.Workload != namedSessions || c.Workload == "many-groups" && place%3 == 2 {
		return nil
	}
	name := fmt.Sprintf("c%d", c.ProcessOffset+1+place%2)
	if c.Tokens != nil {
		name += fmt.Sprintf("-team%d", team+1)
	}
	if all[name] == nil {
		all[name] = &sharedClient{name: name}
	}
	return all[name]
}

// openShared opens the clients that the processes share. The caller must call closeShared, also after an error.
func openShared(ctx context.Context, processes []*process) (err error) {
	for _, p := range processes {
		if p.shared != nil && p.shared.client == nil {
			if p.shared.client, err = p.connect(ctx, ""); err != nil {
				return fmt.Errorf("workload: client %s: %w", p.shared.name, err)
			}
		}
	}
	return nil
}

// closeShared closes the clients that the processes share. No process may be running.
func closeShared(processes []*process) (errs error) {
	for _, p := range processes {
		if p.shared != nil && p.shared.client != nil {
			errs = errors.Join(errs, p.shared.client.Close())
			p.shared.client = nil
		}
	}
	return errs
}

// operateShared is operate for a process that shares its client. A call gets twice the timeout, because
// the client may first wait for a node that it cannot reach.
func (p *process) operateShared(ctx context.Context) {
	s := p.script.next()
	call := s.call()
	call.Process, call.Client, call.Volatile = p.id, p.shared.name, p.lossy && s.space.Mode == store.AP
	id := p.rec.Invoke(call)
	ctx, cancel := context.WithTimeout(ctx, 2*p.timeout)
	defer cancel()
	a, saw := s.send(ctx, p.shared.client)
	p.completeStep(id, s, a, saw)
}

// threads relates keys of different keyspaces and groups. It writes a post in one keyspace and then a
// reply in another, and reads them in the opposite order. Some steps use a new key, which must be served
// whatever else the client has seen.
type threads struct {
	spaces  []*scriptBase
	queued  stepQueue // steps that must follow the last one
	newKeys int
}

func newThreads(a scriptBase, keyspaces []shard.Keyspace) *threads {
	t := &threads{}
	for i := range keyspaces {
		in := a
		in.space, in.written = &keyspaces[i], i*100_000_000 // so that no two keyspaces get the same value
		t.spaces = append(t.spaces, &in)
	}
	return t
}

func (t *threads) next() step {
	if s, ok := t.queued.pop(); ok {
		return s
	}
	rng, keys := t.spaces[0].rng, t.spaces[0].keys
	posts, replies := t.spaces[rng.IntN(len(t.spaces))], t.spaces[rng.IntN(len(t.spaces))]
	n := rng.IntN(100)
	if n < 25 {
		t.newKeys++
		key := fmt.Sprintf("%s-new%d.%d", keys.prefix, posts.process, t.newKeys)
		t.queued = append(t.queued, posts.get(key, store.LevelDefault))
		return posts.put(key)
	}
	reply := keys.pick()
	post := "post-" + reply
	switch {
	case n < 50:
		t.queued = append(t.queued, replies.put(reply))
		return posts.put(post)
	case n < 56:
		if s, ok := posts.remove(post); ok {
			return s
		}
	}
	// On cp the default level is strong, which would show the post without the help of the session.
	t.queued = append(t.queued, posts.get(post, store.Causal))
	return replies.get(reply, store.LevelDefault)
}

func (t *threads) observe(s step, what observation) {
	for _, in := range t.spaces {
		if in.space == s.space {
			in.observe(s, what)
		}
	}
}
