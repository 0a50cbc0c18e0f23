// Package mutant has the switches of the planted bugs, which show that the checkers notice bugs.
//
// Code checks if mutant.SkipApplyWait { … }. Without the build tag "mutants" every switch is the constant
// false, so releases do not contain the bugs. With the tag, the environment variable KV_MUTANT
// selects the one bug of the process. Only this package reads it.
package mutant

import (
	"slices"
	"strings"
)

//go:generate go test . -run TestSwitchesAreCurrent -rewrite

// Bug describes a planted bug.
type Bug struct {
	// Name identifies the bug in tables and in output. Older bugs have a number as their name, such as M3.
	Name string
	// Alias is a descriptive name for a numbered bug, or "". The switch has this name, and users may give either.
	Alias  string
	Breaks string
}

// Find returns the bug with this name or alias.
func Find(name string) (_ Bug, ok bool) {
	i := slices.IndexFunc(Bugs, func(b Bug) bool { return b.Name == name || (b.Alias != "" && b.Alias == name) })
	if i < 0 {
		return Bug{}, false
	}
	return Bugs[i], true
}

// Names returns the names of the planted bugs, without their aliases.
func Names() []string {
	names := make([]string, len(Bugs))
	for i, b := range Bugs {
		names[i] = b.Name
	}
	return names
}

// variable is the environment variable that selects the bug.
const variable = "KV_MUTANT"

// Name returns the name of the selected bug, or "".
func Name() string { return name }

// Switch returns the environment entry that selects a bug in a child process. It returns "" if this build has no
// planted bugs.
func Switch(name string) string {
	if !Enabled {
		return ""
	}
	return variable + "=" + name
}

// pick returns the name of the bug that a value of the variable selects, or "" for the empty value. It panics on any
// other value: the program would run without a bug, and the checkers would seem to miss it.
func pick(value string) string {
	bug, ok := Find(value)
	if !ok && value != "" {
		panic(variable + "=" + value + " is not a planted bug; one of " + strings.Join(Names(), ", "))
	}
	return bug.Name
}
