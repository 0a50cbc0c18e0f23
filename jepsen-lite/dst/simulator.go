package main

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/wasmbuild"
)

//go:embed host.js
var hostScript []byte

// Files of a report.
const (
	historyFile = "history.jsonl"
	logFile     = "run.log" // all output of the program
)

// program selects what is simulated. With the source and the seed, it determines a run.
type program struct {
	operator bool
	event    string // the only one that the operator draws, if not empty
	bug      string
	flags    []string // of kvctl check run
}

// checkFlags returns the flags of kvctl check run. Runs of the operator are long, so their default rate is low.
func (p program) checkFlags() (flags []string) {
	if p.operator {
		flags = append(flags, "--swarm-operator", "--rate=50")
	}
	if p.event != "" {
		flags = append(flags, "--events="+p.event)
	}
	return append(flags, p.flags...)
}

// drawsPlan reports whether the seed decides what the run does. Other flags may then not fit some seeds.
func (p program) drawsPlan() bool {
	return slices.ContainsFunc(p.checkFlags(), func(flag string) bool { return strings.HasPrefix(flag, "--swarm") })
}

// arguments returns the arguments of the program. -test.timeout uses the clock of host.js, so it fires only in
// a deadlock.
func (p program) arguments(seed int64) []string {
	return append([]string{"-test.v", "-test.timeout=1000h", "--", fmt.Sprint("--seed=", seed)}, p.checkFlags()...)
}

// simulator runs a compiled program.
type simulator struct {
	program
	timeout time.Duration // of a run, in real time
	echo    io.Writer     // gets a copy of the log

	dir  string   // for temporary files
	node []string // the command that starts the program
}

// compile compiles the program into dir, which the caller removes after the last run.
func compile(ctx context.Context, p program, dir string) (*simulator, error) {
	node, err := exec.LookPath("node")
	if err != nil {
		return nil, fmt.Errorf("install Node.js 26 or later: %w", err)
	}
	goMod, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil {
		return nil, fmt.Errorf("go env: %w", err)
	}
	var tags []string
	if p.bug != "" {
		tags = append(tags, "mutants")
	}
	b, err := wasmbuild.New(ctx, filepath.Dir(string(goMod)), dir, tags...)
	if err != nil {
		return nil, err
	}
	wasm, host := filepath.Join(dir, "simulation.wasm"), filepath.Join(dir, "host.js")
	if _, err := b.Go(ctx, "build", "-o", wasm, "./jepsen-lite/dst/internal/runtest"); err != nil {
		return nil, err
	}
	// The calls of a goroutine are on the stack of Node.js, whose default is too small. Linux allows 8 MiB.
	start := []string{node, "--stack-size=7000", "--trace-sigint", host, b.ExecScript(), wasm}
	return &simulator{program: p, timeout: time.Hour, echo: io.Discard, dir: dir, node: start}, os.WriteFile(host, hostScript, 0o600)
}

// run runs a seed, judges it, and writes its report into dir.
func (s *simulator) run(ctx context.Context, seed int64, dir string) (r result, err error) {
	root := filepath.Join(s.dir, "root") // begins empty, since the files in it would affect the run
	recorded := filepath.Join(root, "report")
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	for _, name := range []string{recorded, filepath.Join(root, "tmp"), dir} {
		if err := os.MkdirAll(name, 0o755); err != nil {
			return r, err
		}
	}
	if err := clearReport(dir); err != nil {
		return r, err
	}
	began := time.Now()
	log, exit, err := s.execute(ctx, seed, root, filepath.Join(dir, logFile))
	if err != nil {
		return r, err
	}
	r, err = judge(recorded, dir, began, problemsOf(log, exit))
	switch {
	case err != nil:
		return r, err
	case r.verdict != skipped:
		history, err := os.ReadFile(filepath.Join(dir, historyFile))
		r.hash = fmt.Sprintf("%x", sha256.Sum256(history))
		return r, err
	case !s.drawsPlan():
		return r, errors.New(r.title)
	}
	return r, nil
}

// execute runs the program with root as its file system, and writes its output to logPath. exit describes an
// abnormal exit, and is empty on success.
func (s *simulator) execute(ctx context.Context, seed int64, root, logPath string) (log, exit string, err error) {
	file, err := os.Create(logPath)
	if err != nil {
		return "", "", err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	// KV_MUTANT selects the planted bug. GOGC trades memory for speed.
	env, err := json.Marshal(map[string]string{"KV_MUTANT": s.bug, "GOGC": "400"})
	if err != nil {
		return "", "", err
	}
	limited, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	args := slices.Concat(s.node[1:], []string{fmt.Sprint(seed), root, string(env)}, s.arguments(seed))
	cmd := exec.CommandContext(limited, s.node[0], args...)
	var output strings.Builder
	cmd.Stdout = io.MultiWriter(&output, file, s.echo)
	cmd.Stderr = cmd.Stdout
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // Node.js then prints the running function
	cmd.WaitDelay = 10 * time.Second
	switch err := cmd.Run(); {
	case ctx.Err() != nil:
		return "", "", context.Cause(ctx)
	case limited.Err() != nil:
		exit = fmt.Sprintf("the run did not finish within %v (--timeout); the end of %s shows where it was", s.timeout, logFile)
	case errors.As(err, new(*exec.ExitError)):
		exit = fmt.Sprintf("the program exited with %v; see %s", err, logFile)
	case err != nil:
		return "", "", err
	}
	return output.String(), exit, nil
}

// clearReport removes the files of a report from dir, and leaves any others.
func clearReport(dir string) error {
	for _, name := range []string{logFile, historyFile, "results.json", "junit.xml", "journal.json", "index.html"} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
