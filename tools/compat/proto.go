package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
)

// brokenProto lists what buf finds that breaks clients of the released protobuf API, or readers of
// data that was stored with it. buf.yaml has its rules.
func brokenProto(ctx context.Context, root string, r release) ([]string, error) {
	source, err := r.source(ctx, root)
	if err != nil {
		return nil, err
	}
	cmd := buf(ctx, "breaking", "--against", source)
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	var failed *exec.ExitError
	if errors.As(err, &failed) && len(out) > 0 {
		return strings.Split(strings.TrimSpace(string(out)), "\n"), nil
	}
	return nil, err
}

// buf returns a command that runs the program named by the environment variable BUF. Without it, the
// command builds the version in tools/go.mod, which takes minutes the first time.
func buf(ctx context.Context, args ...string) *exec.Cmd {
	if program := os.Getenv("BUF"); program != "" {
		return exec.CommandContext(ctx, program, args...)
	}
	return exec.CommandContext(ctx, "go", append([]string{"tool", "-modfile=tools/go.mod", "buf"}, args...)...)
}
