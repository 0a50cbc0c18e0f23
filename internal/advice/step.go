package advice

import (
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/text/format"
)

// Step is one thing that an operator does. Its JSON form is part of the output of kvctl doctor.
type Step struct {
	Action Action `json:"action"`
	// Args are the arguments of kvctl. They are complete, so the command needs no terminal, except that the
	// operator replaces the words File and Survivors.
	Args  []string  `json:"args,omitempty"`
	Nodes []string  `json:"nodes,omitempty"` // of the action, or of the condition
	If    Condition `json:"if,omitempty"`
	Then  *Step     `json:"then,omitempty"` // follows when this step has succeeded
}

// Action is the kind of a step.
type Action string

// The actions.
const (
	Run      Action = "run"       // run kvctl with Args
	Start    Action = "start"     // start or restart Nodes; if none is named, start all that are stopped
	MakeRoom Action = "make_room" // free space on the disks of Nodes; if none is named, on all that are full
)

// Condition is a fact that only the operator can know, and without which a step must not be taken.
type Condition string

// Gone means that Nodes cannot be brought back. If none is named, it applies to all nodes that do not answer.
const Gone Condition = "gone"

// The words of Args that the operator replaces.
const (
	File      = "FILE"  // a backup
	Survivors = "NODES" // all remaining nodes, which are stopped before the command and started after it
)

// Kvctl returns the step that runs kvctl with args.
func Kvctl(args ...string) Step { return Step{Action: Run, Args: args} }

// BringBack returns the step that starts the nodes or, if none is named, all that are stopped.
func BringBack(nodes ...string) Step { return Step{Action: Start, Nodes: nodes} }

// Room returns the step that makes room on the disks of the nodes or, if none is named, on all that are full.
func Room(nodes ...string) Step { return Step{Action: MakeRoom, Nodes: nodes} }

// AddNode returns the step that adds a node.
func AddNode() Step { return Kvctl("cluster", "add") }

// Upgrade returns the step that finishes an upgrade.
func Upgrade() Step { return Kvctl("cluster", "upgrade", "--yes") }

// Remove returns the step that removes a node, or waits for its removal.
func Remove(node string) Step { return Kvctl("cluster", "remove", node) }

// RemoveDead returns the step that removes a node without its help.
func RemoveDead(node string) Step { return Kvctl("cluster", "remove", node, "--dead") }

// RecoverCluster returns the step that lets the remaining nodes go on without a majority.
func RecoverCluster() Step { return Kvctl("cluster", "recover", Survivors, "--yes") }

// RecoverGroups advises to start the lost groups of a keyspace again, if the nodes that do not answer are gone.
func RecoverGroups(keyspace string) Advice {
	return Format("%v, or without a backup %v",
		Kvctl("keyspace", "recover", keyspace, "--from", File, "--yes").IfGone(),
		Kvctl("keyspace", "recover", keyspace, "--empty", "--yes").IfGone())
}

// RaiseQuota advises to delete keys, or to give a keyspace of so many bytes a quota of about twice that.
func RaiseQuota(keyspace string, bytes uint64) Advice {
	const mib = 1 << 20
	quota := format.Size(max(2*bytes/mib, 2) * mib)
	return Format("delete keys, or %v", Kvctl("keyspace", "alter", keyspace, "--quota", quota.String()))
}

// Restart advises to restart nodes that kvctl has started.
func Restart(nodes ...string) Advice {
	return BringBack(nodes...).As("kvctl node restart " + strings.Join(nodes, " "))
}

// IfGone returns s with the condition Gone for the nodes.
func (s Step) IfGone(nodes ...string) Step {
	s.If, s.Nodes = Gone, nodes
	return s
}

// Before returns s with a step that follows it.
func (s Step) Before(next Step) Step {
	s.Then = &next
	return s
}

// As returns the advice to take s, in other words than those of String.
func (s Step) As(text string) Advice { return Advice{Text: text, Steps: []Step{s}} }

// Advice returns the advice to take s.
func (s Step) Advice() Advice { return s.As(s.String()) }

// String returns the step for people, without its condition. A command lacks --yes, so that a person who copies it
// is asked first.
func (s Step) String() string {
	var text string
	switch {
	case s.Action == Run:
		words := slices.DeleteFunc(slices.Clone(s.Args), func(arg string) bool { return arg == "--yes" })
		text = "kvctl " + strings.Join(words, " ")
	case s.Action == MakeRoom:
		text = "free disk space there"
	case len(s.Nodes) == 0:
		text = "bring back the nodes that are down"
	default:
		text = "bring back " + format.List(s.Nodes)
	}
	if s.Then != nil {
		text += ", then " + s.Then.String()
	}
	return text
}
