package inside

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
)

// maxActors is the number of actors that Actors remembers.
const maxActors = 1024

// Actors gives the actors of ap replicas the names of their nodes. An actor is the random name of a replica in
// vectors and dots. A replica gets a new one at each start, and the second one of n1 is "n1 (2)".
//
// The zero value is ready to use. It is safe for concurrent use.
type Actors struct {
	mu     sync.Mutex
	names  map[string]string // by actor
	starts map[[2]string]int // by node and group
	// closures has the vector for which an abbreviation stands, by group and abbreviation.
	closures map[[2]string]string
}

// Learn records an actor of a node's replica of a group. Older actors must come first. It ignores an empty actor.
func (a *Actors) Learn(node, group, actor string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if actor == "" || a.names[actor] != "" || len(a.names) == maxActors {
		return
	}
	if a.names == nil {
		a.names, a.starts = make(map[string]string), make(map[[2]string]int)
	}
	replica := [2]string{node, group}
	a.names[actor] = node
	if a.starts[replica]++; a.starts[replica] > 1 {
		a.names[actor] = fmt.Sprintf("%s (%d)", node, a.starts[replica])
	}
}

// LearnClosure records the vector for which "closed:N" stands in a group. It ignores the number 0.
func (a *Actors) LearnClosure(group string, number uint64, vector string) {
	if number == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closures == nil || len(a.closures) == maxActors { // the current ones are learned again
		a.closures = make(map[[2]string]string)
	}
	a.closures[[2]string{group, fmt.Sprint("closed:", number)}] = vector
}

// Expand replaces "closed:N" in a vector of a group by the actors for which it stands, if they were learned.
func (a *Actors) Expand(group, vector string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	dots := strings.Split(vector, ",")
	closed, known := a.closures[[2]string{group, dots[0]}]
	if !known {
		return vector
	}
	dots = dots[1:]
	for dot := range strings.SplitSeq(closed, ",") {
		// An actor that was closed provisionally may have written again.
		actor, _, _ := strings.Cut(dot, ":")
		if dot != "" && !strings.Contains(vector, ","+actor+":") {
			dots = append(dots, dot)
		}
	}
	return strings.Join(dots, ",")
}

// Name returns the name of an actor. If the actor was never learned, the name has its first digits.
func (a *Actors) Name(actor string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return cmp.Or(a.names[actor], fmt.Sprintf("actor %.6s", actor))
}

// Vector parses a version vector as a replica prints it, and names its actors. closed reports whether the vector
// leaves out ended actors.
func (a *Actors) Vector(text string) (vector map[string]uint64, closed bool) {
	vector = map[string]uint64{}
	for dot := range strings.SplitSeq(text, ",") {
		actor, number, _ := strings.Cut(dot, ":")
		if n, err := strconv.ParseUint(number, 10, 64); actor == "closed" {
			closed = true
		} else if err == nil {
			vector[a.Name(actor)] = n
		}
	}
	return vector, closed
}

// Names returns the names of all learned actors, by actor.
func (a *Actors) Names() map[string]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.names)
}
