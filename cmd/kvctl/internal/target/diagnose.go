package target

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/oserr"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Request describes a command for the message of its error.
type Request struct {
	Name string // such as "keyspace create orders"
	// Atomic is set if the command makes one change in one request. The code of its error then says whether anything
	// has changed.
	Atomic bool
}

// Diagnose returns the error of a command that the cluster did not serve, in the terms of that command and with the
// state of the nodes that explains it. The code stays the same. It returns other errors unchanged, including those that
// advise steps of their own.
func (s *Selector) Diagnose(ctx context.Context, r Request, err error) error {
	e, ok := errors.AsType[*store.Error](err)
	opened := s.opened.Load()
	if !ok || opened == nil || ctx.Err() != nil || !unserved(e) || len(advice.Of(e)) > 0 {
		return err
	}
	// A command may append to an error how far it has come. One that wraps it in another way has its own message.
	progress, appended := strings.CutPrefix(err.Error(), e.Error())
	isData := e.Call.Name != ""
	if !appended || (isData && progress != "") || (!isData && !isGeneric(e)) {
		return err
	}
	var o outage
	_ = s.WithNamed(opened.name, func(c localcluster.Cluster) (err error) { // without a state, the error keeps its reason
		o.state, err = Survey(ctx, c)
		return err
	})
	if isData {
		return o.dataError(e)
	}
	return o.commandError(r, e, progress)
}

// unserved reports whether an error says only that the cluster did not serve a request in time.
func unserved(e *store.Error) bool {
	return e.Reason == "" && slices.Contains([]store.Code{store.Unavailable, store.NotLeader, store.Unknown, store.CircuitOpen}, e.Code)
}

// isGeneric reports whether an error lacks a hint that is meant for the command. That is also the case if it comes from
// a node's own call to the catalog, or from the last of several nodes that were tried.
func isGeneric(e *store.Error) bool {
	return e.Try == "" || ofCatalog(e) || oserr.Refused(e)
}

func ofCatalog(e *store.Error) bool {
	return e.Keyspace == contract.CatalogName || e.Group == contract.CatalogGroup
}

// outage is the state of a cluster just after a command has failed.
type outage struct{ state clusterstate.State }

// askDoctor advises to run kvctl doctor. That only shows something, so it is no step.
var askDoctor = advice.Text("kvctl doctor")

// absent returns the nodes that do not respond.
func (o outage) absent() []clusterstate.Node {
	return slices.DeleteFunc(slices.Clone(o.state.Nodes), func(n clusterstate.Node) bool { return n.Status != nil })
}

// dataError adds to the error of a data call that the nodes that it needs are not running.
func (o outage) dataError(e *store.Error) error {
	if e.MaybeApplied() { // its hint is to check the outcome
		return e
	}
	e = storeerr.Copy(e)
	stopped := slices.DeleteFunc(o.absent(), func(n clusterstate.Node) bool { return n.State == clusterstate.Unreachable })
	entry := slices.IndexFunc(stopped, func(n clusterstate.Node) bool { return n.ID == e.Call.At })
	switch {
	case entry >= 0:
		node := []clusterstate.Node{stopped[entry]}
		e.Msg = describeAbsent(node)
		return advice.Format("%v, or the same without --at", revive(node)).On(e)
	case len(stopped) > 0 && 2*len(stopped) >= len(o.state.Nodes):
		return revive(stopped).On(e)
	}
	return e
}

// commandError returns the error of a command that is no data call. It appends progress to the reason.
func (o outage) commandError(r Request, e *store.Error, progress string) error {
	e = storeerr.Copy(e)
	why, try := o.explain(e)
	result, effect := "failed", ""
	switch {
	case e.MaybeApplied() && r.Atomic:
		result, effect = "was not confirmed", " The change may have been applied, or may be applied later."
	case e.MaybeApplied():
		result = "was not confirmed"
	case r.Atomic:
		effect = " Nothing was changed."
	}
	if e.MaybeApplied() {
		try = advice.Format("%v; check what was changed before you repeat the command", try)
	}
	return &failedCommand{try.On(e), fmt.Sprintf("%s: %s %s: %s.%s", e.Code, r.Name, result, strings.TrimSuffix(why, ".")+progress, effect)}
}

// explain returns why a command has failed with e, and what to try.
func (o outage) explain(e *store.Error) (why string, try advice.Advice) {
	absent := o.absent()
	needed := slices.DeleteFunc(o.absent(), func(n clusterstate.Node) bool { return n.ID != e.Node })
	leaderless := !slices.ContainsFunc(o.state.Nodes, knowsCatalogLeader)
	switch {
	case len(absent) == len(o.state.Nodes): // the error names only the last node that was tried
		return e.Why(), askDoctor
	case leaderless && 2*len(absent) >= len(o.state.Nodes):
		return describeAbsent(absent) + ", so the other nodes have no majority", revive(absent)
	case len(needed) > 0 && !ofCatalog(e):
		return describeAbsent(needed), revive(needed)
	case leaderless:
		return "no node that responds knows a leader of the catalog", askDoctor
	}
	return e.Why(), askDoctor
}

// failedCommand is a store.Error whose message names a command of kvctl.
type failedCommand struct {
	err     *store.Error
	message string
}

func (f *failedCommand) Error() string { return f.message }
func (f *failedCommand) Unwrap() error { return f.err }

// absences has the words for the states of nodes that do not respond, for one node and for several.
var absences = []struct{ state, one, several string }{
	{clusterstate.Down, "is not running", "are not running"},
	{clusterstate.Paused, "is paused", "are paused"},
	{clusterstate.Unreachable, "does not respond", "do not respond"},
}

// describeAbsent says what is known about nodes that do not respond.
func describeAbsent(nodes []clusterstate.Node) string {
	var facts []string
	for _, a := range absences {
		switch names := inState(nodes, a.state); {
		case len(names) == 1:
			facts = append(facts, names[0]+" "+a.one)
		case len(names) > 1:
			facts = append(facts, format.List(names)+" "+a.several)
		}
	}
	return strings.Join(facts, ", ")
}

// revive returns the commands that bring back nodes that do not respond, or kvctl doctor if it takes more than that.
func revive(nodes []clusterstate.Node) advice.Advice {
	var parts []advice.Advice
	for _, n := range nodes {
		switch {
		case n.Refusal != "":
			return askDoctor
		case slices.Contains(n.Reasons, clusterstate.DiskFull):
			parts = append(parts, advice.Room(n.ID).As("free space on the full disk of "+n.ID))
		}
	}
	if paused := inState(nodes, clusterstate.Paused); len(paused) > 0 {
		parts = append(parts, advice.Kvctl(append([]string{"node", "resume"}, paused...)...).Advice())
	}
	if down := inState(nodes, clusterstate.Down); len(down) > 0 {
		command := advice.Kvctl(append([]string{"node", "start"}, down...)...)
		parts = append(parts, advice.BringBack(down...).As(command.String()))
	}
	if len(parts) == 0 {
		return askDoctor
	}
	all := parts[len(parts)-1]
	for _, part := range slices.Backward(parts[:len(parts)-1]) {
		all = part.Steps[0].Before(all.Steps[0]).As(part.Text + ", then " + all.Text)
	}
	return all
}

// inState returns the names of the nodes that are in a state.
func inState(nodes []clusterstate.Node, state string) (names []string) {
	for _, n := range nodes {
		if n.State == state {
			names = append(names, n.ID)
		}
	}
	return names
}
