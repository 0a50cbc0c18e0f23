//go:build unix

package systemtest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// The commits that count as released. tools/compat has the same list.
const (
	firstRelease  = "31c890a"
	secondRelease = "bb42c55"
)

// withEachRelease runs a long test once with the kvctl of each release.
func withEachRelease(t *testing.T, test func(t *testing.T, released string)) {
	linktest.Long(t)
	t.Parallel()
	for _, release := range []string{firstRelease, secondRelease} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			test(t, releasedKvctl(t, release))
		})
	}
}

// A cluster of the released programs is upgraded node by node, and one node goes back and forth,
// while clients of both builds use it. No acknowledged write is lost, and the new kvctl reads the
// files of the released one.
func TestReleasedClusterIsUpgradedWhileInUse(t *testing.T) { withEachRelease(t, upgradeWhileInUse) }

func upgradeWhileInUse(t *testing.T, released string) {
	dir := t.TempDir()
	home, session, snapshot := filepath.Join(dir, "home"), filepath.Join(dir, "session"), filepath.Join(dir, "orders.snap")
	t.Cleanup(func() { stopClusters(t, home) })
	runs := func(program string) func(args ...string) string {
		return func(args ...string) string {
			t.Helper()
			return strings.TrimSpace(string(output(t, home, program, args...)))
		}
	}
	before, now := runs(released), runs(kvctl(t))

	before("cluster", "start", "-n", "3", "--name", "u", "--dir", filepath.Join(dir, "data"), "--timeout", "3m")
	before("keyspace", "create", "orders", "--mode", "cp", "--groups", "2")
	before("keyspace", "create", "carts", "--mode", "ap")
	for _, key := range []string{"orders/kept", "carts/kept"} {
		before("put", key, "first", "--session", session, "--timeout", "30s")
	}
	before("snapshot", "save", "orders", snapshot)

	c := connect(t, openCluster(t, home, "u"))
	writers := []*writers{startWriters(t, c, "orders", 1), startWriters(t, c, "carts", 1)}
	for _, step := range []struct {
		by   func(args ...string) string
		node string
	}{{now, "n1"}, {now, "n2"}, {now, "n3"}, {before, "n1"}, {now, "n1"}} {
		step.by("node", "restart", step.node, "--timeout", "3m")
		for _, w := range writers {
			w.awaitWrites(t, 20)
		}
		for _, key := range []string{"orders/kept", "carts/kept"} {
			if got := before("get", key, "--at", step.node, "--timeout", "30s"); got != "first" {
				t.Errorf("after a restart of %s, the released kvctl reads %q from %s", step.node, got, key)
			}
		}
	}
	for _, w := range writers {
		w.stop()
		w.verify(t, w.keyspace)
	}

	for _, key := range []string{"orders/kept", "carts/kept"} {
		if got := now("get", key, "--session", session, "--timeout", "30s"); got != "first" {
			t.Errorf("in the session of the released kvctl, %s is %q", key, got)
		}
	}
	now("put", "orders/kept", "second")
	now("snapshot", "verify", snapshot)
	now("snapshot", "restore", snapshot, "--yes")
	if got := now("get", "orders/kept", "--timeout", "30s"); got != "first" {
		t.Errorf("after the released snapshot was restored, orders/kept is %q", got)
	}
}

// buildingRelease keeps parallel tests from building a release twice.
var buildingRelease sync.Mutex

// releasedKvctl returns the path of the kvctl of a release.
func releasedKvctl(t *testing.T, release string) string {
	t.Helper()
	buildingRelease.Lock()
	defer buildingRelease.Unlock()
	cmd := exec.CommandContext(t.Context(), "go", "-C", filepath.Join(root, "tools"), "run", "./compat", "programs", release)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, &stderr)
	}
	if len(out) == 0 {
		t.Skip(stderr.String())
	}
	return filepath.Join(strings.TrimSpace(string(out)), "kvctl")
}

// Both programs reach the same verdicts on histories that the released kvctl recorded, and on
// copies of them that contradict themselves and have to fail.
func TestReleasedHistoryKeepsItsVerdict(t *testing.T) { withEachRelease(t, replayHistories) }

func replayHistories(t *testing.T, released string) {
	for _, workload := range []string{"ttl", "register", "bank", "watch", "lock", "set", "map", "ap-watch", "ap-scan"} {
		t.Run(workload, func(t *testing.T) {
			t.Parallel()
			report := t.TempDir()
			run := verdicts(t, released, "check", "run", "-w", workload, "--nodes", "3", "--time", "2s", "--seed", "1", "--report", report)
			want := verdicts(t, released, "check", "replay", report)
			if want[overall] != run[overall] { // the released replay has chosen claims that the workload does not make
				want = run
			}
			sameVerdicts(t, want, verdicts(t, kvctl(t), "check", "replay", report))

			history, err := os.ReadFile(filepath.Join(report, "history.jsonl"))
			if err != nil {
				t.Fatal(err)
			}
			// Mark the first writes as failed, although later operations saw them.
			history = bytes.Replace(history, []byte(`"outcome":"ok"`), []byte(`"outcome":"fail"`), 50)
			contradictory := filepath.Join(t.TempDir(), "history.jsonl")
			if err := os.WriteFile(contradictory, history, 0o600); err != nil {
				t.Fatal(err)
			}
			now := verdicts(t, kvctl(t), "check", "replay", contradictory)
			sameVerdicts(t, verdicts(t, released, "check", "replay", contradictory), now)
			if now[overall] != "fail" {
				t.Errorf("a history in which reads return values of failed writes has the verdict %q", now[overall])
			}
		})
	}
}

// Lessons and experiments that the released kvctl wrote are valid, and both programs reach the
// same result in each step. by-hand.yaml was saved from the page of the released kvctl demo.
func TestReleasedExperimentKeepsItsVerdict(t *testing.T) { withEachRelease(t, runExperiments) }

func runExperiments(t *testing.T, released string) {
	dir := t.TempDir()
	write := func(name string, text []byte) string {
		file := filepath.Join(dir, name+".yaml")
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}

	var list struct{ Lessons []struct{ Name string } }
	if err := json.Unmarshal(output(t, t.TempDir(), released, "lab", "list", "-o", "json"), &list); err != nil || len(list.Lessons) == 0 {
		t.Fatalf("%d lessons, %v", len(list.Lessons), err)
	}
	verify := []string{"lab", "verify"}
	for _, lesson := range list.Lessons {
		verify = append(verify, write(lesson.Name, output(t, t.TempDir(), released, "lab", "show", lesson.Name)))
	}
	output(t, t.TempDir(), kvctl(t), verify...)

	byHand, err := os.ReadFile(filepath.Join("testdata", "released", "by-hand.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	for name, experiment := range map[string]struct {
		text []byte
		want string
	}{
		"new":      {output(t, t.TempDir(), released, "lab", "new"), "completed"},
		"by-hand":  {byHand, "completed"},
		"deviates": {bytes.ReplaceAll(byHand, []byte("values: [paid]"), []byte("values: [open]")), "failed"},
	} {
		file := write(name, experiment.text)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			report := t.TempDir()
			before := verdicts(t, released, "lab", "run", file, "--report", report)
			now := verdicts(t, kvctl(t), "lab", "run", file, "--report", t.TempDir())
			sameVerdicts(t, before, now)
			if now[overall] != experiment.want {
				t.Errorf("it is %q, want %q", now[overall], experiment.want)
			}
			sameVerdicts(t, verdicts(t, released, "check", "replay", report), verdicts(t, kvctl(t), "check", "replay", report))
		})
	}
}

// overall is the key of the verdict on the whole file.
const overall = "overall"

// verdicts runs a command that judges a history or plays an experiment. It returns the
// verdict of each checker, or the result of each step, by its name.
func verdicts(t *testing.T, program string, args ...string) map[string]string {
	t.Helper()
	var report struct {
		Verdict  string // of a history
		Checkers []struct{ Name, Verdict string }
		Status   string // of an experiment
		Run      []struct {
			Activity     struct{ Name string }
			Status       string
			ToleranceMet any `json:"tolerance_met"`
		}
	}
	if err := json.Unmarshal(output(t, t.TempDir(), program, append(args, "-o", "json")...), &report); err != nil {
		t.Fatalf("%s %q: %v", program, args, err)
	}
	found := map[string]string{overall: report.Verdict + report.Status}
	for _, c := range report.Checkers {
		found[c.Name] = c.Verdict
	}
	for i, step := range report.Run {
		found[fmt.Sprintf("step %d, %s", i+1, step.Activity.Name)] = fmt.Sprintf("%s, tolerance met: %v", step.Status, step.ToleranceMet)
	}
	return found
}

// sameVerdicts reports each verdict of the released kvctl that differs now. There may be new
// checkers.
func sameVerdicts(t *testing.T, released, now map[string]string) {
	t.Helper()
	for name, verdict := range released {
		if now[name] != verdict {
			t.Errorf("%s: %q, with the released kvctl %q", name, now[name], verdict)
		}
	}
}

// output runs a kvctl with the given KV_HOME and returns what it prints. Exit status 7 is a verdict
// and no failure.
func output(t *testing.T, home, program string, args ...string) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env = append(os.Environ(), "KV_HOME="+home, "NO_COLOR=1")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	var exit *exec.ExitError
	if err != nil && (!errors.As(err, &exit) || exit.ExitCode() != 7) {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return out
}
