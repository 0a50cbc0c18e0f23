package main

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// release is the release of dialkv that this checkout is compared with.
const release = "0.9.0"

// programs are the paths of kvctl. Each starts its nodes with the kvnode beside it.
type programs struct {
	current, released string
	wan               *wan // connects the servers in the rows about regions; otherwise nil
}

// build builds the programs of this checkout into dir. If withRelease is set, it gets those of the
// release from tools/compat, which builds them in the same way from the git history and caches them.
func build(ctx context.Context, dir string, withRelease bool) (p programs, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return p, err
	}
	p.current = filepath.Join(dir, "kvctl")
	if _, err := goCommand(ctx, "..", "build", "-o", dir+"/", "./cmd/..."); err != nil || !withRelease {
		return p, err
	}
	cache, err := goCommand(ctx, "../tools", "run", "./compat", "programs", release)
	if err != nil {
		return p, err
	}
	p.released = filepath.Join(cache, "kvctl")
	ours, err1 := toolchain(p.current)
	theirs, err2 := toolchain(p.released)
	if err := errors.Join(err1, err2); err != nil || ours == theirs {
		return p, err
	}
	return p, fmt.Errorf("this checkout is built with %s and the release with %s; remove %s to build the release again", ours, theirs, cache)
}

func goCommand(ctx context.Context, dir string, args ...string) (output string, err error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0") // as for a release; with cgo, Pebble's caches are not on Go's heap
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s (the bench runs in its own directory, bench/): %w", cmd, err)
	}
	return strings.TrimSpace(string(out)), nil
}

// toolchain returns the version of Go and the settings of a build that change a program's speed.
func toolchain(program string) (string, error) {
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		return "", err
	}
	all := info.GoVersion
	for _, s := range info.Settings {
		switch s.Key {
		case "CGO_ENABLED", "GOAMD64", "GOEXPERIMENT", "-gcflags", "-race", "-tags":
			all += " " + s.Key + "=" + s.Value
		}
	}
	return all, nil
}
