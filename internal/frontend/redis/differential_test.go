package redis_test

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/server/node"
)

// These tests send the same commands to a node and to a real redis-server, and compare the replies. Where
// they tolerate a difference, docs/redis.md lists it.

// startRedis starts a redis-server and returns its address. It skips the test if none is installed.
func startRedis(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("redis-server"); err != nil {
		t.Skipf("this test needs the package redis-server: %v", err)
	}
	addr := linktest.FreeAddr(t)
	host, port, _ := net.SplitHostPort(addr)
	cmd := exec.CommandContext(t.Context(), "redis-server", "--bind", host, "--port", port, "--dir", t.TempDir(), "--save", "")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // it is killed
	var log strings.Builder
	for lines := bufio.NewScanner(io.TeeReader(out, &log)); lines.Scan(); {
		if strings.Contains(lines.Text(), "Ready to accept connections") {
			return addr
		}
	}
	t.Fatalf("redis-server has ended:\n%s", &log)
	return ""
}

// pair is a connection to the node and one to Redis.
type pair struct {
	ours, theirs *client
	multi        bool
	queued       []string
	absent       []string // keys that did not exist when they were watched, in a cluster of an old version
}

func (p *pair) ask(command string) (ours, theirs reply) {
	p.ours.t.Helper()
	return p.ours.ask(command), p.theirs.ask(command)
}

// comparison is a run of random commands on several pairs.
type comparison struct {
	t       *testing.T
	gen     *generator
	old     bool // the cluster has version 1
	connect func() *pair
	pairs   []*pair
	checker *pair // reads the keys after each command
	log     []string
	seen    map[string]bool // commands that both have answered without an error, and outcomes of EXEC
}

func TestRandomCommandsAreAnsweredAsByRedis(t *testing.T) {
	t.Run("by default", func(t *testing.T) { compareWithRedis(t, startRedis(t), false) })
	t.Run("before an upgrade is finished", func(t *testing.T) {
		linktest.Bulk(t)
		compareWithRedis(t, startRedis(t), true)
	})
}

func compareWithRedis(t *testing.T, addr string, old bool) {
	c := start(t, 1, func(cfg *node.Config) { cfg.OldFormat = old })
	seeds, steps := 1, 800
	if linktest.IsLong() {
		seeds, steps = 5, 4000
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			run := &comparison{t: t, old: old, gen: &generator{Rand: rand.New(rand.NewPCG(seed, 0))}, seen: make(map[string]bool)}
			run.connect = func() *pair { return &pair{ours: c.connect(t, 0), theirs: dial(t, addr)} }
			run.checker, run.pairs = run.connect(), []*pair{run.connect(), run.connect(), run.connect()}
			run.reset()
			run.send(run.checker, "SCRIPT FLUSH")
			for range steps {
				run.step()
			}
			run.sendUnseen()
			for _, name := range append(documentedCommands(t), "EXEC done", "EXEC aborted") {
				if !run.seen[name] {
					t.Errorf("%s was not compared", name)
				}
			}
		})
	}
}

func (c *comparison) step() {
	p := c.pairs[c.gen.IntN(len(c.pairs))]
	c.send(p, c.gen.next(p.multi))
	c.send(c.checker, "MGET "+strings.Join(keys, " "))
}

// sendUnseen sends the commands that have not succeeded by chance.
func (c *comparison) sendUnseen() {
	c.reset()
	for _, script := range scripts {
		c.send(c.checker, "SCRIPT LOAD "+strconv.Quote(script))
	}
	for _, template := range slices.Concat(queueable, others) {
		for try := 0; try < 20 && !c.seen[nameOf(template)]; try++ {
			c.send(c.pairs[0], c.gen.expand(template))
		}
	}
}

// send sends a command to both servers, and ends the test if the replies differ.
func (c *comparison) send(p *pair, command string) {
	name := nameOf(command)
	mayMiss := name == "EXEC" && len(c.absent(p.absent)) > 0
	ours, theirs := p.ask(command)
	if p != c.checker {
		c.log = append(c.log, fmt.Sprintf("%d: %s -> %.80v", slices.Index(c.pairs, p), command, theirs))
	}
	if name == "EXEC" && (ours.kind == '-' || ours.null || theirs.null) {
		c.loadScripts(p.queued)
	}
	switch {
	case name == "EXEC" && p.multi && differsByDesign(ours, theirs, mayMiss):
		c.reset()
		return
	case name == "EXEC" && len(ours.items) == len(p.queued) && len(theirs.items) == len(p.queued):
		for i, queued := range p.queued {
			ours.items[i], theirs.items[i] = canonical(queued, ours.items[i]), canonical(queued, theirs.items[i])
		}
	case name == "SCAN":
		ours, theirs = scanRest(p.ours, command, ours), scanRest(p.theirs, command, theirs)
	}
	if ours, theirs = canonical(command, ours), canonical(command, theirs); !reflect.DeepEqual(ours, theirs) {
		c.t.Fatalf("%s\n%s\nthe node: %c %v\nRedis:    %c %v", strings.Join(c.log[max(0, len(c.log)-25):], "\n"), command, ours.kind, ours, theirs.kind, theirs)
	}
	c.follow(p, command, theirs)
}

// loadScripts loads the scripts of a transaction that was not done. The servers may have kept different ones.
func (c *comparison) loadScripts(queued []string) {
	for _, script := range scripts {
		if slices.ContainsFunc(queued, func(command string) bool { return strings.Contains(command, strconv.Quote(script)) }) {
			c.send(c.checker, "SCRIPT LOAD "+strconv.Quote(script))
		}
	}
}

// differsByDesign reports whether the replies to EXEC show one of two documented differences. A transaction fails
// as a whole with one of the errors of its commands. At an old cluster version, WATCH can miss that an absent key
// was created and deleted again.
func differsByDesign(ours, theirs reply, mayMiss bool) bool {
	same := func(r reply) bool { return reflect.DeepEqual(canonical("EXEC", ours), canonical("EXEC", r)) }
	return ours.kind == '-' && slices.ContainsFunc(theirs.items, same) || mayMiss && theirs.null && !ours.null
}

// follow updates the state of a pair after a command.
func (c *comparison) follow(p *pair, command string, r reply) {
	name := nameOf(command)
	c.seen[name] = c.seen[name] || r.kind != '-'
	switch {
	case r.String() == "+QUEUED":
		p.queued = append(p.queued, command)
	case name == "EXEC" && p.multi, r.kind != '-' && (name == "DISCARD" || name == "RESET" || name == "UNWATCH"):
		c.seen["EXEC done"] = c.seen["EXEC done"] || len(r.items) > 0
		c.seen["EXEC aborted"] = c.seen["EXEC aborted"] || r.null
		*p = pair{ours: p.ours, theirs: p.theirs}
	case r.kind == '-':
	case name == "MULTI":
		p.multi = true
	case name == "WATCH" && c.old:
		p.absent = append(p.absent, c.absent(strings.Fields(command)[1:])...)
	case name == "QUIT":
		*p = *c.connect()
	}
}

// absent returns those of the keys that Redis does not have.
func (c *comparison) absent(keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return c.checker.theirs.do("EXISTS "+key) == ":1" })
}

// reset gives both servers the same state again.
func (c *comparison) reset() {
	for _, p := range c.pairs {
		c.send(p, "RESET")
	}
	c.send(c.checker, "FLUSHDB")
}

func nameOf(command string) string { return strings.ToUpper(strings.Fields(command)[0]) }

// scanRest continues a SCAN to its end, and returns all keys as the reply to KEYS.
func scanRest(r *client, command string, page reply) reply {
	if page.kind == '-' {
		return page
	}
	all := page.items[1]
	for page.items[0].text != "0" {
		page = r.ask(strings.Replace(command, "SCAN 0", "SCAN "+page.items[0].text, 1))
		all.items = append(all.items, page.items[1].items...)
	}
	return all
}

var (
	// errorDetails matches the parts of errors that differ between releases of Redis.
	errorDetails = regexp.MustCompile(` script: [0-9a-f]{40}.*`)
	// changing matches the numbers in replies that describe a server or a connection.
	changing = regexp.MustCompile(`[\d.]+`)
)

// canonical removes from a reply what depends on the time, on the server, or on the order of keys.
func canonical(command string, r reply) reply {
	switch name := nameOf(command); {
	case r.kind == '-':
		r.text = errorDetails.ReplaceAllString(r.text, "")
	case r.kind == '+':
	case name == "TTL" || name == "PTTL":
		if n, _ := strconv.ParseInt(r.text, 10, 64); n > 0 {
			unit := map[string]int64{"TTL": ttlStep, "PTTL": 1000 * ttlStep}[name]
			r.text = fmt.Sprint((n+unit/2)/unit, " steps")
		}
	case name == "KEYS" || name == "SCAN":
		slices.SortFunc(r.items, func(a, b reply) int { return strings.Compare(a.text, b.text) })
	case command == "INFO keyspace":
		r.text, _, _ = strings.Cut(r.text, ",avg_ttl")
	case command == "CLIENT INFO":
		r.text = strings.Join(regexp.MustCompile(` (name|db|multi|cmd|user|resp)=\S*`).FindAllString(r.text, -1), "")
	case name == "TIME" || name == "HELLO" || command == "CLIENT ID":
		r.text = changing.ReplaceAllString(r.text, "0")
		if at := slices.IndexFunc(r.items, func(r reply) bool { return r.text == "modules" }); at >= 0 {
			r.items[at+1].items = nil
		}
		for i := range r.items {
			r.items[i] = canonical(command, r.items[i])
		}
	case strings.HasPrefix(command, "COMMAND INFO"): // the name, the arity and the positions of the keys
		r.items[0].items = slices.Delete(r.items[0].items[:6], 2, 3)
	}
	return r
}

// documentedCommands returns the commands that docs/redis.md lists.
func documentedCommands(t *testing.T) (names []string) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/redis.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Commands\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, found := range regexp.MustCompile("`([A-Z]+)[A-Z ]*`").FindAllStringSubmatch(section, -1) {
		names = append(names, found[1])
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func TestDocsListAllCommands(t *testing.T) {
	var served []string
	for _, c := range start(t, 1).connect(t, 0).ask("COMMAND").items {
		if name := strings.ToUpper(c.items[0].text); name != "POST" && name != "HOST:" { // these end a request of HTTP
			served = append(served, name)
		}
	}
	if listed := documentedCommands(t); !slices.Equal(listed, served) {
		t.Errorf("the docs list\n%v\nand the node serves\n%v", listed, served)
	}
}

// Each line of testdata/scripts.lua is a script. Lua's own errors have other texts than in Redis.
func TestScriptsAreAnsweredAsByRedis(t *testing.T) {
	p := pair{theirs: dial(t, startRedis(t)), ours: start(t, 1).connect(t, 0)}
	scripts, err := os.ReadFile("testdata/scripts.lua")
	if err != nil {
		t.Fatal(err)
	}
	for script := range strings.Lines(string(scripts)) {
		ours, theirs := p.ask(eval(script, `2 {t}a {t}b 10 "a\x00\xffb"`))
		if ours.kind == '-' && theirs.kind == '-' && strings.Contains(script, "-- fails") {
			continue
		}
		if ours, theirs = canonical("EVAL", ours), canonical("EVAL", theirs); !reflect.DeepEqual(ours, theirs) || strings.Contains(script, "-- fails") {
			t.Errorf("%sthe node: %q\nRedis:    %q", script, ours, theirs)
		}
	}
}
