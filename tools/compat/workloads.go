package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
)

// workloadsDir is the package that draws and runs workloads.
const workloadsDir = "tests/workloads"

// workloadRunner runs workloads on one build, and keeps their outcomes in files.
type workloadRunner struct {
	// release is empty for the checkout.
	release release
	// root is the directory of the checkout, module that of the build's source, and workloads has the files of
	// workloadsDir in the checkout.
	root, module string
	workloads    []string
	// scratch is a temporary directory. The directory results is in the user's cache if the build is a release.
	scratch, results string
	// program is the path of the test binary, or empty until the first run that needs it.
	program string
}

// newWorkloadRunner returns a runner for a release, or for the checkout if r is empty. It creates its temporary files
// below scratch.
func newWorkloadRunner(ctx context.Context, root, scratch string, r release) (*workloadRunner, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	w := &workloadRunner{release: r, root: root, module: root}
	w.workloads, err = filepath.Glob(filepath.Join(root, workloadsDir, "*.go"))
	if err != nil {
		return nil, err
	}
	w.scratch, err = os.MkdirTemp(scratch, "")
	if err != nil {
		return nil, err
	}
	if r == (release{}) {
		w.results = w.scratch
		return w, nil
	}
	w.module, err = r.source(ctx, root)
	if err != nil {
		return nil, err
	}
	digest, err := digestOf(slices.Concat(w.workloads, []string{filepath.Join(root, capacityFile)}))
	if err != nil {
		return nil, err
	}
	w.results = w.module + "-workloads-" + digest
	return w, os.MkdirAll(w.results, 0o755)
}

// digestOf returns a short hash of the contents of files, and of the hooks.
func digestOf(files []string) (string, error) {
	contents := fmt.Append(nil, hooks, hookSource)
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		contents = append(contents, content...)
	}
	sum := sha256.Sum256(contents)
	return fmt.Sprintf("%x", sum[:6]), nil
}

func (w *workloadRunner) String() string {
	if w.release == (release{}) {
		return "the checkout"
	}
	return w.release.String()
}

// run returns the outcome of the nth run of a workload. It runs the workload only if no file has that outcome.
func (w *workloadRunner) run(ctx context.Context, seed uint64, n int) (outcome, error) {
	file := filepath.Join(w.results, fmt.Sprintf("%d-%d.json", seed, n))
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		aborted, err := w.execute(ctx, seed, n, file)
		if aborted != "" || err != nil {
			return outcome{Aborted: aborted}, err
		}
	}
	encoded, err := os.ReadFile(file)
	if err != nil {
		return outcome{}, err
	}
	var o outcome
	if err := json.Unmarshal(encoded, &o); err != nil {
		return outcome{}, fmt.Errorf("%s: %w", file, err)
	}
	return o, nil
}

// abortReason matches the line in which a test binary says why it has failed.
var abortReason = regexp.MustCompile(`(panic|fatal error|\w+\.go:\d+): .*`)

// execute starts the nth run of a workload in a process of its own, which writes the outcome to file. If the process
// fails, execute returns the reason and creates no file.
func (w *workloadRunner) execute(ctx context.Context, seed uint64, n int, file string) (aborted string, err error) {
	if err := w.compile(ctx); err != nil {
		return "", err
	}
	partial := fmt.Sprintf("%s.%d", file, os.Getpid())
	defer func() { _ = os.Remove(partial) }()
	cmd := exec.CommandContext(ctx, w.program, "-test.run=^TestWorkload$", "-test.timeout=5m",
		fmt.Sprint("-seed=", seed), fmt.Sprint("-repeat=", n), "-result="+partial)
	// With one processor, runs differ less. Both settings also save CPU time.
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=400")
	out, err := cmd.CombinedOutput()
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if _, failed := errors.AsType[*exec.ExitError](err); failed {
		return fmt.Sprintf("%v: %s", err, abortReason.Find(out)), nil
	}
	if err != nil {
		return "", err
	}
	return "", os.Rename(partial, file)
}

// compile builds the test binary, unless it exists.
func (w *workloadRunner) compile(ctx context.Context) error {
	if w.program != "" {
		return nil
	}
	fmt.Println("compiling the workloads with", w)
	overlay, err := w.writeOverlay()
	if err != nil {
		return err
	}
	program := filepath.Join(w.scratch, "workloads.exe")
	args := []string{"test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", overlay, "-o", program, "./" + overlaidWorkloads}
	if err := run(ctx, w.module, []string{"GOWORK=off"}, "go", args...); err != nil {
		return err
	}
	w.program = program
	return nil
}
