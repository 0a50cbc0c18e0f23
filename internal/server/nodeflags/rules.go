package nodeflags

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/internal/flagrule"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/internal/text/synonym"
)

var (
	// required is the rule of a flag that names one thing which a node needs.
	required = flagrule.Rule{Empty: flagrule.Reject, Repeated: flagrule.Warn}
	// optional is that of a flag that an empty value turns off, even if the environment or the file sets it.
	optional = flagrule.Rule{Empty: flagrule.Accept, Repeated: flagrule.Warn}
	// list is that of a flag that keeps all its values.
	list = flagrule.Rule{Empty: flagrule.Accept, Repeated: flagrule.Accept}
	// tuning is that of a number or a choice, which a later flag may override.
	tuning = flagrule.Rule{Empty: flagrule.Reject, Repeated: flagrule.Accept}
)

// rules declares what an empty or a repeated value means, for each flag that takes one.
var rules = map[string]flagrule.Rule{
	"id":                    required,
	"data":                  required,
	"listen":                required,
	"gossip":                required,
	"advertise":             optional,
	"advertise-gossip-port": tuning,
	"admin":                 optional,
	"web":                   optional,
	"api":                   optional,
	"http-hosts":            list,
	"redis":                 optional,
	"redis-keyspace":        optional,
	"join":                  list, // a node warns if it starts a new cluster without --new-cluster
	"zone":                  {Empty: flagrule.Warn.So("the node is in no zone"), Repeated: flagrule.Warn},
	"expect":                tuning,
	"raft-log":              optional,
	"election-timeout":      tuning,
	"memory":                {Empty: flagrule.Warn.So("the node takes the default amount"), Repeated: flagrule.Accept},
	"max-requests":          tuning,
	"client-rate":           tuning,
	"log-level":             tuning,
	"trace-to":              optional,
	"certs":                 {Empty: flagrule.Warn.So("nothing is encrypted"), Repeated: flagrule.Warn},
	"accept-plain":          optional,
	"config":                {Empty: flagrule.Warn.So("no file is read"), Repeated: flagrule.Warn},
}

func ruleOf(flag *pflag.Flag) flagrule.Rule {
	rule := rules[flag.Name]
	rule.Lenient = true // a node must start after an upgrade with the flags that it had before
	return rule
}

// otherVariables are the beginnings of the KV_ variables that belong to kvctl, to the commands that it runs, or to tests.
var otherVariables = []string{"KV_HOME", "KV_CLUSTER", "KV_SEEDS", "KV_TOKEN", "KV_FENCE", "KV_WATCH_", "KV_TEST_"}

// unknownVariables returns a warning for each KV_ variable in environ that has a value and sets no flag. A warning never
// includes the value, which may be a secret.
func unknownVariables(set *pflag.FlagSet, environ []string, getenv func(string) string) (warnings []string) {
	var known []string
	set.VisitAll(func(flag *pflag.Flag) { known = append(known, envName(flag)) })
	for _, variable := range environ {
		name, _, _ := strings.Cut(variable, "=")
		isOther := slices.ContainsFunc(otherVariables, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		plantsBug := mutant.Enabled && strings.HasPrefix(variable, mutant.Switch(""))
		if !strings.HasPrefix(name, "KV_") || getenv(name) == "" || isOther || plantsBug || slices.Contains(known, name) {
			continue
		}
		warning := name + " is not a setting of kvnode, so it is ignored"
		if meant := synonym.Nearest(name, known...); meant != "" {
			warning += "; the nearest one is " + meant
		}
		warnings = append(warnings, warning)
	}
	return warnings
}

func (f *flags) logWarnings(log *slog.Logger) {
	for _, warning := range f.warnings {
		log.Warn("check the settings", "problem", warning)
	}
}
