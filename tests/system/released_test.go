//go:build unix

package system

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// The releases of docs/compatibility.md.
const (
	firstRelease   = "0.1.0"
	secondRelease  = "0.2.0"
	thirdRelease   = "0.3.0"
	fourthRelease  = "0.4.0"
	fifthRelease   = "0.5.0"
	sixthRelease   = "0.6.0"
	seventhRelease = "0.7.0"
	eighthRelease  = "0.8.0"
	ninthRelease   = "0.9.0"
)

var releases = []string{
	firstRelease, secondRelease, thirdRelease, fourthRelease, fifthRelease, sixthRelease, seventhRelease, eighthRelease,
	ninthRelease,
}

// isSince reports whether a kvctl of releasedKvctl belongs to the release oldest or to a later one.
func isSince(released, oldest string) bool {
	release, _ := releaseOfKvctl.Load(released)
	return slices.Index(releases, release.(string)) >= slices.Index(releases, oldest)
}

// releaseOfKvctl maps each path that releasedKvctl has returned to its release.
var releaseOfKvctl sync.Map

// withEachRelease runs a long test once with the kvctl of each release.
func withEachRelease(t *testing.T, test func(t *testing.T, released string)) {
	withReleasesSince(t, firstRelease, test)
}

// withReleasesSince is withEachRelease without the releases before oldest. The name of the last subtest ends
// in "newest", by which .ci/run selects it.
func withReleasesSince(t *testing.T, oldest string, test func(t *testing.T, released string)) {
	linktest.Long(t)
	t.Parallel()
	for _, release := range releases[slices.Index(releases, oldest):] {
		name := release
		if release == releases[len(releases)-1] {
			name += "-newest"
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, releasedKvctl(t, release))
		})
	}
}

// A cluster of the released programs is upgraded node by node, and one node goes back and forth,
// while clients of both builds use it. Then the upgrade is finished while nodes are killed. The release
// refuses the cluster. No acknowledged write is lost, and the new kvctl
// reads the files of the released one.
func TestReleasedClusterIsUpgradedWhileInUse(t *testing.T) {
	withEachRelease(t, func(t *testing.T, released string) { upgradeWhileInUse(t, past{released: released}) })
}

// One release has started the cluster, and the next one runs it, with or without a finished upgrade.
func TestReleasedClusterIsUpgradedASecondTime(t *testing.T) {
	linktest.Long(t)
	t.Parallel()
	for i := slices.Index(releases, thirdRelease); i < len(releases); i++ {
		founder, release := releases[i-1], releases[i]
		for name, finished := range map[string]bool{"finished": true, "unfinished": false} {
			t.Run(release+"-"+name, func(t *testing.T) {
				t.Parallel()
				upgradeWhileInUse(t, past{releasedKvctl(t, founder), releasedKvctl(t, release), finished})
			})
		}
	}
}

var oneDeleted = regexp.MustCompile(`"count": ?1\b`)

// past names the programs that have run a cluster.
type past struct {
	founder  string // has started it; "" if released has
	released string // runs it
	finished bool   // released has finished its own upgrade from founder
}

func upgradeWhileInUse(t *testing.T, past past) {
	released := past.released
	dir := t.TempDir()
	home, session, snapshot := filepath.Join(dir, "home"), filepath.Join(dir, "session"), filepath.Join(dir, "orders.snap")
	t.Cleanup(func() { stopClusters(t, home) })
	runs := func(program string) func(args ...string) string {
		return func(args ...string) string {
			t.Helper()
			return strings.TrimSpace(string(output(t, home, program, args...)))
		}
	}
	before, now := runs(cmp.Or(past.founder, released)), runs(kvctl(t))

	// A recovery writes snapshot files without a long log, and the nodes that are added get them too.
	archived := string(valueOf("archived/0"))
	before("cluster", "start", "-n", "1", "--name", "u", "--dir", filepath.Join(dir, "data"), "--timeout", "3m")
	before("keyspace", "create", "archive", "--mode", "cp")
	before("put", "archive/kept", archived, "--timeout", "30s")
	before("node", "kill", "n1")
	before("node", "recover", "n1", "--yes")
	before("node", "restart", "n1", "--timeout", "3m")
	before("cluster", "add")
	before("cluster", "add")
	before("keyspace", "alter", "archive", "--replicas", "3")

	before("keyspace", "create", "orders", "--mode", "cp", "--groups", "2")
	before("keyspace", "create", "carts", "--mode", "ap")
	for _, key := range []string{"orders/kept", "carts/kept"} {
		before("put", key, "first", "--session", session, "--timeout", "30s")
	}
	before("snapshot", "save", "orders", snapshot)

	p := openCluster(t, home, "u")
	if past.founder != "" {
		before = runs(released)
		for _, node := range p.Nodes() {
			before("node", "restart", node, "--timeout", "3m")
		}
	}
	if past.finished {
		before("cluster", "upgrade", "--yes", "--timeout", "3m")
	}
	c := connect(t, p)
	writers := []*writers{startWriters(t, c, "orders", 1), startWriters(t, c, "carts", 1)}
	for _, step := range []struct {
		by      func(args ...string) string
		node    string
		earlier string // a node that runs the release afterwards
	}{{now, "n1", "n2"}, {now, "n2", "n3"}, {now, "n3", ""}, {before, "n1", "n1"}, {now, "n1", ""}} {
		step.by("node", "restart", step.node, "--timeout", "3m")
		for _, w := range writers {
			w.awaitWrites(t, 20)
		}
		for _, key := range []string{"orders/kept", "carts/kept"} {
			if got := before("get", key, "--at", step.node, "--timeout", "30s"); got != "first" {
				t.Errorf("after a restart of %s, the released kvctl reads %q from %s", step.node, got, key)
			}
		}
		now("put", "orders/old/key", "v", "--timeout", "30s")
		if said := now("delete", "orders", "--prefix", "old/", "--yes", "-o", "json"); !oneDeleted.MatchString(said) {
			t.Errorf("after a restart of %s, the delete of a prefix says %s", step.node, said)
		}
		if step.earlier != "" {
			fails(t, home, "nothing was changed: "+step.earlier+" runs an earlier release", kvctl(t), "cluster", "upgrade", "--yes")
		}
	}
	checkUpgradeIsUnfinished(t, home, p)
	finishUnderKills(t, home, p)
	if said := now("cluster", "upgrade"); !strings.Contains(said, "the upgrade is finished") {
		t.Errorf("with nothing left to do, the command says:\n%s", said)
	}
	for _, w := range writers {
		w.awaitWrites(t, 20)
		w.stop()
	}
	checkReleaseIsRefused(t, home, released, p)
	for _, node := range p.Nodes() {
		at, err := p.Client(t.Context(), node)
		if err != nil {
			t.Fatal(err)
		}
		for _, w := range writers {
			w.verify(t, at.Keyspace(w.keyspace.Name()))
		}
		_ = at.Close() // it has written nothing
		if got := now("get", "archive/kept", "--at", node, "--timeout", "30s"); got != archived {
			t.Errorf("%s has %.20q of the released snapshot", node, got)
		}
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
	fails(t, home, "the joining node runs an earlier release", released, "cluster", "add")
}

// checkUpgradeIsUnfinished checks a cluster whose nodes run this build, and whose version is not the newest.
func checkUpgradeIsUnfinished(t *testing.T, home string, p *localcluster.Procs) {
	t.Helper()
	status := string(output(t, home, kvctl(t), "cluster", "status"))
	if !strings.Contains(status, "the upgrade is not finished") {
		t.Errorf("the status does not name the upgrade:\n%s", status)
	}
	for _, node := range []string{"n2", "n3"} {
		if strings.Contains(status, "(cluster version 1)") && !hasSnapshotFile(dataOf(t, p, node)) {
			t.Errorf("%s has no snapshot file of the old format", node)
		}
	}
	fails(t, home, "cannot be undone", kvctl(t), "cluster", "upgrade")
}

// finishUnderKills finishes the upgrade. It kills n2 as soon as its directory has prepared the newest version,
// and n3 as soon as its directory uses it, and starts both again.
func finishUnderKills(t *testing.T, home string, p *localcluster.Procs) {
	program, kills := kvctl(t), new(sync.WaitGroup)
	ctx, cancel := context.WithCancel(t.Context())
	defer func() { cancel(); kills.Wait() }()
	for node, uses := range map[string]bool{"n2": false, "n3": true} {
		identity := filepath.Join(dataOf(t, p, node), "identity.json")
		kills.Go(func() {
			for !hasNewestVersion(identity, uses) {
				if sleep.For(ctx, time.Millisecond) != nil {
					return
				}
			}
			killed := p.Kill(ctx, node)
			if out, err := commandAt(t, home, program, "node", "restart", node, "--timeout", "3m").CombinedOutput(); killed != nil || err != nil {
				t.Errorf("kill and restart of %s: %v, %v\n%s", node, killed, err, out)
			}
		})
	}
	output(t, home, program, "cluster", "upgrade", "--yes", "--timeout", "3m")
	kills.Wait()
}

// hasNewestVersion reports whether an identity file has prepared the newest version, or also uses it.
func hasNewestVersion(file string, uses bool) bool {
	var id struct {
		Version  clusterversion.Version
		Upgraded bool
	}
	b, err := os.ReadFile(file)
	return err == nil && json.Unmarshal(b, &id) == nil && id.Version == clusterversion.Newest && (id.Upgraded || !uses)
}

func dataOf(t *testing.T, p *localcluster.Procs, node string) string {
	t.Helper()
	dir, _, err := p.Data(node)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// hasSnapshotFile reports whether a data directory has a Raft snapshot that is larger than a large value.
func hasSnapshotFile(dir string) (found bool) {
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		b, _ := os.ReadFile(path) // fails for directories, and for files that the node has just deleted
		found = found || bytes.HasPrefix(b, []byte("dialkvS2")) && len(b) > 4<<10
		return nil
	})
	return found && err == nil
}

// checkReleaseIsRefused starts a release on the upgraded directory of n1, and then this build again. The
// release opens the storage engine before it reads the identity, so files of the engine may change.
func checkReleaseIsRefused(t *testing.T, home, released string, p *localcluster.Procs) {
	t.Helper()
	if err := p.Kill(t.Context(), "n1"); err != nil {
		t.Fatal(err)
	}
	identity := filepath.Join(dataOf(t, p, "n1"), "identity.json")
	was, err := os.ReadFile(identity)
	if err != nil {
		t.Fatal(err)
	}
	fails(t, home, fmt.Sprintf("version %d)", clusterversion.Newest), released, "node", "restart", "n1")
	if is, err := os.ReadFile(identity); err != nil || !bytes.Equal(is, was) {
		t.Errorf("the release has changed the identity from %s to %s (%v)", was, is, err)
	}
	output(t, home, kvctl(t), "node", "restart", "n1", "--timeout", "3m")
}

// fails checks that a kvctl with the given KV_HOME fails, and that its output contains says.
func fails(t *testing.T, home, says, program string, args ...string) {
	t.Helper()
	if out, err := commandAt(t, home, program, args...).CombinedOutput(); err == nil || !bytes.Contains(out, []byte(says)) {
		t.Errorf("%q: got %v, want a failure that says %q\n%s", args, err, says, out)
	}
}

// commandAt returns a command that runs a kvctl with the given KV_HOME.
func commandAt(t *testing.T, home, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env = append(os.Environ(), "KV_HOME="+home, "NO_COLOR=1")
	return cmd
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
	path := filepath.Join(strings.TrimSpace(string(out)), "kvctl")
	releaseOfKvctl.Store(path, release)
	return path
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
			before, now = verdicts(t, released, "check", "replay", report), verdicts(t, kvctl(t), "check", "replay", report)
			if name == "new" { // no session has two successful calls, so the passes of these checkers were wrong
				for _, checker := range []string{"causal", "read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"} {
					if before[checker] == "pass" {
						before[checker] = ""
					}
				}
			}
			sameVerdicts(t, before, now)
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
	cmd := commandAt(t, home, program, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	var exit *exec.ExitError
	if err != nil && (!errors.As(err, &exit) || exit.ExitCode() != 7) {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return out
}
