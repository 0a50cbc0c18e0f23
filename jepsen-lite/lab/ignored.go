package lab

import (
	"math"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// sessionLevels promise something only about the earlier operations of a session.
var sessionLevels = []store.Level{store.Monotonic, store.ReadYourWrites, store.Causal}

// findIgnored records a warning for each word of a valid experiment that has no effect. These are not errors,
// because files of earlier releases must still run.
func (r *reader) findIgnored(e *Experiment) {
	for _, a := range e.Rollbacks {
		if a.Background {
			r.warnf(a.line, "background has no effect in a rollback")
		}
	}
	read, unknownRead := map[readKey]bool{}, false
	e.forEach(func(a *Activity) {
		p, ok := a.provider.(*kvProvider)
		if !ok {
			return
		}
		args := values(p.arguments)
		r.findIgnoredArguments(a, args)
		key := readKeyOf(args)
		switch variable := replaceable.MatchString(key.session + " " + key.client + " " + key.key); {
		case e.Needs.isCP(key.key):
			for _, name := range []string{"w", "blind", "after-read"} {
				if args[name] != nil {
					r.warnf(a.line, "%s has no effect on a cp keyspace, where a write replaces the value at a majority", name)
				}
			}
		case a.function() == "get":
			read[key], unknownRead = true, unknownRead || variable
		case args["after-read"] == true && !read[key] && !variable && !unknownRead:
			r.warnf(a.line, "after-read has no effect without an earlier get of %s with the same %s", key.key, either(key.session == "", "client and no session", "session"))
		}
	})
}

// findIgnoredArguments records the warnings that depend only on the arguments of one call.
func (r *reader) findIgnoredArguments(a *Activity, args values) {
	switch a.function() {
	case "get", "scan":
		if level, _ := store.ParseLevel(args.text("level")); slices.Contains(sessionLevels, level) && args.text("session") == "" {
			r.warnf(a.line, "level %s has no effect without a session; add session: %s to this step and the earlier ones", level, clientName(args))
		}
	case "incr":
		if by, ok := args["by"].(float64); ok && by != math.Trunc(by) {
			r.warnf(a.line, "the fraction of by has no effect, because a counter is a whole number")
		}
	case "leader":
		if strings.HasPrefix(args.text("not"), "leader:") {
			r.warnf(a.line, "not has no effect with %s; name a node, such as n1", args.text("not"))
		}
	}
}

// isCP reports whether KEYSPACE/KEY is in a cp keyspace.
func (n *Needs) isCP(key string) bool {
	name, _, _ := strings.Cut(key, "/")
	return slices.ContainsFunc(n.Keyspaces, func(k Keyspace) bool { return k.Name == name && k.Mode == store.CP.String() })
}
