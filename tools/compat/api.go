package main

import (
	"context"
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
			if !change.Compatible {
				broken = append(broken, "package "+path+": "+change.Message)
			}
		}
	}
	return broken, nil
}
