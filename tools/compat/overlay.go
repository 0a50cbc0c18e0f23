package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// overlaidWorkloads is the directory of a build's root module in which the overlay shows the workloads.
const overlaidWorkloads = "workloads"

// slowDiskSource adds the method SlowDisk to the package clienttest of the release oldestWithWorkloads. Its
// clusters can delay syncs, but it does not export that.
const slowDiskSource = `package clienttest

import "time"

func (c *Cluster) SlowDisk(node string, delay time.Duration) {
	c.must(c.nodes.SlowDisk(c.t.Context(), node, delay))
}
`

// rateSource adds a method that capacityFile needs to the package link of the release oldestWithWorkloads.
const rateSource = `package link

func (v Verdict) rate() int64 { return v.Bandwidth }
`

// capacityFile says how many bytes a simulated link holds. Each release gets that of the checkout, because
// wider links on one side would hide regressions.
const capacityFile = "internal/link/capacity.go"

// widenLinks adds the checkout's capacityFile to sources, and makes the pipes of the release use it.
func (w *workloadRunner) widenLinks(sources map[string]string) error {
	const pipeFile, fixed = "internal/link/pipe.go", "window-p.size"
	capacity, err := os.ReadFile(filepath.Join(w.root, capacityFile))
	if err != nil {
		return err
	}
	pipe, err := os.ReadFile(filepath.Join(w.module, pipeFile))
	if err != nil {
		return err
	}
	sources[capacityFile] = string(capacity)
	sources[pipeFile] = strings.Replace(string(pipe), fixed, "max(p.capacity(v)-p.size, 0)", 1)
	if !strings.Contains(sources[pipeFile], "p.capacity(v)") {
		return fmt.Errorf("%s of %s has no %s; adapt widenLinks in tools/compat/overlay.go", pipeFile, w, fixed)
	}
	return nil
}

// hook makes a file call a function through an exported variable, which the workloads can replace.
type hook struct{ file, function, variable string }

// hooks let the workloads set the memory of nodes, and reach their HTTP API and Redis protocol in virtual time. The
// in-memory clusters of the releases offer neither.
var hooks = []hook{
	{"internal/ops/localcluster/memory.go", "node.Open", "OpenNodeHook"},
	{"internal/frontend/gateway/http.go", "net.Listen", "ListenHook"},
}

// hookSource passes the variables of the hooks to the workloads, which also compile without them.
const hookSource = `package workloads

import (
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
)

func init() { openNodeHook, listenHook = &localcluster.OpenNodeHook, &gateway.ListenHook }
`

// apply returns the source of the hook's file in a module, with the hook added.
func (h hook) apply(module string) (string, error) {
	file := filepath.Join(module, h.file)
	source, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	if calls := strings.Count(string(source), h.function+"("); calls != 1 {
		return "", fmt.Errorf("%s has %d calls of %s instead of one; adapt the hooks in tools/compat/overlay.go", file, calls, h.function)
	}
	hooked := strings.Replace(string(source), h.function+"(", h.variable+"(", 1)
	return fmt.Sprintf("%s\nvar %s = %s\n", hooked, h.variable, h.function), nil
}

// generatedSources returns the files that the overlay adds or changes, by their path in the module.
func (w *workloadRunner) generatedSources() (map[string]string, error) {
	sources := map[string]string{overlaidWorkloads + "/overlay_test.go": hookSource}
	if w.release == oldestWithWorkloads {
		sources["client/clienttest/slowdisk.go"] = slowDiskSource
		sources["internal/link/rate.go"] = rateSource
	}
	if err := w.widenLinks(sources); err != nil {
		return nil, err
	}
	for _, h := range hooks {
		source, err := h.apply(w.module)
		if err != nil {
			return nil, err
		}
		sources[h.file] = source
	}
	return sources, nil
}

// writeOverlay writes a file for the go command's flag -overlay, and returns its path. The overlay puts the
// workloads of the checkout and their hooks into the build's root module, so nothing is written there.
func (w *workloadRunner) writeOverlay() (string, error) {
	sources, err := w.generatedSources()
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for _, file := range w.workloads {
		replace[filepath.Join(w.module, overlaidWorkloads, filepath.Base(file))] = file
	}
	for path, source := range sources {
		file := filepath.Join(w.scratch, strings.ReplaceAll(path, "/", "-"))
		if err := os.WriteFile(file, []byte(source), 0o644); err != nil {
			return "", err
		}
		replace[filepath.Join(w.module, path)] = file
	}
	encoded, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(w.scratch, "overlay.json")
	return overlay, os.WriteFile(overlay, encoded, 0o644)
}
