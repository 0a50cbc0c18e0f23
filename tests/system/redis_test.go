//go:build linux

package system

import (
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// systemPython is the Python for which Debian's packages install their modules.
const systemPython = "/usr/bin/python3"

// needs skips the test if a program is not installed.
func needs(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
		t.Skipf("this test needs the packages that .ci/steps.sh installs: %v %s", err, out)
	}
}

// useRedisPy writes and reads with a client that has a pool of connections.
const useRedisPy = `
import sys, redis
r = redis.Redis(port=int(sys.argv[1]), username=sys.argv[2], password="any")
assert r.set("py", "1", ex=100) and r.incr("py") == 2 and 90 < r.ttl("py") <= 100
with r.pipeline() as p: # of MULTI and EXEC
    assert p.set("{t}a", "x").get("{t}a").incr("{t}n", 5).execute() == [True, b"x", 5]
with r.pipeline(transaction=False) as p:
    for i in range(500):
        p.set("user:%d" % i, i)
    assert all(p.execute())
assert len(set(r.scan_iter("user:*", count=50))) == 500
assert r.set("lock", "me", nx=True) and r.set("lock", "you", nx=True) is None
print("python is content")
`

func TestRedisClientsUseACluster(t *testing.T) {
	needs(t, "redis-cli", "--version")
	needs(t, "redis-benchmark", "--version")
	listen, served := linktest.FreeAddr(t), linktest.FreeAddr(t)
	_, port, _ := net.SplitHostPort(served)
	dir := t.TempDir()
	startNode(t, "--id", "n1", "--data", filepath.Join(dir, "n1"), "--listen", listen, "--gossip", linktest.FreeAddr(t), "--redis", served, "--new-cluster")
	for name, mode := range map[string]string{"orders": "cp", "carts": "ap"} {
		output(t, dir, kvctl(t), "--seeds", listen, "keyspace", "create", name, "--mode", mode)
	}
	cli := func(args ...string) string {
		t.Helper()
		return strings.TrimSpace(string(output(t, dir, "redis-cli", append([]string{"-p", port}, args...)...)))
	}
	for _, step := range []struct {
		args []string
		want string
	}{
		{[]string{"--user", "default@orders", "--pass", "any", "--no-auth-warning", "set", "42", "paid"}, "OK"},
		{[]string{"-3", "--user", "default@orders:eventual", "--pass", "any", "--no-auth-warning", "get", "42"}, "paid"},
		{[]string{"ping"}, "PONG"},
	} {
		if got := cli(step.args...); got != step.want {
			t.Errorf("redis-cli %v prints %s", step.args, got)
		}
	}
	if got := string(output(t, dir, kvctl(t), "--seeds", listen, "get", "orders/42")); !strings.Contains(got, "paid") {
		t.Errorf("kvctl reads %s", got)
	}
	bench := string(output(t, dir, "redis-benchmark", "-p", port, "--user", "default@carts", "-a", "any", "-t", "set,get", "-c", "20", "-P", "4", "-n", "2000", "-r", "100", "--csv"))
	if !strings.Contains(bench, `"SET"`) || !strings.Contains(bench, `"GET"`) || strings.Contains(bench, "rror") {
		t.Errorf("redis-benchmark prints %s", bench)
	}
	t.Run("python", func(t *testing.T) {
		needs(t, systemPython, "-c", "import redis")
		if got := string(output(t, dir, systemPython, "-c", useRedisPy, port, "default@orders")); !strings.Contains(got, "content") {
			t.Errorf("it prints %s", got)
		}
	})
}

// Where other machines can reach it, the address uses TLS, and a token or a certificate identifies clients.
func TestRedisClientsUseTLS(t *testing.T) {
	needs(t, "redis-cli", "--version")
	if !inItsOwnNetwork(t) {
		return
	}
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	kv := func(words ...string) string {
		t.Helper()
		return string(output(t, in("home"), kvctl(t), words...))
	}
	kv("cert", "ca", in("ca"))
	kv("cert", "node", "n1", "--ca", in("ca"), "--out", in("n1"), "--host", "10.0.0.1")
	kv("cert", "client", "root", "--ca", in("ca"), "--out", in("root"))
	startNode(t, "--id", "n1", "--data", in("data"), "--listen", "10.0.0.1:7400", "--gossip", "10.0.0.1:7401", "--redis", "10.0.0.1:6379", "--certs", in("n1"), "--new-cluster")
	root := []string{"--seeds", "10.0.0.1:7400", "--certs", in("root")}
	kv(append(root, "keyspace", "create", "orders", "--mode", "cp")...)
	kv(append(root, "user", "add", "alice")...)
	kv(append(root, "role", "grant", "alice", "orders/", "read,write")...)
	words := strings.Fields(kv(append(root, "user", "token", "alice")...))
	token := words[0]
	for _, word := range words {
		if strings.HasPrefix(word, "alice.") {
			token = word
		}
	}
	cli := func(args ...string) string {
		t.Helper()
		out, _ := exec.CommandContext(t.Context(), "redis-cli", append([]string{"-h", "10.0.0.1", "--no-auth-warning"}, args...)...).CombinedOutput() // compared
		return strings.TrimSpace(string(out))
	}
	secured := []string{"--tls", "--cacert", filepath.Join(in("ca"), "ca.crt")}
	for want, args := range map[string][]string{
		"OK":     append(secured[:3:3], "--user", "alice", "--pass", token, "set", "42", "paid"),
		"NOAUTH": append(secured[:3:3], "get", "42"),
		"Error":  {"get", "42"},
	} {
		if got := cli(args...); !strings.Contains(got, want) {
			t.Errorf("%s: redis-cli prints %s", want, got)
		}
	}
	byCertificate := append(secured, "--cert", filepath.Join(in("root"), "tls.crt"), "--key", filepath.Join(in("root"), "tls.key"))
	if got := cli(append(byCertificate, "get", "42")...); got != "paid" {
		t.Errorf("with a certificate redis-cli prints %s", got)
	}
}
