package clustertest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestScriptReleasesOnlyItsOwnLock(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	r, other := c.connect(t, 0, "SET lock mine NX PX 100000"), c.connect(t, 0)
	sha := r.Do("SCRIPT LOAD " + strconv.Quote(redistest.ReleaseLock))
	other.check([2]string{"EVALSHA " + sha + " 1 lock theirs", ":0"})
	r.check([][2]string{{"EVALSHA " + sha + " 1 lock mine", ":1"}, {"EVALSHA " + sha + " 1 lock mine", ":0"}}...)
	other.check([2]string{"GET lock", "nil"})
}

// The rate limiters of the Python library limits are reset in this way.
func TestScriptDeletesTheKeysOfAPattern(t *testing.T) {
	t.Parallel()
	const reset = `local keys = redis.call('KEYS', KEYS[1]) return {redis.call('DEL', unpack(keys)), #redis.call('KEYS', KEYS[1])}`
	r := start(t, 1).connect(t, 0, "MSET {t}hits:1 1 {t}hits:2 2 {t}other 3")
	r.check([][2]string{{redistest.Eval(reset, "1 {t}hits:*"), "[:2 :0]"}, {"KEYS *", "[{t}other]"}}...)
}

func TestFailedScriptWritesNothing(t *testing.T) {
	t.Parallel()
	r := start(t, 1).connect(t, 0, "SET {t}a old EX 100", "SET {t}text x")
	for rest, want := range map[string]string{
		`error('no')`:                                                            "-ERR user_script:1: no script: …",
		`redis.call('INCR', '{t}text')`:                                          "-ERR value is not an integer or out of range script: …",
		`redis.call('MULTI')`:                                                    "-ERR This Redis command is not allowed from script…",
		`redis.pcall('FLUSHDB')`:                                                 "-ERR 'flushdb' is not supported in scripts",
		`pcall(redis.call, 'HSET', '{t}b', 'f', 1)`:                              "-ERR 'hset' is not supported in scripts",
		`redis.pcall('SET', '{t}b', 1, 'EX', 4e9)`:                               "-ERR invalid expire time in 'set' command: the limit is 100 years",
		`redis.pcall('INCRBYFLOAT', '{t}b', '0x10')`:                             "-ERR value is not a valid float",
		`pcall(string.match, ('x'):rep(300), ('x?'):rep(300))`:                   "-ERR pattern too complex…",
		`for i = 1, 99 do redis.call('SET', '{t}' .. i, ('x'):rep(2^20)) end`:    "-ERR the script needs more than 64 MiB of memory",
		`pcall(string.rep, 'x', 1e9)`:                                            "-ERR the script needs more than 64 MiB of memory",
		`return string.rep('x', 2^24)`:                                           "-ERR TooLarge…",
		`redis.pcall('SET', '{t}b', ('x'):rep(2^20 + 1))`:                        "-ERR TooLarge…",
		`for i = 1, 4 do redis.call('SET', '{t}' .. i, ('x'):rep(2^20)) end`:     "-ERR TooLarge…",
		`for i = 1, 2000 do redis.call('SET', '{t}' .. i, i) end`:                "-ERR TooLarge…",
		`for i = 1, 20 do redis.call('SET', 'of any group' .. i, i) end`:         "-ERR…",
		`for i = 1, 20 do redis.call('GET', 'of any group' .. i) end return 'a'`: "-ERR…",
	} {
		r.check([][2]string{{redistest.Eval("redis.call('SET', KEYS[1], 'new') "+rest, "1 {t}a"), want}, {"GET {t}a", "old"}, {"DBSIZE", ":2"}}...)
	}
}

func TestScriptOverwritesAKeyWithMoreThanItsMemory(t *testing.T) {
	linktest.Large(t)
	const source = `local s = ('x'):rep(2^19) for i = 1, 200 do redis.call('SET', KEYS[1], s) end return #redis.call('GET', KEYS[1])`
	start(t, 1).connect(t, 0).check([2]string{redistest.Eval(source, "1 a"), ":524288"})
}

// concurrently gives 32 clients of the nodes a function to repeat, until each has done so for the rounds. So the
// fast clients keep the slow ones under load. f returns false to end all.
func (c *cluster) concurrently(t *testing.T, nodes int, f func(i int, r *client) bool) {
	t.Helper()
	const clients = 32
	rounds := 3
	if linktest.IsLong() {
		rounds = 50
	}
	var unfinished atomic.Int32
	unfinished.Store(clients)
	var all sync.WaitGroup
	for i := range clients {
		r := c.connect(t, i%nodes)
		all.Go(func() {
			defer unfinished.Store(0)
			for n := 1; unfinished.Load() > 0 && f(i, r); n++ {
				if n == rounds {
					unfinished.Add(-1)
				}
			}
		})
	}
	all.Wait()
}

func TestClientsOfOneKeyGetAnExactCount(t *testing.T) {
	linktest.Large(t)
	const (
		limiter = `local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('PEXPIRE', KEYS[1], 1e6) end return n`
		bucket  = `local n = (redis.call('GET', KEYS[1]) or 0) + 1 redis.call('SET', KEYS[1], n, 'EX', 1000) return n`
	)
	c := start(t, 3)
	for name, test := range map[string]struct {
		nodes    int
		commands []string // the clients take turns
	}{
		"scripts":                    {3, []string{redistest.Eval(limiter, "1 hits"), redistest.Eval(bucket, "1 hits")}},
		"MULTI":                      {3, []string{"MULTI\r\nINCR hits\r\nEXPIRE hits 1000\r\nEXEC"}},
		"MULTI that reads first":     {3, []string{"MULTI\r\nINCR hits\r\nEXPIRE hits 1000 NX\r\nEXEC"}},
		"a script beside increments": {1, append(slices.Repeat([]string{"INCR hits"}, 31), redistest.Eval(bucket, "1 hits"))},
	} {
		t.Run(name, func(t *testing.T) {
			r := c.connect(t, 0, "DEL hits")
			var counts sync.Map
			var calls atomic.Int64
			c.concurrently(t, test.nodes, func(i int, r *client) bool {
				command := test.commands[i%len(test.commands)]
				got := r.Ask(command)
				for range strings.Count(command, "\n") {
					got = r.Reply()
				}
				if len(got.Items) > 0 {
					got = got.Items[0]
				}
				if _, twice := counts.LoadOrStore(got.Text, true); twice || got.Kind != ':' {
					t.Errorf("client %d got %v, which is no new count", i, got)
				}
				calls.Add(1)
				return !t.Failed()
			})
			r.check([2]string{"GET hits", fmt.Sprint(calls.Load())})
		})
	}
}

// Scripts that wait together share a commit. One that fails, or whose commit is refused, must not affect the others.
func TestScriptsSeeAndKeepAnInvariant(t *testing.T) {
	linktest.Large(t)
	scripts := [][2]string{
		{`redis.call('DECRBY', KEYS[1], 3) redis.call('INCRBY', KEYS[2], 3) return 'moved'`, "moved"},
		{`redis.call('INCR', KEYS[1]) redis.call('DECR', '{t}b') return 'moved'`, "moved"},
		{`return redis.call('GET', KEYS[1]) + redis.call('GET', '{t}b')`, ":100"},
		{`redis.call('INCR', KEYS[1]) error('no')`, "-ERR user_script:1: no…"},
		{`redis.call('INCR', KEYS[1]) for i = 1, 20 do redis.call('SET', 'of any group' .. i, i) end`, "-ERR…"},
	}
	c := start(t, 2)
	r := c.connect(t, 0, "MSET {t}a 100 {t}b 0")
	c.concurrently(t, 2, func(i int, r *client) bool {
		script := scripts[i%len(scripts)]
		r.check([2]string{redistest.Eval(script[0], "2 {t}a {t}b"), script[1]})
		return !t.Failed()
	})
	r.check([][2]string{{redistest.Eval(scripts[2][0], "1 {t}a"), ":100"}, {"DBSIZE", ":2"}}...)
}
