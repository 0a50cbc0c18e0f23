package main

import (
	"context"
	"go/types"
	"regexp"
	"runtime"
	"strings"

	"golang.org/x/exp/apidiff"
)

// brokenAPI lists the parts of the exported Go API of the release that were removed or
// changed incompatibly.
func brokenAPI(ctx context.Context, root string, r release) ([]string, error) {
	source, err := r.source(ctx, root)
	if err != nil {
		return nil, err
	}
	before, err := load(ctx, source, runtime.GOOS, false)
	if err != nil {
		return nil, err
	}
	now, err := load(ctx, root, runtime.GOOS, false)
	if err != nil {
		return nil, err
	}
	var broken []string
	for path, old := range before {
		if strings.Contains(path+"/", "/internal/") {
			continue
		}
		if now[path] == nil {
			broken = append(broken, "package "+path+": removed")
			continue
		}
		for _, change := range apidiff.Changes(old, now[path]).Changes {
			if !change.Compatible && !onlyMoved(change.Message) {
				broken = append(broken, "package "+path+": "+change.Message)
			}
		}
		for _, message := range brokenAliases(old, now[path]) {
			broken = append(broken, "package "+path+": "+message)
		}
	}
	return broken, nil
}

var (
	changedType = regexp.MustCompile(`: changed from (.+) to (.+)$`)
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
