// Command compat compares the working tree with the last release, and builds releases from the git history.
//
//	go -C tools run ./compat api             checks the Go API of the supported packages
//	go -C tools run ./compat proto           checks the protobuf API
//	go -C tools run ./compat named           prints the code spans under "Needs action" in the changelog
//	go -C tools run ./compat source          prints the directory with the files of the last release
//	go -C tools run ./compat programs 0.9.0  prints the directory with kvctl and kvnode of that release
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
)

// root is the repository, as seen from the module tools.
const root = ".."

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	output, err := execute(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
	fmt.Println(output)
}

// execute runs a command, and returns its output.
func execute(ctx context.Context, args []string) (string, error) {
	if len(args) == 2 && args[0] == "programs" {
		r, err := findRelease(releases, args[1])
		if err != nil {
			return "", err
		}
		return r.programs(ctx, root)
	}
	switch strings.Join(args, " ") {
	case "api":
		return compare(ctx, apiDifferences)
	case "proto":
		return compare(ctx, protoDifferences)
	case "named":
		actions, err := readActions()
		return strings.Join(slices.Concat(actions...), "\n"), err
	case "source":
		return lastRelease().source(ctx, root)
	}
	return "", errors.New("usage: compat api | proto | named | source | programs RELEASE")
}

// compare calls find with the directory of the last release. It fails if the changelog does not name each difference.
func compare(ctx context.Context, find func(ctx context.Context, source string) ([]difference, error)) (string, error) {
	actions, err := readActions()
	if err != nil {
		return "", err
	}
	source, err := lastRelease().source(ctx, root)
	if err != nil {
		return "", err
	}
	differences, err := find(ctx, source)
	if err != nil {
		return "", err
	}
	if unnamed := actions.unnamed(differences); len(unnamed) > 0 {
		return "", fmt.Errorf("these changes break users of %s. Undo each, or give its upgrade step under \"Needs action\" in CHANGELOG.md:\n%s",
			lastRelease(), strings.Join(unnamed, "\n"))
	}
	return fmt.Sprintf("%d incompatible changes since %s, none missing from the changelog", len(differences), lastRelease()), nil
}
