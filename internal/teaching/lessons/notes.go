package lessons

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

// undrawn has the functions whose results neither the picture nor the diagram shows.
var undrawn = []string{"crowd", "load", "status", "votes", "scan", "lock", "unlock", "elapsed", "restart", "pause", "resume", "slow-disk", "fail-disk", "skew"}

// notesOf returns the lines that students see about a step. It returns none for a step that held and
// that is drawn or only checks the lesson itself.
func notesOf(r lab.Result) []note {
	output, _ := r.Output.(map[string]any)
	switch function := r.Function(); {
	case !r.Held():
		return []note{failureOf(r)}
	case r.Activity["background"] == true: // the step that awaits it has its answer
		return nil
	case function == "": // a program or a web server
		return []note{{Text: fmt.Sprintf("A step outside the cluster exited with status %v.", output["status"])}}
	case slices.Contains(undrawn, function), function == "await" && output != nil && output["outcome"] == nil:
		return []note{{Text: r.Describe()}}
	}
	return nil
}

func failureOf(r lab.Result) note {
	return note{Text: fmt.Sprintf("The step “%s” did not go as planned. %s", r.Name, r.Describe()), Failed: true}
}
