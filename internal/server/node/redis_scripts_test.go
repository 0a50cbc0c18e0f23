package node_test

import (
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func TestRedisScriptsHaveTheRightsOfTheirCaller(t *testing.T) {
	t.Parallel()
	c := startSecured(t, "n1")
	ctx, root := t.Context(), c.admin("root")
	_, err := root.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	must(t, err)
	login := func(user, prefix string, rights ...string) func(string) string {
		_, err := root.SetUser(ctx, &kvpb.SetUserRequest{Name: user})
		must(t, err)
		c.grant(root, user, "orders", prefix, rights...)
		token, err := root.AddToken(ctx, &kvpb.AddTokenRequest{User: user})
		must(t, err)
		do := c.redisClient("n1")
		await(t, "the token is not accepted", func() bool { return do("AUTH "+token.GetSecret()) == "+OK" })
		return do
	}
	alice, carol := login("alice", "eu/", "read", "write"), login("carol", "us/", "read", "write")
	reader, writer := login("reader", "eu/", "read"), login("writer", "eu/", "write")
	check := func(do func(string) string, command, want string) {
		t.Helper()
		if got := do(command); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", command, got, want)
		}
	}
	const (
		read      = `EVAL "return redis.call('STRLEN', KEYS[1])" 1 eu/n`
		write     = `EVAL "return redis.call('SET', KEYS[1], 100)" 1 eu/n`
		increment = `EVAL "return redis.call('INCR', KEYS[1])" 1 eu/n`
	)
	check(c.redisClient("n1"), read, "-NOAUTH ")
	check(c.redisClient("n1"), "SCRIPT LOAD return", "-NOAUTH ")
	// Nobody has written at this node yet, so this transaction opens the node's exactly-once session.
	check(reader, `EVAL "return redis.call('EXISTS', 'eu/a', 'eu/b')" 0`, ":0")
	check(reader, "SCRIPT FLUSH", "-NOPERM ")
	check(writer, "SCRIPT FLUSH", "+OK")
	check(writer, write, "+OK")
	check(writer, read, "-NOPERM ")
	check(reader, write, "-NOPERM ")
	check(alice, `EVAL "redis.call('INCR', KEYS[1]) redis.call('SET', 'us/1', 1)" 1 eu/n`, "-NOPERM ")
	check(alice, `EVAL "redis.call('INCR', KEYS[1]) pcall(redis.pcall, 'GET', 'us/1')" 1 eu/n`, "-NOPERM ")
	for _, command := range []string{"KEYS *", "FLUSHDB", "INFO keyspace", "GETEX us/1 PERSIST", "MSETNX eu/1 a us/1 b"} {
		check(alice, command, "-NOPERM ")
	}
	check(reader, "FLUSHDB", "-NOPERM ")

	// Scripts that wait for the same key share a commit only if they are of one user.
	var all sync.WaitGroup
	repeat := func(do func(string) string, command, want string) {
		all.Go(func() {
			for range 30 {
				check(do, command, want)
			}
		})
	}
	repeat(alice, increment, ":")
	repeat(reader, increment, "-NOPERM ")
	repeat(carol, read, "-NOPERM ")
	all.Wait()
	check(reader, `EVAL "return 0 + redis.call('GET', KEYS[1])" 1 eu/n`, ":130")
}

func TestRestartedNodeFetchesAScriptForAUser(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	c := startSecured(t, "n1", "n2")
	ctx, root := t.Context(), c.admin("root")
	_, err := root.SetUser(ctx, &kvpb.SetUserRequest{Name: "alice"})
	must(t, err)
	token, err := root.AddToken(ctx, &kvpb.AddTokenRequest{User: "alice"})
	must(t, err)
	login := func(node string) func(string) string {
		do := c.redisClient(node)
		await(t, "the token is not accepted", func() bool { return do("AUTH "+token.GetSecret()) == "+OK" })
		return do
	}
	do := login("n2")
	do("SCRIPT LOAD return")
	sha := do("") // the second line of the answer

	c.stop("n2")
	c.start("n2")
	do = login("n2")
	do("SCRIPT EXISTS " + sha)
	if got := do(""); got != ":1" {
		t.Errorf("SCRIPT EXISTS %s: got %s", sha, got)
	}
	_, err = kvpb.NewScriptsClient(c.dial("root", "n1")).FlushScripts(ctx, &kvpb.FlushScriptsRequest{})
	if err = protocol.FromStatus(err); !errors.Is(err, store.Denied) {
		t.Errorf("a user calls the service of nodes: %v", err)
	}
}
