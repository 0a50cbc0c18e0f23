package main

import (
	"context"
	"errors"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// supported lists the packages that docs/compatibility.md of the last release supports.
var supported = []string{"./client/...", "./store", "./jepsen-lite/check", "./jepsen-lite/guarantee", "./jepsen-lite/history"}

// apiDifferences lists what was removed from, or changed incompatibly in, the supported packages in source.
func apiDifferences(ctx context.Context, source string) (all []difference, _ error) {
	before, err := load(ctx, source, supported)
	if err != nil {
		return nil, err
	}
	var remaining []string
	for dir := range before {
		if _, err := os.Stat(filepath.Join(root, dir)); err == nil {
			remaining = append(remaining, "./"+dir)
		}
	}
	now, err := load(ctx, root, remaining)
	if err != nil {
		return nil, err
	}
	for dir, old := range before {
		if now[dir] == nil {
			all = append(all, difference{"package " + dir + ": removed", []string{dir}})
			continue
		}
		all = append(all, packageDifferences(old, now[dir])...)
	}
	return all, nil
}

// load returns the importable packages that match the patterns, by their directory in the module.
func load(ctx context.Context, module string, patterns []string) (map[string]*types.Package, error) {
	config := &packages.Config{Context: ctx, Dir: module, Mode: packages.NeedName | packages.NeedTypes}
	loaded, err := packages.Load(config, patterns...)
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(loaded) > 0 || len(loaded) == 0 {
		return nil, errors.New("cannot compile the supported packages in " + module)
	}
	byDir := map[string]*types.Package{}
	for _, p := range loaded {
		if !strings.Contains(p.PkgPath+"/", "/internal/") {
			byDir[strings.TrimPrefix(p.PkgPath, "github.com/dialkv/dialkv/")] = p.Types
		}
	}
	return byDir, nil
}

// packageDifferences names each difference by the package and the identifier, such as store and Query.Batch.
func packageDifferences(old, now *types.Package) (all []difference) {
	messages := brokenAliases(old, now)
	for _, change := range apidiff.Changes(old, now).Changes {
		if !change.Compatible && !onlyMoved(change.Message) {
			messages = append(messages, change.Message)
		}
	}
	for _, message := range messages {
		name := identifier.FindString(pointerReceiver.ReplaceAllString(message, "$1"))
		all = append(all, difference{"package " + old.Name() + ": " + message, []string{old.Name(), name}})
	}
	return all
}

var (
	identifier      = regexp.MustCompile(`^[^:,]+`)
	pointerReceiver = regexp.MustCompile(`^\(\*(\w+)(?:\[.*?\])?\)`)
	changedType     = regexp.MustCompile(`: changed from (.+) to (.+)$`)
	// internalPath matches the qualifier of a type that programs cannot import.
	internalPath = regexp.MustCompile(`github\.com/dialkv/dialkv/([\w-]+/)*internal/[\w/]+\.`)
)

// onlyMoved reports whether a message of apidiff is about types that have moved to another internal
// package. Programs can name such a type only by an alias, which brokenAliases checks.
func onlyMoved(message string) bool {
	m := changedType.FindStringSubmatch(internalPath.ReplaceAllString(message, ""))
	return m != nil && m[1] == m[2]
}

// brokenAliases lists what was removed from, or changed in, the types that are now aliases.
func brokenAliases(old, now *types.Package) (broken []string) {
	for _, name := range old.Scope().Names() {
		was, wasType := old.Scope().Lookup(name).(*types.TypeName)
		is, isType := now.Scope().Lookup(name).(*types.TypeName)
		if !wasType || !isType || !was.Exported() || !is.IsAlias() {
			continue
		}
		has := membersOf(is.Type())
		for member, kind := range membersOf(was.Type()) {
			if has[member] != kind {
				broken = append(broken, name+"."+member+": removed or changed")
			}
		}
		if types.IsInterface(was.Type()) && len(has) > len(membersOf(was.Type())) {
			broken = append(broken, name+": has new methods")
		}
		if types.Comparable(was.Type()) && !types.Comparable(is.Type()) {
			broken = append(broken, name+": is no longer comparable")
		}
	}
	return broken
}

// membersOf returns the types of the exported fields and methods of t, without their packages.
func membersOf(t types.Type) map[string]string {
	members := map[string]string{}
	add := func(o types.Object) {
		if o.Exported() {
			members[o.Name()] = types.TypeString(o.Type(), func(*types.Package) string { return "" })
		}
	}
	if s, ok := t.Underlying().(*types.Struct); ok {
		for field := range s.Fields() {
			add(field)
		}
	}
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(t).Methods() {
		add(method.Obj())
	}
	return members
}
