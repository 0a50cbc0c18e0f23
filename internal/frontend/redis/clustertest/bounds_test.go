package clustertest

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/server/node/nodetest"
	"github.com/dialkv/dialkv/internal/testing/alloctest"
	"github.com/dialkv/dialkv/store"
)

// generated is a series of commands, and what it may cost.
type generated struct {
	commands [][]string
	// want is the beginning of the last reply.
	want string
	// loaded is the size of the stored values that the commands need.
	loaded int
}

// allowed returns how many bytes the frontend, the client and the replica may allocate for the commands together.
func (g generated) allowed() int {
	n := 2<<20 + 6*g.loaded
	for _, words := range g.commands {
		n += 2 << 10
		for _, word := range words {
			n += 400 + 4*len(word)
		}
	}
	return n
}

const (
	// largeKey has a value of store.MaxValue bytes, and longerKey one that is a little shorter.
	largeKey, longerKey = "{a}large", "{a}longer"
	tooLarge            = "-ERR TooLarge"
)

// generators return commands at and beyond the limits.
var generators = []func(r *rand.Rand) generated{
	func(r *rand.Rand) generated { // an array with too many elements
		words := slices.Repeat([]string{pick(r, "DEL", "MGET", "MSET")}, 1<<16+1+r.IntN(50_000))
		return generated{commands: [][]string{words}, want: tooLarge}
	},
	func(r *rand.Rand) generated { // more keys than a transaction may have
		words := []string{pick(r, "MSET", "MSETNX")}
		for i := range pick(r, store.MaxTxnSteps+1, 1<<15-1) {
			words = append(words, "{a}"+strconv.Itoa(i), "")
		}
		return generated{commands: [][]string{words}, want: tooLarge}
	},
	func(r *rand.Rand) generated { // many steps on one key
		del := append([]string{"DEL"}, slices.Repeat([]string{"{a}absent"}, 10_000+r.IntN(20_000))...)
		return generated{commands: inMulti(del, del), want: "*2"}
	},
	func(r *rand.Rand) generated { // many small changes of a large value
		n := 200 + r.IntN(1000)
		return generated{commands: inMulti(slices.Repeat([][]string{{"APPEND", longerKey, "v"}}, n)...), want: "*" + strconv.Itoa(n), loaded: 6 * store.MaxValue}
	},
	func(r *rand.Rand) generated { // a reply with many large values
		n := pick(r, 15, 17, 1000)
		g := generated{want: "*", loaded: min(n, 17) * store.MaxValue}
		if n > 16 {
			g.want = tooLarge
		}
		keys := slices.Repeat([]string{largeKey}, n)
		g.commands = pick(r,
			inMulti(append([]string{"MGET"}, keys...), []string{"SETNX", largeKey, ""}),
			[][]string{append([]string{"EVAL", "return redis.call('mget', unpack(KEYS))", strconv.Itoa(n)}, keys...)})
		if len(g.commands) == 1 && n < 16 { // the script copies its reply several times
			g.loaded *= 2
		}
		return g
	},
	func(r *rand.Rand) generated { // a long pattern
		pattern := pick(r, "*["+strings.Repeat("b", store.MaxValue-3)+"]", strings.Repeat("*a", store.MaxValue/2), "*"+strings.Repeat("a", 2000)+"b")
		return generated{commands: [][]string{pick(r, []string{"KEYS", pattern}, []string{"SCAN", "0", "MATCH", pattern}, []string{"CONFIG", "GET", pattern})}, want: "*"}
	},
	func(r *rand.Rand) generated { // a string that a script could not keep
		source := pick(r, "string.rep('v', 1e9)", "local s = 'v' while true do s = s .. s end")
		return generated{commands: [][]string{{"EVAL", source, "0"}}, want: "-ERR", loaded: 16 << 20}
	},
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func inMulti(commands ...[]string) [][]string {
	return slices.Concat([][]string{{"MULTI"}}, commands, [][]string{{"EXEC"}})
}

// skipReply reads a reply without keeping its values, and returns its first line.
func (c *client) skipReply() string {
	line, err := c.In.ReadString('\n')
	if err != nil {
		c.t.Fatal(err)
	}
	n, _ := strconv.Atoi(strings.TrimSpace(line[1:]))
	if line[0] == '$' && n >= 0 {
		_, _ = io.CopyN(io.Discard, c.In, int64(n+2)) // the next read fails too
	}
	for i := 0; line[0] == '*' && i < n; i++ {
		c.skipReply()
	}
	return line
}

// exchange sends commands one by one, and returns the first line of the last reply and the bytes that were allocated.
func (c *client) exchange(commands ...[]string) (last string, allocated int) {
	_ = c.SetDeadline(time.Time{}) // a pipe has deadlines
	var encoded [][]byte
	for _, words := range commands {
		encoded = append(encoded, []byte(redistest.Bulk(words...)))
	}
	allocated = alloctest.Bytes(func() {
		for _, command := range encoded {
			_, _ = c.Write(command) // the read fails too
			last = c.skipReply()
		}
	})
	return last, allocated
}

// startWithLargeKeys returns a client of a server with the memory, whose keyspace has large values and a long key.
func startWithLargeKeys(t *testing.T, memory *budget.Budget) *client {
	c := start(t, 1, func(cfg *node.Config) { cfg.Network.Redis, cfg.Network.RedisKeyspace = "", "" })
	r, _ := c.serveWithin(t, memory)
	for key, size := range map[string]int{largeKey: store.MaxValue, longerKey: store.MaxValue - 20_000, strings.Repeat("a", store.MaxKey): 1} {
		if got, _ := r.exchange([]string{"SET", key, strings.Repeat("v", size)}); got != "+OK\r\n" {
			t.Fatal(got)
		}
	}
	return r
}

func TestGeneratedCommandsAllocateInProportionToTheirData(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		memory := budget.New(96<<20, time.Hour)
		r := startWithLargeKeys(t, memory)
		random := rand.New(rand.NewPCG(1, 2))
		for i := range 4 * len(generators) {
			time.Sleep(time.Second) // the engine has finished its work
			g := generators[i%len(generators)](random)
			got, allocated := r.exchange(g.commands...)
			middle := g.commands[len(g.commands)/2]
			name := fmt.Sprintf("request %d with %.20q", i, middle[:min(3, len(middle))])
			if !strings.HasPrefix(got, g.want) {
				t.Errorf("%s returned %.200s, want %s", name, got, g.want)
			}
			synctest.Wait()
			if allocated > g.allowed() || memory.Used() != 0 {
				t.Errorf("%s allocated %d bytes of %d, and %d are still charged", name, allocated, g.allowed(), memory.Used())
			}
		}
	})
}

func TestCommandsAreChargedForWhatTheyHold(t *testing.T) { linktest.Bubble(t, commandsAreCharged) }

func commandsAreCharged(t *testing.T) {
	memory := budget.New(8<<20, time.Hour)
	r := startWithLargeKeys(t, memory)
	watch := []string{"WATCH"}
	for i := range 15 {
		watch = append(watch, strings.Repeat(string(rune('b'+i)), store.MaxKey))
	}
	for name, commands := range map[string][][]string{
		"the values of EXISTS":      {{"EXISTS", largeKey, longerKey}},
		"the values of MSETNX":      {{"MSETNX", largeKey, "", longerKey, ""}},
		"the reads of a script":     {{"EVAL", "return redis.call('strlen', '" + largeKey + "')", "0"}},
		"the writes of a script":    {{"EVAL", "return redis.call('set', '{a}b', string.rep('v', 1e5))", "0"}},
		"the reply of a pure read":  inMulti([]string{"GET", largeKey}),
		"watched keys":              {{"UNWATCH"}, watch, {"WATCH", strings.Repeat("z", store.MaxKey)}},
		"the reply to COMMAND INFO": {append([]string{"COMMAND", "INFO"}, slices.Repeat([]string{"get"}, 1500)...)},
	} {
		others := memory.Open(func() bool { return false })
		others.Add(12 << 20)
		if got, _ := r.exchange(commands...); !noMemory.MatchString(got) {
			t.Errorf("%s with full buffers: got %.200s, want %s", name, got, noMemory)
		}
		others.Close()
		if got, _ := r.exchange(commands...); got[0] == '-' {
			t.Errorf("%s with empty buffers: %s", name, got)
		}
		r.exchange([]string{"UNWATCH"})
	}
}

// A single request may need more than the share of its connection.
func TestReadOfManyValuesMayUseAllMemory(t *testing.T) { linktest.Bubble(t, readOfManyValues) }

func readOfManyValues(t *testing.T) {
	r := startWithLargeKeys(t, budget.New(16<<20, time.Hour))
	for n, want := range map[int]string{15: "*15", 17: tooLarge} {
		if got, _ := r.exchange(append([]string{"MGET"}, slices.Repeat([]string{largeKey}, n)...)); !strings.HasPrefix(got, want) {
			t.Errorf("%d values: got %.200s, want %s", n, got, want)
		}
	}
}

func TestInfoCountsLargeValuesOfManyGroups(t *testing.T) { linktest.Bubble(t, infoCountsLargeValues) }

func infoCountsLargeValues(t *testing.T) {
	c := start(t, 1, func(cfg *node.Config) { cfg.Network.Redis, cfg.Network.RedisKeyspace = "", "" })
	nodetest.CreateKeyspace(t, c.network, &kvpb.CreateKeyspaceRequest{Name: "wide", Mode: "ap", Groups: 16})
	r, _ := c.serveWithin(t, budget.New(48<<20, time.Hour))
	r.exchange([]string{"SELECT", "wide"}, []string{"SET", "a", strings.Repeat("v", store.MaxValue)})
	if got := r.Do("INFO keyspace"); !strings.Contains(got, "keys=1,") {
		t.Error(got)
	}
}
