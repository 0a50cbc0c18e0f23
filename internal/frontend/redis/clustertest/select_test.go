package clustertest

import (
	"bytes"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	kv "github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis"
	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/server/node/nodetest"
)

func withoutFlag(cfg *node.Config) { cfg.Network.RedisKeyspace = "" }

const noDatabase = "-ERR no database is selected…"

func TestRefusedSelectOfANumberReachesNoKeys(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	zero := c.connect(t, 0, "SET k zero")
	for _, refused := range [][]string{
		{"SELECT 1"}, {"SELECT -1"}, {"SELECT 99999999999999999999"}, {"SELECT 1:eventual"}, {"SELECT 0:fast"}, {"SELECT 1 2"},
		{"GET k", "SELECT 1"}, {"SELECT 1", "SELECT nope"}, {"SELECT 1", "AUTH default x", "HELLO 2"}, {"MULTI", "SELECT 1", "EXEC"},
	} {
		r := c.connect(t, 0)
		for _, command := range refused {
			r.Do(command)
		}
		for _, command := range []string{"GET k", "SET k one", "FLUSHDB", "KEYS *", "SCAN 0", "DBSIZE", "WATCH k", "INFO keyspace", redistest.Eval("return redis.call('del', 'k')", "0")} {
			r.check([2]string{command, noDatabase})
		}
		if info := r.Do("INFO"); !strings.Contains(info, "loading:0") || strings.Contains(info, "db0") {
			t.Errorf("after %q, INFO is %s", refused, info)
		}
		r.check([][2]string{
			{"PING", "+PONG"}, {"MULTI", "+OK"}, {"DEL k", noDatabase}, {"EXEC", "-EXECABORT…"}, {"SELECT 0", "+OK"}, {"GET k", "zero"},
		}...)
	}
	zero.check([][2]string{{"SELECT nope", "-ERR NoSuchKeyspace…"}, {"GET k", "zero"}}...)

	zero.Send("SELECT 1\r\nDEL k\r\nDEL k\r\nRESET\r\nGET k\r\n")
	for _, want := range []string{"-ERR NoSuchKeyspace", "-ERR no database", "-ERR no database", "+RESET", "zero"} {
		if got := zero.Answer(); !strings.HasPrefix(got, want) {
			t.Errorf("in a pipeline: got %s, want %s", got, want)
		}
	}

	r := c.connect(t, 0)
	r.Do("SELECT 1")
	nodetest.CreateKeyspace(t, c.network, &kvpb.CreateKeyspaceRequest{Name: "1", Mode: "cp"})
	r.check([][2]string{{"SET k one", noDatabase}, {"SELECT 1", "+OK"}, {"SET k one", "+OK"}, {"INFO keyspace", "# Keyspace\r\ndb1:keys=1,…"}}...)
}

func TestSelectThatWasRefusedWhileLoadingEndsTheConnection(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var own atomic.Pointer[kv.Client]
		server := redis.NewServer(redis.Config{
			Logger: slog.New(slog.DiscardHandler), Client: own.Load,
			Act: func(ctx context.Context, _ *tls.ConnectionState, _ string) (context.Context, error) { return ctx, nil },
		})
		here, there := net.Pipe()
		go server.ServeConn(t.Context(), there)
		r := newClient(t, here)
		r.check([2]string{"SELECT 1", "-LOADING…"})
		own.Store(new(kv.Client))
		r.check([][2]string{{"INFO", "# Server…"}, {"GET k", noDatabase}}...)
		if got := r.Answer(); got != "closed" {
			t.Errorf("the connection goes on with %s", got)
		}
	})
}

func TestNumberedDatabasesStayApartAtAllNodes(t *testing.T) {
	t.Parallel()
	c := start(t, 2, withoutFlag)
	c.connect(t, 0, "SELECT orders", "SET k zero")
	for _, name := range []string{"1", "2", "0"} {
		nodetest.CreateKeyspace(t, c.network, &kvpb.CreateKeyspaceRequest{Name: name, Mode: "cp"})
	}
	c.connect(t, 0, "SELECT 1", "SET k one", "SELECT 2", "SET k two", "FLUSHDB")
	for at := range c.nodes {
		c.connect(t, at).check([][2]string{
			{"GET k", "zero"}, {"SELECT 2", "+OK"}, {"GET k", "nil"}, {"SELECT 1", "+OK"}, {"GET k", "one"},
		}...)
	}
}

func TestDatabaseZeroNeverBecomesAnotherKeyspace(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	c := start(t, 1, withoutFlag)
	own := c.goClient(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c.connect(t, 0, "SELECT orders", "SET k zero")
	var backup bytes.Buffer
	_, err := own.SaveBackup(t.Context(), &backup, kv.BackupConfig{})
	must(err)
	restore := func(names ...string) {
		_, err := own.RestoreBackup(t.Context(), bytes.NewReader(backup.Bytes()), kv.RestoreConfig{Keyspaces: names, SkipUsers: true})
		must(err)
	}
	remove := func(names ...string) {
		for _, name := range names {
			must(own.DeleteKeyspace(t.Context(), name))
		}
	}
	get := func(want string) {
		t.Helper()
		c.connect(t, 0).check([2]string{"GET k", want})
	}

	remove("orders")
	get("-ERR NoSuchKeyspace…")
	restore("orders")
	get("zero")

	remove("orders", "carts")
	restoreInTwoSteps := func() {
		restore("carts")
		get("-ERR NoSuchKeyspace…")
		restore()
		get("zero")
	}
	restoreInTwoSteps()

	c = startEmpty(t, 1, withoutFlag)
	own = c.goClient(t)
	restoreInTwoSteps()

	remove("carts")
	get("zero")
	nodetest.CreateKeyspace(t, c.network, &kvpb.CreateKeyspaceRequest{Name: "later", Mode: "cp"})
	get("zero")
}
