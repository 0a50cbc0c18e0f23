//go:build unix

package system

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// securedCluster is a cluster of three nodes with certificates and config files.
type securedCluster struct {
	t     *testing.T
	dir   string
	seeds []string
	nodes map[string]*handNode
}

// startSecuredCluster uses the given kvctl to issue certificates and to run the nodes. The users
// root and alice get client certificates. The directory ca-only is for clients with a token.
func startSecuredCluster(t *testing.T, program string) *securedCluster {
	c := &securedCluster{t: t, dir: t.TempDir(), nodes: map[string]*handNode{}}
	c.run(program, "cert", "ca", c.path("ca"))
	for _, user := range []string{"root", "alice"} {
		c.run(program, "cert", "client", user, "--ca", c.path("ca"), "--out", c.path(user))
	}
	ca, err := os.ReadFile(c.path("ca/ca.crt"))
	if err = errors.Join(err, os.Mkdir(c.path("ca-only"), 0o700), os.WriteFile(c.path("ca-only/ca.crt"), ca, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		c.run(program, "cert", "node", name, "--ca", c.path("ca"), "--out", c.path(name))
		listen, file := linktest.FreeAddr(t), c.path(name+".yaml")
		config := fmt.Sprintf("id: %s\ndata: %q\ncerts: %q\nlisten: %s\ngossip: %s\nzone: zone-%[1]s\n",
			name, c.path("data-"+name), c.path(name), listen, linktest.FreeAddr(t))
		if name == "n1" {
			config += "new-cluster: true\n"
		} else {
			config += fmt.Sprintf("join: [%q]\n", c.seeds[0])
		}
		if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
			t.Fatal(err)
		}
		c.seeds, c.nodes[name] = append(c.seeds, listen), &handNode{flags: []string{"--config", file}}
		c.nodes[name].start(t, program)
	}
	return c
}

func (c *securedCluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *securedCluster) run(program string, args ...string) string {
	c.t.Helper()
	return strings.TrimSpace(string(output(c.t, c.path("home"), program, args...)))
}

// as returns a function that runs the given kvctl with the certificate of a user.
func (c *securedCluster) as(user, program string) func(args ...string) string {
	return func(args ...string) string {
		c.t.Helper()
		return c.run(program, append(args, "--seeds", strings.Join(c.seeds, ","), "--certs", c.path(user))...)
	}
}

// get reads a key of orders at one node, with a directory of certificates and an optional token.
func (c *securedCluster) get(node, certs, token, key string) error {
	cl, err := client.Open(c.t.Context(), client.Config{Seeds: c.seeds, At: node, Certs: c.path(certs), Token: token, Timeout: 30 * time.Second})
	if err != nil {
		return err
	}
	defer cl.Close()
	_, err = cl.Keyspace("orders").Get(c.t.Context(), key)
	return err
}

// A released cluster has certificates, a rotated gossip key, users, tokens and config
// files. It is upgraded node by node, one node goes back and forth, and the upgrade is finished. No call
// fails, no write is lost, and each node grants and refuses what it did before.
func TestReleasedSecuredClusterIsUpgradedWhileInUse(t *testing.T) {
	t.Parallel()
	before, now := releasedKvctl(t, lastRelease), kvctl(t)
	c := startSecuredCluster(t, before)
	admin := c.as("root", before)
	admin("keyspace", "create", "orders", "--mode", "cp", "--groups", "2")
	admin("keyspace", "create", "carts", "--mode", "ap")
	admin("cert", "rotate", "gossip")
	admin("user", "add", "alice")
	admin("role", "grant", "alice", "orders/eu/", "read,write")
	admin("role", "grant", "writers", "orders/new/", "read,write")
	admin("role", "grant", "writers", "carts/new/", "read,write")
	admin("user", "add", "bob", "--role", "writers")
	token := admin("user", "token", "bob")
	var revoked struct{ ID, Token string }
	if err := json.Unmarshal([]byte(admin("user", "token", "bob", "-o", "json")), &revoked); err != nil {
		t.Fatal(err)
	}
	admin("user", "token", "bob", "--revoke", revoked.ID)
	for _, key := range []string{"orders/eu/1", "orders/new/first"} {
		admin("put", key, "paid")
	}

	checkRights := func(node string) {
		t.Helper()
		for _, read := range []struct {
			name, certs, token, key string
			want                    error
		}{
			{"alice within her prefix", "alice", "", "eu/1", nil},
			{"alice outside her prefix", "alice", "", "new/first", store.Denied},
			{"bob within the prefix of his role", "ca-only", token, "new/first", nil},
			{"bob outside the prefix of his role", "ca-only", token, "eu/1", store.Denied},
			{"a revoked token", "ca-only", revoked.Token, "new/first", store.Unauthenticated},
			{"a token that was never issued", "ca-only", "bob.invented", "new/first", store.Unauthenticated},
		} {
			if err := c.get(node, read.certs, read.token, read.key); !errors.Is(err, read.want) {
				t.Errorf("%s at %s: got %v, want %v", read.name, node, err, read.want)
			}
		}
		if got := c.as("alice", before)("get", "orders/eu/1", "--at", node, "--timeout", "30s"); got != "paid" {
			t.Errorf("the released kvctl reads %q at %s", got, node)
		}
	}
	use := useCluster(t, client.Config{Seeds: c.seeds, Certs: c.path("ca-only"), Token: token})
	for _, step := range []struct{ node, program string }{{"n1", now}, {"n2", now}, {"n3", now}, {"n1", before}, {"n1", now}} {
		c.nodes[step.node].restart(t, step.program)
		use.awaitWrites(t)
		checkRights(step.node)
	}
	c.as("root", now)("cluster", "upgrade", "--yes")
	use.awaitWrites(t)
	checkRights("n2")
	use.stop()
	use.verify(t, use.client)

	// The new kvctl manages the cluster with the CA and the administrator of the release.
	c.run(now, "cert", "client", "carol", "--ca", c.path("ca"), "--out", c.path("carol"))
	c.as("root", now)("user", "add", "carol", "--role", "writers")
	c.as("root", now)("cert", "rotate", "gossip")
	if got := c.as("carol", now)("get", "orders/new/first"); got != "paid" {
		t.Errorf("a new user reads %q", got)
	}
}
