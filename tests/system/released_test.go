//go:build unix

package system

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// lastRelease is the release from which a rolling upgrade works.
const lastRelease = "0.9.0"

// releasedKvctl returns the path of the kvctl of a release. It makes the test a long one.
func releasedKvctl(t *testing.T, release string) string {
	t.Helper()
	linktest.Long(t)
	buildingRelease.Lock()
	defer buildingRelease.Unlock()
	return filepath.Join(compat(t, "programs", release), "kvctl")
}

// buildingRelease keeps parallel tests from building a release twice.
var buildingRelease sync.Mutex

// releasedCluster is a cluster of three nodes that the last release has started.
type releasedCluster struct {
	*localcluster.Procs
	home, released string
	before, now    func(args ...string) string // run the kvctl of the release, and that of this build
}

func startReleasedCluster(t *testing.T) releasedCluster {
	dir := t.TempDir()
	c := releasedCluster{home: filepath.Join(dir, "home"), released: releasedKvctl(t, lastRelease)}
	t.Cleanup(func() { stopClusters(t, c.home) })
	c.before, c.now = runner(t, c.home, c.released), runner(t, c.home, kvctl(t))
	c.before("cluster", "start", "-n", "3", "--name", "u", "--dir", filepath.Join(dir, "data"), "--timeout", "3m")
	c.before("keyspace", "create", "orders", "--mode", "cp", "--groups", "2")
	c.before("keyspace", "create", "carts", "--mode", "ap")
	c.Procs = openCluster(t, c.home, "u")
	return c
}

// All nodes are upgraded one by one, downgraded, and upgraded again. Then the cluster gets the newest version.
// Clients of both builds use it, and no call fails. In the end the release refuses the directories, and cannot join.
func TestReleasedClusterIsUpgradedWhileInUse(t *testing.T) {
	t.Parallel()
	c := startReleasedCluster(t)
	session := filepath.Join(t.TempDir(), "session")
	cfg, err := c.Outside()
	if err != nil {
		t.Fatal(err)
	}
	use := useCluster(t, cfg)
	check := func(step, node string) {
		t.Helper()
		use.awaitWrites(t)
		for _, key := range []string{"orders/step", "carts/step"} {
			c.before("put", key, step, "--at", node, "--session", session, "--timeout", "30s")
			if got := c.now("get", key, "--session", session, "--timeout", "30s"); got != step {
				t.Errorf("after the %s, %s is %q", step, key, got)
			}
		}
	}
	for _, round := range []struct {
		name string
		by   func(args ...string) string
	}{{"upgrade", c.now}, {"downgrade", c.before}, {"second upgrade", c.now}} {
		for _, node := range c.Nodes() {
			round.by("node", "restart", node, "--timeout", "3m")
			check(round.name+" of "+node, node)
			if node == "n2" {
				fails(t, c.home, "nothing was changed", kvctl(t), "cluster", "upgrade", "--yes")
			}
		}
	}
	if status := c.now("cluster", "status"); !strings.Contains(status, "the upgrade is not finished") {
		t.Errorf("the status does not name the upgrade:\n%s", status)
	}
	fails(t, c.home, "cannot be undone", kvctl(t), "cluster", "upgrade")
	c.now("cluster", "upgrade", "--yes", "--timeout", "3m")
	for _, node := range c.Nodes() {
		check("new version at "+node, node)
	}
	use.stop()

	checkReleaseIsRefused(t, c)
	c.verifyAtEachNode(t, use.writers)
	fails(t, c.home, "the joining node runs an older release", c.released, "cluster", "add")
}

// n2 is killed as soon as its directory has prepared the newest version, and n3 as soon as its directory uses it.
func TestReleasedClusterFinishesItsUpgradeUnderKills(t *testing.T) {
	t.Parallel()
	c := startReleasedCluster(t)
	for _, node := range c.Nodes() {
		c.now("node", "restart", node, "--timeout", "3m")
	}
	cl := connect(t, c.Procs)
	all := []*writers{startWriters(t, cl, "orders", 1), startWriters(t, cl, "carts", 1)}

	program, kills := kvctl(t), new(sync.WaitGroup)
	ctx, cancel := context.WithCancel(t.Context())
	defer func() { cancel(); kills.Wait() }()
	for node, uses := range map[string]bool{"n2": false, "n3": true} {
		dir := dataOf(t, c.Procs, node)
		kills.Go(func() {
			for !hasNewestVersion(dir, uses) {
				if sleep.For(ctx, time.Millisecond) != nil {
					return
				}
			}
			killed := c.Kill(ctx, node)
			if out, err := commandAt(t, c.home, program, "node", "restart", node, "--timeout", "3m").CombinedOutput(); killed != nil || err != nil {
				t.Errorf("kill and restart of %s: %v, %v\n%s", node, killed, err, out)
			}
		})
	}
	c.now("cluster", "upgrade", "--yes", "--timeout", "3m")
	kills.Wait()

	if said := c.now("cluster", "upgrade"); !strings.Contains(said, "the upgrade is finished") {
		t.Errorf("with nothing left to do, the command says:\n%s", said)
	}
	for _, w := range all {
		w.awaitWrites(t, 20)
		w.stop()
	}
	c.verifyAtEachNode(t, all)
}

// verifyAtEachNode reads back the acknowledged writes through each node.
func (c releasedCluster) verifyAtEachNode(t *testing.T, all []*writers) {
	t.Helper()
	for _, node := range c.Nodes() {
		at, err := c.Client(t.Context(), node)
		if err != nil {
			t.Fatal(err)
		}
		for _, w := range all {
			w.verify(t, at.Keyspace(w.keyspace.Name()))
		}
		_ = at.Close() // it has written nothing
	}
}

// hasNewestVersion reports whether a data directory has prepared the newest version, or also uses it.
func hasNewestVersion(dir string, uses bool) bool {
	var id struct {
		Version  clusterversion.Version
		Upgraded bool
	}
	b, err := os.ReadFile(filepath.Join(dir, "identity.json"))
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

// checkReleaseIsRefused starts the release on the upgraded directory of n1, and then this build again.
func checkReleaseIsRefused(t *testing.T, c releasedCluster) {
	t.Helper()
	if err := c.Kill(t.Context(), "n1"); err != nil {
		t.Fatal(err)
	}
	fails(t, c.home, fmt.Sprintf("version %d)", clusterversion.Newest), c.released, "node", "restart", "n1")
	c.now("node", "restart", "n1", "--timeout", "3m")
}

// runner returns a function that runs a kvctl with the given KV_HOME, and returns what it prints.
func runner(t *testing.T, home, program string) func(args ...string) string {
	return func(args ...string) string {
		t.Helper()
		return strings.TrimSpace(string(output(t, home, program, args...)))
	}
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
