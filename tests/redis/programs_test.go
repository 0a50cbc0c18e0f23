package redis

import (
	_ "embed"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

// programArgument is ARGV[1].
const programArgument = "10"

// programTemplate is the start of the grammar.
const programTemplate = `run(function(...)
local n1, n2, n3, s1, s2, v1, v2, v3 = 1, 2, <index>, 'a', <text>, <constant>, <constant>
local t1, t2, l1, f1, f2 = {}, {1, 2, x = false, y = 3}, {3, 1, 2}, id, log
local o1, o2 = setmetatable({1}, meta), setmetatable({x = 2}, meta)
local function bump() n1 = n1 + 1 return n1 end
<statement>
<statement>
<statement>
<statement>
<statement>
<statement>
log(pcall(function() return <library> end))
return n1, n2, n3, s1, s2, v1, v2, v3, t1, t2, l1
end, <result>, <constant>, <arguments>)
`

var (
	//go:embed testdata/programs.grammar
	programGrammar string
	//go:embed testdata/prelude.lua
	programPrelude string
)

// grammar has rules by their names. testdata/programs.grammar describes its format.
type grammar map[string]*grammarRule

type grammarRule struct {
	alternatives []string
	simple       int // number of alternatives in the first line
}

func parseGrammar(text string) grammar {
	g := make(grammar)
	var rule *grammarRule
	for line := range strings.Lines(text) {
		switch trimmed := strings.TrimSpace(line); {
		case trimmed == "" || line[0] == '#':
		case line[0] != '\t':
			rule = new(grammarRule)
			g[trimmed] = rule
		default:
			rule.alternatives = append(rule.alternatives, strings.Split(trimmed, " | ")...)
			if rule.simple == 0 {
				rule.simple = len(rule.alternatives)
			}
		}
	}
	return g
}

// program returns the Lua program of a seed.
func (g grammar) program(seed int) string {
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	var out strings.Builder
	g.expand(&out, random, programTemplate, 3+random.IntN(6))
	return out.String()
}

// expand writes a text with random alternatives in place of its rules. After depth levels it chooses only simple ones.
func (g grammar) expand(out *strings.Builder, random *rand.Rand, text string, depth int) {
	pieces := strings.Split(text, "<")
	out.WriteString(pieces[0])
	for _, piece := range pieces[1:] {
		reference, rest, _ := strings.Cut(piece, ">")
		name, repetitions, repeated := strings.Cut(reference, "*")
		rule := g[name]
		if rule == nil { // the operator of Lua
			out.WriteString("<" + piece)
			continue
		}
		choices, times := rule.alternatives, 1
		if depth <= 0 {
			choices = choices[:rule.simple]
		}
		if repeated {
			most, _ := strconv.Atoi(repetitions)
			times = random.IntN(most + 1)
		}
		for range times {
			g.expand(out, random, choices[random.IntN(len(choices))], depth-1)
		}
		out.WriteString(rest)
	}
}

// programCommand answers the commands that the grammar has.
func programCommand(args [][]byte) ([]byte, error) {
	switch string(args[0]) {
	case "PING":
		return []byte("+PONG\r\n"), nil
	case "ECHO":
		return fmt.Appendf(nil, "$%d\r\n%s\r\n", len(args[1]), args[1]), nil
	}
	return []byte("$-1\r\n"), nil
}

// firstDifference returns the first elements in which two replies differ.
func firstDifference(a, b redistest.Reply) (redistest.Reply, redistest.Reply) {
	for i := range min(len(a.Items), len(b.Items)) {
		if !reflect.DeepEqual(a.Items[i], b.Items[i]) {
			return firstDifference(a.Items[i], b.Items[i])
		}
	}
	return a, b
}

// A program logs its values and the messages of its errors. No program may be refused.
func TestGeneratedProgramsAreAnsweredAsByRedis(t *testing.T) {
	const perConnection, perScript = 500, 10
	programs := 2000
	if linktest.IsLong() {
		programs = 100_000
	} else if testing.Short() {
		programs = perConnection
	}
	t.Setenv("LC_ALL", "C") // Redis orders strings by its locale
	addr, g := startRedis(t), parseGrammar(programGrammar)
	for first := 0; first < programs && !t.Failed(); first += perConnection {
		t.Run(fmt.Sprint("from seed ", first), func(t *testing.T) {
			r := redistest.Dial(t, addr, "SCRIPT FLUSH")
			for seed := first; seed < first+perConnection; seed += perScript {
				comparePrograms(t, r, g, seed, perScript)
			}
		})
	}
}

// The test tries every short sequence of the pieces: between statements, and inside both kinds of string.
func TestCommentsAndSpacesAreReadAsByRedis(t *testing.T) {
	pieces, length := []string{"--", "-", "[", "]", "=", "[=[", "]=]", "'", `\`, "\n", "\r", "\f", "\v", " a=a+1 "}, 3
	if linktest.IsLong() {
		length = 4
	}
	addr, texts := startRedis(t), []string{""}
	for range length {
		shorter := texts
		texts = []string{""}
		for _, text := range shorter {
			for _, piece := range pieces {
				texts = append(texts, text+piece)
			}
		}
	}
	var r *redistest.Client
	for i, text := range texts {
		if i%1000 == 0 { // a connection's deadline covers all of its calls
			r = redistest.Dial(t, addr)
		}
		for _, form := range []string{"local a=1 %s\na=a*3 return a", "local a=1 return '%s'", "local a=1 return [[%s]]"} {
			source := fmt.Sprintf(form, text)
			r.Send(redistest.Bulk("EVAL", source, "0"))
			if theirs := r.Reply(); theirs.Kind != '-' {
				if ours := redistest.RunScript(t, source, programArgument, programCommand); !reflect.DeepEqual(ours, theirs) {
					t.Fatalf("%q\nthe node: %q\nRedis:    %q", source, ours, theirs)
				}
			}
		}
	}
}

func TestNumbersBecomeTheArgumentsOfRedis(t *testing.T) {
	const source = `
		local out = {}
		local function add(n) out[#out + 1] = redis.call('ECHO', n) .. ' ' .. redis.call('ECHO', -n) end
		for e = -1074, 1023 do add(math.ldexp(1, e)) end
		for e = 0, 70 do add(2^e - 1) add(2^e + 2) add(2^e / 3) end
		for e = -30, 30 do add(tonumber('1e' .. e)) add(tonumber('1.7e' .. e)) end
		add(math.huge)
		return out`
	r := redistest.Dial(t, startRedis(t))
	r.Send(redistest.Bulk("EVAL", source, "0"))
	if ours, theirs := firstDifference(redistest.RunScript(t, source, programArgument, programCommand), r.Reply()); !reflect.DeepEqual(ours, theirs) || ours.Kind != '*' {
		t.Errorf("the node: %.200q\nRedis:    %.200q", ours, theirs)
	}
}

// comparePrograms runs the programs of n seeds in one script, so that the prelude is compiled only once.
func comparePrograms(t *testing.T, r *redistest.Client, g grammar, first, n int) {
	t.Helper()
	programs := make([]string, n)
	for i := range programs {
		programs[i] = g.program(first + i)
	}
	source := programPrelude + strings.Join(programs, "") + "return results"
	r.Send(redistest.Bulk("EVAL", source, "0", programArgument))
	ours, theirs := redistest.RunScript(t, source, programArgument, programCommand), r.Reply()
	if len(ours.Items) != n || len(theirs.Items) != n {
		t.Fatalf("%s\nthe node: %.200q\nRedis:    %.200q", source, ours, theirs)
	}
	for i, program := range programs {
		if a, b := ours.Items[i], theirs.Items[i]; !reflect.DeepEqual(a, b) {
			a, b = firstDifference(a, b)
			t.Fatalf("seed %d:\n%sthe node: %q\nRedis:    %q", first+i, program, a, b)
		}
	}
}
