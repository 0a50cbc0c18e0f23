package challenge

import (
	"cmp"
	"slices"
)

// Verb is the kind of an action.
type Verb string

// The verbs.
const (
	Put    Verb = "put"    // Client writes the next value of Key, with W
	Get    Verb = "get"    // Client reads Key at Level
	Move   Verb = "move"   // Client sends its next requests to Node
	Cut    Verb = "cut"    // separates Nodes from the others, and replaces an earlier cut
	Heal   Verb = "heal"   // ends the cut
	Choose Verb = "choose" // plays the story of the challenge at Level, on a fresh cluster
)

// clusterVerbs are the verbs that act on a running cluster.
var clusterVerbs = []Verb{Put, Get, Move, Cut, Heal}

// MaxActions is the maximum number of actions in an attempt.
const MaxActions = 40

// Action is one step of a student, of a setup or of a story. It has no free text: each field names
// something that the challenge defines.
type Action struct {
	Do     Verb     `yaml:"do" json:"do"`
	Client string   `yaml:"client" json:"client,omitempty"`
	Key    string   `yaml:"key" json:"key,omitempty"` // the default is the first key
	Level  string   `yaml:"level" json:"level,omitempty"`
	W      string   `yaml:"w" json:"w,omitempty"` // the default is the first w of the challenge, or local
	Node   string   `yaml:"node" json:"node,omitempty"`
	Nodes  []string `yaml:"nodes" json:"nodes,omitempty"`
}

// checkAction returns Invalid unless an action has one of the verbs, and its fields are valid for that
// verb.
func (c *Challenge) checkAction(a Action, verbs []Verb) error {
	if err := oneOf("do", a.Do, verbs); err != nil {
		return err
	}
	client, key := oneOf("client", a.Client, c.clientNames()), optional("key", a.Key, c.keyNames())
	switch a.Do {
	case Put:
		return cmp.Or(client, key, optional("w", a.W, c.W))
	case Get:
		return cmp.Or(client, key, oneOf("level", a.Level, c.Levels))
	case Move:
		return cmp.Or(client, oneOf("node", a.Node, nodes))
	case Cut:
		return checkCut(a.Nodes)
	case Choose:
		return oneOf("level", a.Level, c.Levels)
	default:
		return nil
	}
}

func checkCut(cut []string) error {
	if len(cut) == 0 || len(cut) >= len(nodes) {
		return invalid("a cut needs one or two nodes, not %d", len(cut))
	}
	for i, node := range cut {
		if slices.Contains(cut[:i], node) {
			return invalid("the cut has %s twice", node)
		}
		if err := oneOf("node", node, nodes); err != nil {
			return err
		}
	}
	return nil
}

// checkActions returns Invalid unless a student may perform the actions in one attempt.
func (c *Challenge) checkActions(actions []Action) error {
	if len(actions) > MaxActions {
		return invalid("an attempt has at most %d actions", MaxActions)
	}
	for i, a := range actions {
		if err := c.checkAction(a, c.Allow); err != nil {
			return invalid("action %d: %s", i+1, message(err))
		}
		if a.Do == Choose && len(actions) > 1 {
			return invalid("an attempt chooses only one level")
		}
	}
	return nil
}

// storyAt returns the story, in which each get without a level reads at the given level.
func (c *Challenge) storyAt(level string) []Action {
	story := slices.Clone(c.Story)
	for i, a := range story {
		if a.Do == Get {
			story[i].Level = cmp.Or(a.Level, level)
		}
	}
	return story
}
