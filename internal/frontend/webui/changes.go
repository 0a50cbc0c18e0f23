package webui

import (
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// logEntry is a line in the log of the page.
type logEntry struct {
	T     float64 `json:"t"`
	Kind  string  `json:"kind"` // net, node, leader, note
	Text  string  `json:"text"`
	Node  string  `json:"node,omitempty"`
	Began bool    `json:"began,omitempty"` // a fault of this kind on this node begins
	Ended bool    `json:"ended,omitempty"`
}

func (p *Page) log(e logEntry) {
	e.T = millis(time.Now())
	p.broker.publish("log", e)
}

// reportChanges logs the differences between s and the previous poll, whatever caused them. It also
// adds changes of link faults to the history for the checkers.
func (p *Page) reportChanges(s *state) {
	was := p.previous.state
	if was == nil {
		was = &state{Nodes: s.Nodes, Keyspaces: s.Keyspaces}
	}
	if s.Net != was.Net {
		p.reportLinks(s, was)
	}
	for _, n := range s.Nodes {
		i := slices.IndexFunc(was.Nodes, func(o nodeState) bool { return o.ID == n.ID })
		if i < 0 {
			p.log(logEntry{Kind: "node", Node: n.ID, Text: n.ID + " has joined"})
		} else {
			p.reportNode(n, was.Nodes[i])
		}
	}
	for _, k := range s.Keyspaces {
		i := slices.IndexFunc(was.Keyspaces, func(o keyspaceState) bool { return o.ID == k.ID })
		switch {
		case i < 0 && slices.ContainsFunc(was.Nodes, nodeState.unreachable): // such a node may have had it all along
			p.log(logEntry{Kind: "note", Text: "keyspace " + k.Name + " was found"})
		case i < 0:
			p.log(logEntry{Kind: "note", Text: "keyspace " + k.Name + " was created"})
		default:
			p.reportLeaders(k, was.Keyspaces[i])
		}
	}
}

func (p *Page) reportLinks(s, was *state) {
	if was.Net != "" {
		p.opLog.fault("partition", history.End, was.Net)
	}
	if s.Net != "" {
		p.opLog.fault("partition", history.Begin, s.Net)
	}
	p.log(logEntry{Kind: "net", Text: s.Links, Began: s.Net != "", Ended: s.Net == ""})
}

func (p *Page) reportNode(n, was nodeState) {
	gone := n.unreachable()
	if n.State != was.State {
		text := n.ID + " is " + n.State
		if len(n.Reasons) > 0 {
			text += ": " + n.Reasons[0]
		}
		if gone {
			text = n.ID + " is not responding"
		}
		p.log(logEntry{Kind: "node", Node: n.ID, Text: text, Began: gone, Ended: !gone})
	}
	if n.SkewMS != was.SkewMS && !gone && !was.unreachable() {
		how := "correct"
		if ahead := time.Duration(n.SkewMS * float64(time.Millisecond)); ahead > 0 {
			how = ahead.String() + " ahead"
		} else if ahead < 0 {
			how = (-ahead).String() + " behind"
		}
		p.log(logEntry{Kind: "note", Node: n.ID, Text: "the clock of " + n.ID + " is " + how})
	}
}

func (p *Page) reportLeaders(k, was keyspaceState) {
	for _, g := range k.Groups {
		i := slices.IndexFunc(was.Groups, func(o groupState) bool { return o.Shard == g.Shard })
		if i < 0 || g.Leader == was.Groups[i].Leader && g.Term == was.Groups[i].Term {
			continue
		}
		name := k.Name
		if len(k.Groups) > 1 {
			name = fmt.Sprintf("group %d of %s", g.Shard, k.Name)
		}
		switch {
		case g.Leader == "" && p.cfg.From != "": // the nodes that it cannot reach may have one
			p.log(logEntry{Kind: "leader", Text: p.cfg.From + " reaches no leader of " + name})
		case g.Leader == "":
			p.log(logEntry{Kind: "leader", Text: name + " has no leader"})
		default:
			p.log(logEntry{Kind: "leader", Node: g.Leader, Text: fmt.Sprintf("%s is the leader of %s (term %d)", g.Leader, name, g.Term)})
		}
	}
}
