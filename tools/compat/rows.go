package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// replayDir is the program that draws logs of a cp group, applies them and prints the rows.
const replayDir = "store/cp/internal/replay"

// withoutStateMachine lists the releases whose state machine is no package that replayDir could use.
var withoutStateMachine = []string{"0.1.0", "0.2.0"}

// rewordings lists the stored messages that a release has changed. Both texts are in use, so neither can be restored.
var rewordings = []struct {
	since string // the first release with the new text
	old   *regexp.Regexp
	new   string
}{
	{
		"0.8.0",
		regexp.MustCompile(`the group has no lease (\d+): it has ended and its keys are gone, or it was never granted here`),
		"lease $1 has expired, was revoked, or never existed in this group",
	},
}

// brokenRows applies the same logs with a release and with the checkout, and returns the first row in which they
// differ. The replicas of a group must store equal rows, also during an upgrade.
func brokenRows(ctx context.Context, root string, r release) ([]string, error) {
	if slices.Contains(withoutStateMachine, r.number) {
		fmt.Printf("SKIPPED: the rows of release %s, whose state machine cannot run alone\n", r)
		return nil, nil
	}
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	source, err := r.source(ctx, root)
	if err != nil {
		return nil, err
	}
	version, err := r.clusterVersion(root)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "compat-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	released, current, logs := filepath.Join(dir, "release.exe"), filepath.Join(dir, "checkout.exe"), filepath.Join(dir, "logs")
	if err := buildReleasedReplay(ctx, root, source, released); err != nil {
		return nil, err
	}
	if err := run(ctx, root, nil, "go", "build", "-ldflags=-s -w", "-o", current, "./"+replayDir); err != nil {
		return nil, err
	}
	if err := run(ctx, root, nil, current, "draw", logs, version); err != nil {
		return nil, err
	}
	before, err := applyLogs(ctx, released, logs)
	if err != nil {
		return nil, err
	}
	after, err := applyLogs(ctx, current, logs)
	if err != nil {
		return nil, err
	}
	return firstDifference(reword(r, before), after), nil
}

// clusterVersion returns the cluster version of the release, from the table in the manual.
func (r release) clusterVersion(root string) (string, error) {
	const page = "docs/compatibility.md"
	text, err := os.ReadFile(filepath.Join(root, page))
	if err != nil {
		return "", err
	}
	row := regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(r.number) + ` \| \w+ \| (\d+) \|`).FindSubmatch(text)
	if row == nil {
		return "", fmt.Errorf("%s has no cluster version for release %s", page, r)
	}
	return string(row[1]), nil
}

// releasedMain replaces main.go of replayDir for a release, which only applies logs.
const releasedMain = `package main

import "os"

func main() { exitOn(applyFile(os.Args[2])) }
`

// buildReleasedReplay builds the checkout's apply.go of replayDir with the code in source. It gets a directory that no
// release has, so that the release's own files are not built with it.
func buildReleasedReplay(ctx context.Context, root, source, program string) error {
	const added = replayDir + "/checkout"
	if err := os.WriteFile(program+".go", []byte(releasedMain), 0o644); err != nil {
		return err
	}
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {
		filepath.Join(source, added, "main.go"):  program + ".go",
		filepath.Join(source, added, "apply.go"): filepath.Join(root, replayDir, "apply.go"),
	}})
	if err != nil {
		return err
	}
	if err := os.WriteFile(program+".json", overlay, 0o644); err != nil {
		return err
	}
	return run(ctx, source, []string{"GOWORK=off"}, "go", "build", "-ldflags=-s -w", "-overlay", program+".json", "-o", program, "./"+added)
}

// applyLogs returns a line for each change of a row.
func applyLogs(ctx context.Context, program, logs string) (string, error) {
	cmd := exec.CommandContext(ctx, program, "apply", logs)
	cmd.Stderr = os.Stderr
	rows, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", cmd, err)
	}
	if len(rows) == 0 {
		return "", fmt.Errorf("%s has printed no rows", cmd)
	}
	return string(rows), nil
}

// reword replaces the messages in the rows of a release that later releases have changed.
func reword(r release, rows string) string {
	position := func(number string) int {
		return slices.IndexFunc(releases, func(r release) bool { return r.number == number })
	}
	for _, change := range rewordings {
		if position(r.number) < position(change.since) {
			rows = change.old.ReplaceAllString(rows, change.new)
		}
	}
	return rows
}

// firstDifference describes the first line in which the rows differ, if there is one. Later ones may follow from it.
func firstDifference(before, after string) []string {
	const end = "no further row"
	released, current := strings.Split(before+end, "\n"), strings.Split(after+end, "\n")
	for i := range min(len(released), len(current)) {
		if released[i] != current[i] {
			return []string{fmt.Sprintf("cp replicas store different rows:\n  release:  %s\n  checkout: %s", released[i], current[i])}
		}
	}
	return nil
}
