package clustertest

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/nodetest"
)

// exec runs commands as a transaction, and returns the answer to EXEC.
func (c *client) exec(commands ...string) string {
	c.t.Helper()
	c.check([2]string{"MULTI", "+OK"})
	for _, command := range commands {
		c.check([2]string{command, "+QUEUED"})
	}
	return c.Do("EXEC")
}

func TestWatchSeesEveryWriteOfAnAbsentKey(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	r, other := c.connect(t, 0), c.connect(t, 0)
	transactions := [][]string{
		{}, {"SET {t}out 1"}, {"APPEND {t}out 1"}, {"SETNX {t}k 1", "DEL {t}k"},
		{redistest.Eval("return 1", "0")}, {redistest.Eval("return redis.call('MGET', '{t}a', '{t}b')", "0")},
	}
	for _, between := range []struct {
		commands []string
		written  bool
	}{
		{[]string{"SET {t}k 1", "DEL {t}k"}, true},
		{[]string{"SET {t}k 1 PX 1"}, true},
		{[]string{"INCR {t}k", "FLUSHDB"}, true},
		{[]string{"MULTI", "SET {t}k 1", "DEL {t}k", "EXEC"}, true},
		{[]string{"MULTI", "SETNX {t}k 1", "DEL {t}k", "EXEC"}, true},
		{[]string{redistest.Eval("redis.call('SET', KEYS[1], 1) redis.call('DEL', KEYS[1])", "1 {t}k")}, true},
		{[]string{"SET {t}k2 1", "DEL {t}k2", "DEL {t}k", "EXPIRE {t}k 1", "FLUSHDB"}, false},
		{nil, false},
	} {
		for _, commands := range transactions {
			r.check([][2]string{{"DEL {t}out", ":…"}, {"WATCH {t}k {t}unused", "+OK"}}...)
			for _, command := range between.commands {
				other.Do(command)
			}
			other.until("EXISTS {t}k", ":0")
			want := "["
			if between.written {
				want = "nil"
			}
			if got := r.exec(commands...); !strings.HasPrefix(got, want) {
				t.Errorf("%q after %q: got %s, want %s", commands, between.commands, got, want)
			}
			if between.written {
				r.check([2]string{"GET {t}out", "nil"})
			}
		}
	}

	nodetest.CreateKeyspace(t, c.network, &kvpb.CreateKeyspaceRequest{Name: "stock", Mode: "cp"})
	r.check([][2]string{{"WATCH k", "+OK"}, {"SELECT stock", "+OK"}, {"WATCH k", "+OK"}, {"SELECT orders", "+OK"}}...)
	if got := r.exec("SET k 1"); !strings.Contains(got, "watches keys of the keyspace stock") {
		t.Errorf("a key with the same name in another keyspace: got %s", got)
	}
}

func TestUnwatchForgetsTheKeys(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	r := c.connect(t, 0, "WATCH k")
	c.connect(t, 0, "SET k 1")
	r.check([2]string{"UNWATCH", "+OK"})
	if got := r.exec("GET k"); got != "[1]" {
		t.Errorf("EXEC answers %s", got)
	}
}
