//go:build linux

package system

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/redigo"
	"github.com/gomodule/redigo/redis"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// redisCluster starts three nodes with one cp keyspace of four groups, and returns their Redis ports.
func redisCluster(t *testing.T) (ports []string) {
	t.Helper()
	dir, seed := t.TempDir(), linktest.FreeAddr(t)
	for i := range 3 {
		id, listen, gossip, served := fmt.Sprint("n", i+1), linktest.FreeAddr(t), linktest.FreeAddr(t), linktest.FreeAddr(t)
		begin := "--join=" + seed
		if i == 0 {
			listen, begin = seed, "--new-cluster"
		}
		startNode(t, "--id", id, "--data", filepath.Join(dir, id), "--listen", listen, "--gossip", gossip, "--redis", served, begin)
		_, port, _ := net.SplitHostPort(served)
		ports = append(ports, port)
	}
	output(t, dir, kvctl(t), "--seeds", seed, "--timeout", "1m", "keyspace", "create", "app", "--mode", "cp", "--groups", "4")
	return ports
}

func TestRedisLibrariesWorkUnchanged(t *testing.T) {
	ports := redisCluster(t)
	for _, check := range []string{"lock", "rate-limiter", "session-store"} {
		t.Run("python "+check, func(t *testing.T) {
			needs(t, systemPython, "-c", "import redis, limits, flask_session")
			script, err := filepath.Abs(filepath.Join("testdata", "redis_libraries.py"))
			if err != nil {
				t.Fatal(err)
			}
			output(t, t.TempDir(), systemPython, append([]string{script, check}, ports...)...)
		})
	}
	t.Run("examples of the manual", func(t *testing.T) {
		needs(t, systemPython, "-c", "import redis")
		page, err := os.ReadFile("../../docs/redis.md")
		examples := regexp.MustCompile("(?s)```python\n(.*?)```").FindAllStringSubmatch(string(page), -1)
		if len(examples) == 0 {
			t.Fatalf("the page has no examples: %v", err)
		}
		for _, example := range examples {
			output(t, t.TempDir(), systemPython, "-c", strings.ReplaceAll(example[1], "6379", ports[0]))
		}
	})
	t.Run("redsync", func(t *testing.T) {
		mine, other := redsyncMutex(t, ports[0]), redsyncMutex(t, ports[1])
		if err := mine.TryLockContext(t.Context()); err != nil {
			t.Fatalf("take a free lock: %v", err)
		}
		if other.TryLockContext(t.Context()) == nil {
			t.Fatal("the lock has two holders")
		}
		if ok, err := mine.ExtendContext(t.Context()); !ok {
			t.Fatalf("extend the lock: %v", err)
		}
		if ok, err := mine.UnlockContext(t.Context()); !ok {
			t.Fatalf("release the lock: %v", err)
		}
		if err := other.TryLockContext(t.Context()); err != nil {
			t.Fatalf("take a released lock: %v", err)
		}
		if ok, _ := mine.UnlockContext(t.Context()); ok {
			t.Error("a former holder has released the lock")
		}
	})
}

func redsyncMutex(t *testing.T, port string) *redsync.Mutex {
	pool := &redis.Pool{Dial: func() (redis.Conn, error) { return redis.Dial("tcp", net.JoinHostPort("127.0.0.1", port)) }}
	t.Cleanup(func() { _ = pool.Close() })
	return redsync.New(redigo.NewPool(pool)).NewMutex("export", redsync.WithExpiry(10*time.Minute))
}
