package localcluster

import "github.com/dialkv/dialkv/internal/link"

// SetClientFaults replaces the rules for the links between nodes and the clients that Client and
// Outside configure. In these rules the name of each client is link.Client. Other links are not
// affected.
func (m *Memory) SetClientFaults(rules []link.Rule) error { return m.clients.Set(rules) }

// HeldOfClients returns how many reads, writes and dials of clients these rules have held back.
func (m *Memory) HeldOfClients() uint64 { return heldBy(m.clients) }

// SetClientFaults replaces the rules for the links between nodes and the clients that Client has
// opened in this process. In these rules the name of each client is link.Client. Other links are
// not affected.
func (p *Procs) SetClientFaults(rules []link.Rule) error { return p.clients.Set(rules) }

// HeldOfClients returns how many reads, writes and dials of clients these rules have held back.
func (p *Procs) HeldOfClients() uint64 { return heldBy(p.clients) }

func heldBy(rules *link.Rules) uint64 {
	held, _ := rules.Counts()
	return held
}
