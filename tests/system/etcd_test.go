//go:build linux

package system

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// startEtcd runs etcd until the test ends, and returns a function that runs etcdctl on it.
func startEtcd(t *testing.T) (etcdctl func(args ...string) []byte) {
	t.Helper()
	needs(t, "etcd", "--version")
	needs(t, "etcdctl", "version")
	dir, clients, peers := t.TempDir(), "http://"+linktest.FreeAddr(t), "http://"+linktest.FreeAddr(t)
	etcd := exec.CommandContext(t.Context(), "etcd", "--data-dir", filepath.Join(dir, "etcd"),
		"--listen-client-urls", clients, "--advertise-client-urls", clients,
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--initial-cluster", "default="+peers)
	if err := etcd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = etcd.Wait() }) // the end of the context kills it
	return func(args ...string) []byte {
		t.Helper()
		return output(t, dir, "etcdctl", append([]string{"--endpoints", clients, "--dial-timeout", "1m", "--command-timeout", "1m"}, args...)...)
	}
}

func TestImportReadsTheOutputOfEtcdctl(t *testing.T) {
	t.Parallel()
	etcdctl := startEtcd(t)
	dir, listen := t.TempDir(), linktest.FreeAddr(t)
	startNode(t, "--id", "n1", "--data", filepath.Join(dir, "n1"), "--listen", listen, "--gossip", linktest.FreeAddr(t), "--new-cluster")
	output(t, dir, kvctl(t), "--seeds", listen, "keyspace", "create", "config", "--mode", "cp")
	move := func(want string, flags ...string) {
		t.Helper()
		cmd := commandAt(t, dir, kvctl(t), "--seeds", listen, "import", "config", "-", "-o", "json")
		cmd.Stdin = bytes.NewReader(etcdctl(append([]string{"get", "", "--prefix", "-w", "json"}, flags...)...))
		if said, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(said), want) {
			t.Fatalf("with %v: %v, want %q in\n%s", flags, err, want, said)
		}
	}

	move("the file has no rows")
	etcdctl("put", "/app/käse", "two\nlines")
	etcdctl("put", "binary", "\xff\x01")
	etcdctl("put", "empty", "")
	lease := strings.Fields(string(etcdctl("lease", "grant", "600")))[1]
	etcdctl("put", "lock", "mine", "--lease", lease)
	move("etcd has counted more keys", "--limit", "1")
	move("does not expire; rows with it: 1, the first in line 1 (object 4)")
	move(`"objects":[[1,4]]`)

	const want = `{"key":"/app/käse","value":"two\nlines"}
{"key":"binary","value_base64":"/wE="}
{"key":"empty","value":""}
{"key":"lock","value":"mine"}
`
	if got := output(t, dir, kvctl(t), "--seeds", listen, "export", "config"); string(got) != want {
		t.Errorf("the keyspace holds\n%s", got)
	}
}
