package clusterstate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/text/format"
)

// GroupName names a group for people. A keyspace that has only one group stands for it.
type GroupName struct {
	Keyspace, ID string
	Only         bool // the keyspace has no other group
}

func (g GroupName) String() string {
	if g.Only {
		return g.Keyspace
	}
	return g.Keyspace + " group " + g.ID
}

// GroupName returns the name of the group with the ID.
func (s State) GroupName(keyspace, id string) GroupName {
	if id == contract.CatalogGroup.String() {
		return GroupName{Keyspace: "the catalog", ID: id, Only: true}
	}
	k, _ := s.Keyspace(keyspace)
	return GroupName{Keyspace: keyspace, ID: id, Only: len(k.Groups) == 1 && k.Groups[0].Shard == 0 && k.shards <= 1}
}

// maxKeyspaces is how many keyspaces ListGroups names.
const maxKeyspaces = 4

// ListGroups names several groups briefly, such as "carts and 10 groups of orders". It ignores repetitions.
func ListGroups(groups []GroupName) string {
	var keyspaces []string
	byKeyspace := make(map[string][]GroupName)
	for _, g := range groups {
		if byKeyspace[g.Keyspace] == nil {
			keyspaces = append(keyspaces, g.Keyspace)
		}
		if !slices.Contains(byKeyspace[g.Keyspace], g) {
			byKeyspace[g.Keyspace] = append(byKeyspace[g.Keyspace], g)
		}
	}
	var names []string
	for _, keyspace := range keyspaces {
		if own := byKeyspace[keyspace]; len(own) == 1 {
			names = append(names, own[0].String())
		} else {
			names = append(names, fmt.Sprintf("%d groups of %s", len(own), keyspace))
		}
	}
	if len(names) > maxKeyspaces {
		names = append(names[:maxKeyspaces-1], fmt.Sprintf("groups of %d other keyspaces", len(names)-maxKeyspaces+1))
	}
	return format.List(names)
}

// Condense returns the reasons of a node for people. Reasons that say the same of several groups become one, and
// follow the others.
func (s State) Condense(reasons []problem.Problem) (condensed []string) {
	var statements []string
	groups := make(map[string][]GroupName) // by statement
	for _, reason := range reasons {
		if reason.Group == "" {
			condensed = append(condensed, reason.String())
			continue
		}
		statement := problem.Problem{Text: reason.Text, Try: reason.Try}.String()
		if groups[statement] == nil {
			statements = append(statements, statement)
		}
		groups[statement] = append(groups[statement], s.GroupName(reason.Keyspace, reason.Group))
	}
	for _, statement := range statements {
		subject := ListGroups(groups[statement])
		if len(groups[statement]) > 1 {
			statement = plural(statement)
		}
		condensed = append(condensed, subject+statement)
	}
	return condensed
}

// plural adapts the verb with which a statement about a group begins to several groups.
func plural(statement string) string {
	for one, several := range map[string]string{" has ": " have ", " is ": " are ", " waits ": " wait "} {
		if rest, ok := strings.CutPrefix(statement, one); ok {
			return several + rest
		}
	}
	return statement
}
