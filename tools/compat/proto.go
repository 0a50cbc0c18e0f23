package main

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// quotedName matches a name in a message of buf, but not the number of a field.
var quotedName = regexp.MustCompile(`"([A-Za-z_][^" ]*)"`)

// protoDifferences lists what buf finds that breaks clients of the protobuf API in source. Each difference
// has the names that buf quotes, such as StatusResponse and format.
func protoDifferences(ctx context.Context, source string) (all []difference, _ error) {
	cmd := buf(ctx, "breaking", "--against", source)
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if len(out) == 0 {
		return nil, err
	}
	for line := range strings.Lines(string(out)) {
		d := difference{message: strings.TrimSpace(line)}
		for _, m := range quotedName.FindAllStringSubmatch(line, -1) {
			d.names = append(d.names, m[1])
		}
		slices.Reverse(d.names) // buf names a field before its message
		all = append(all, d)
	}
	return all, nil
}

// buf returns a command that runs the program named by the environment variable BUF. Without it, the
// command builds the version in tools/go.mod, which takes minutes the first time.
func buf(ctx context.Context, args ...string) *exec.Cmd {
	if program := os.Getenv("BUF"); program != "" {
		return exec.CommandContext(ctx, program, args...)
	}
	return exec.CommandContext(ctx, "go", append([]string{"tool", "-modfile=tools/go.mod", "buf"}, args...)...)
}
