package redis

import (
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

// pair is a connection to the node and one to Redis.
type pair struct {
	ours, theirs *redistest.Client
	multi        bool
	queued       []string
}

func (p *pair) ask(command string) (ours, theirs redistest.Reply) {
	return p.ours.Ask(command), p.theirs.Ask(command)
}

// comparison is a run of random commands on several pairs.
type comparison struct {
	t       *testing.T
	gen     *generator
	connect func() *pair
	pairs   []*pair
	checker *pair // reads the keys after each command
	log     []string
	seen    map[string]bool // commands that both have answered without an error, and outcomes of EXEC
}

func TestRandomCommandsAreAnsweredAsByRedis(t *testing.T) {
	addr, ours := startRedis(t), startNode(t)
	seeds, steps := 1, 800
	if linktest.IsLong() {
		seeds, steps = 5, 4000
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			run := &comparison{t: t, gen: &generator{Rand: rand.New(rand.NewPCG(seed, 0))}, seen: make(map[string]bool)}
			run.connect = func() *pair { return &pair{ours: redistest.Dial(t, ours), theirs: redistest.Dial(t, addr)} }
			run.checker, run.pairs = run.connect(), []*pair{run.connect(), run.connect(), run.connect()}
			run.reset()
			run.send(run.checker, "SCRIPT FLUSH")
			for range steps {
				run.step()
			}
			run.sendUnseen()
			for _, name := range append(redistest.DocumentedCommands(t, "../../docs/redis.md"), "EXEC done", "EXEC aborted") {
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
	ours, theirs := p.ask(command)
	if p != c.checker {
		c.log = append(c.log, fmt.Sprintf("%d: %s -> %.80v", slices.Index(c.pairs, p), command, theirs))
	}
	if name == "EXEC" && (ours.Kind == '-' || ours.Null || theirs.Null) {
		c.loadScripts(p.queued)
	}
	switch {
	case name == "EXEC" && p.multi && differsByDesign(ours, theirs):
		c.reset()
		return
	case name == "EXEC" && len(ours.Items) == len(p.queued) && len(theirs.Items) == len(p.queued):
		for i, queued := range p.queued {
			ours.Items[i], theirs.Items[i] = canonical(queued, ours.Items[i]), canonical(queued, theirs.Items[i])
		}
	case name == "SCAN":
		ours, theirs = scanRest(p.ours, command, ours), scanRest(p.theirs, command, theirs)
	}
	if ours, theirs = canonical(command, ours), canonical(command, theirs); !reflect.DeepEqual(ours, theirs) {
		c.t.Fatalf("%s\n%s\nthe node: %c %v\nRedis:    %c %v", strings.Join(c.log[max(0, len(c.log)-25):], "\n"), command, ours.Kind, ours, theirs.Kind, theirs)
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

// differsByDesign reports whether the replies to EXEC show the documented difference: a transaction fails
// as a whole with one of the errors of its commands.
func differsByDesign(ours, theirs redistest.Reply) bool {
	same := func(r redistest.Reply) bool { return reflect.DeepEqual(canonical("EXEC", ours), canonical("EXEC", r)) }
	return ours.Kind == '-' && slices.ContainsFunc(theirs.Items, same)
}

// follow updates the state of a pair after a command.
func (c *comparison) follow(p *pair, command string, r redistest.Reply) {
	name := nameOf(command)
	c.seen[name] = c.seen[name] || r.Kind != '-'
	switch {
	case r.String() == "+QUEUED":
		p.queued = append(p.queued, command)
	case name == "EXEC" && p.multi, r.Kind != '-' && (name == "DISCARD" || name == "RESET" || name == "UNWATCH"):
		c.seen["EXEC done"] = c.seen["EXEC done"] || len(r.Items) > 0
		c.seen["EXEC aborted"] = c.seen["EXEC aborted"] || r.Null
		*p = pair{ours: p.ours, theirs: p.theirs}
	case r.Kind == '-':
	case name == "MULTI":
		p.multi = true
	case name == "QUIT":
		*p = *c.connect()
	}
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
func scanRest(r *redistest.Client, command string, page redistest.Reply) redistest.Reply {
	if page.Kind == '-' {
		return page
	}
	all := page.Items[1]
	for page.Items[0].Text != "0" {
		page = r.Ask(strings.Replace(command, "SCAN 0", "SCAN "+page.Items[0].Text, 1))
		all.Items = append(all.Items, page.Items[1].Items...)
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
func canonical(command string, r redistest.Reply) redistest.Reply {
	switch name := nameOf(command); {
	case r.Kind == '-':
		r.Text = errorDetails.ReplaceAllString(r.Text, "")
	case r.Kind == '+':
	case name == "TTL" || name == "PTTL":
		if n, _ := strconv.ParseInt(r.Text, 10, 64); n > 0 {
			unit := map[string]int64{"TTL": ttlStep, "PTTL": 1000 * ttlStep}[name]
			r.Text = fmt.Sprint((n+unit/2)/unit, " steps")
		}
	case name == "KEYS" || name == "SCAN":
		slices.SortFunc(r.Items, func(a, b redistest.Reply) int { return strings.Compare(a.Text, b.Text) })
	case command == "INFO keyspace":
		r.Text, _, _ = strings.Cut(r.Text, ",avg_ttl")
	case command == "CLIENT INFO":
		r.Text = strings.Join(regexp.MustCompile(` (name|db|multi|cmd|user|resp)=\S*`).FindAllString(r.Text, -1), "")
	case name == "TIME" || name == "HELLO" || command == "CLIENT ID":
		r.Text = changing.ReplaceAllString(r.Text, "0")
		if at := slices.IndexFunc(r.Items, func(r redistest.Reply) bool { return r.Text == "modules" }); at >= 0 {
			r.Items[at+1].Items = nil
		}
		for i := range r.Items {
			r.Items[i] = canonical(command, r.Items[i])
		}
	case strings.HasPrefix(command, "COMMAND INFO"): // the name, the arity and the positions of the keys
		r.Items[0].Items = slices.Delete(r.Items[0].Items[:6], 2, 3)
	}
	return r
}

// Each line of scripts.lua is a script. Lua's own errors have other texts than in Redis.
func TestScriptsAreAnsweredAsByRedis(t *testing.T) {
	p := pair{theirs: redistest.Dial(t, startRedis(t)), ours: redistest.Dial(t, startNode(t))}
	scripts, err := os.ReadFile("../../internal/frontend/redis/testdata/scripts.lua")
	if err != nil {
		t.Fatal(err)
	}
	for script := range strings.Lines(string(scripts)) {
		ours, theirs := p.ask(redistest.Eval(script, `2 {t}a {t}b 10 "a\x00\xffb"`))
		if ours.Kind == '-' && theirs.Kind == '-' && strings.Contains(script, "-- fails") {
			continue
		}
		if ours, theirs = canonical("EVAL", ours), canonical("EVAL", theirs); !reflect.DeepEqual(ours, theirs) || strings.Contains(script, "-- fails") {
			t.Errorf("%sthe node: %q\nRedis:    %q", script, ours, theirs)
		}
	}
}

// Whatever the command is, a script has the same result as in Redis, or it ends and writes nothing.
func TestScriptsSkipNoCommandOfRedis(t *testing.T) {
	p := pair{theirs: redistest.Dial(t, startRedis(t)), ours: redistest.Dial(t, startNode(t))}
	commands := [][]string{{"nope"}, {"config", "get", "save"}, {"client", "id"}, {"script", "flush"}}
	for _, c := range p.theirs.Ask("COMMAND").Items {
		arity, _ := strconv.Atoi(c.Items[1].Text)
		if name := c.Items[0].Text; !slices.Contains([]string{"config", "client", "script"}, name) {
			commands = append(commands, append([]string{name}, slices.Repeat([]string{"1"}, max(arity, -arity)-1)...))
		}
	}
	const source = `local r = redis.pcall(unpack(ARGV)) redis.call('SET', '{1}done', 1) return type(r) == 'table' and r.err`
	for _, words := range commands {
		command := redistest.Eval(source, "0 "+strings.Join(words, " "))
		ours := p.ours.Do(command)
		committed := p.ours.Do("DEL {1}done") == ":1"
		if !committed && ours == "-ERR '"+words[0]+"' is not supported in scripts" {
			if words[0] == "nope" {
				t.Error("a script cannot catch a command that Redis lacks too")
			}
			continue
		}
		ours, _, _ = strings.Cut(ours, ": '") // Redis does not name an unknown command
		if theirs := p.theirs.Do(command); ours != theirs || !committed {
			t.Errorf("%s: got %q and committed = %t, want %q", words, ours, committed, theirs)
		}
	}
}
