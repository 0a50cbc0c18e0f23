package membership

import (
	"context"
	"math/rand/v2"
	"sync"

	"github.com/hashicorp/memberlist"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// joinsAtOnce is how many missing peers are tried in a round. One successful join brings all
// others, but some peers may be dead.
const joinsAtOnce = 3

// rejoin looks for missing peers at once and then every few seconds.
func (m *Members) rejoin(ctx context.Context, list *memberlist.Memberlist) {
	for {
		var round sync.WaitGroup
		for _, name := range m.missing() {
			// After an error, the next round tries again.
			round.Go(func() { _, _ = list.Join([]string{joinAddress(name)}) })
		}
		round.Wait()
		if mutant.JoinOnlyOnce {
			return
		}
		if sleep.For(ctx, m.cfg.Profile.round()) != nil {
			return
		}
	}
}

// missing returns some random peers that are not members.
func (m *Members) missing() []string {
	var names []string
	for _, name := range m.cfg.Peers() {
		if name != m.cfg.Endpoint.Name() && !m.view.has(name) {
			names = append(names, name)
		}
	}
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:min(len(names), joinsAtOnce)]
}

// announce calls the functions of Events, outside memberlist's locks. It does not report a member
// that left and returned in between.
func (m *Members) announce(ctx context.Context) {
	known := map[string]Member{}
	for {
		changed := m.Changed()
		now := map[string]Member{}
		for _, member := range m.List() {
			if member.Name == m.cfg.Endpoint.Name() {
				continue
			}
			now[member.Name] = member
			if before, ok := known[member.Name]; !ok || !before.equal(member) {
				m.cfg.Events.Joined(member)
			}
		}
		for name, member := range known {
			if _, ok := now[name]; !ok {
				m.cfg.Events.Left(member)
			}
		}
		known = now
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
