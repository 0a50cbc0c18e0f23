package redis

import (
	"crypto/sha1"
	"fmt"
	"math/rand/v2"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
)

// Templates of commands for the comparison with Redis. See generator.word for their variables.
var (
	// queueable commands are also sent after MULTI.
	queueable = []string{
		"GET $key", "SET $key $value", "set $key $value $set", "SET $key $value $set $set", "SET $key $value $set $set $set", "SETNX $key $value",
		"SETEX $key $s $value", "PSETEX $key $ms $value", "GETSET $key $value", "GETDEL $key", "GETEX $key", "GETEX $key $getex", "GETEX $key $getex $getex",
		"APPEND $key $value", "STRLEN $key", "GETRANGE $key $int $int",
		"INCR $key", "DECR $key", "INCRBY $key $int", "DECRBY $key $int", "INCRBYFLOAT $key $float",
		"MGET $key $key $key", "MSET $key $value $key $value", "MSETNX $key $value $key $value",
		"DEL $key", "DEL $key $key $key", "UNLINK $key $key", "EXISTS $key $key $key", "TYPE $key",
		"EXPIRE $key $s", "EXPIRE $key $s $if", "PEXPIRE $key $ms $if $if", "PEXPIRE $key $ms", "EXPIREAT $key $at", "PEXPIREAT $key $msat", "PEXPIREAT $key $msat $if",
		"PERSIST $key", "TTL $key", "TTL $key", "PTTL $key", "PTTL $key",
		"EVAL $script 2 $key $key $value $ms", "EVAL $script 2 $key $key $value $ms", "EVALSHA $sha 2 $key $key $value $ms",
		"PING", "PING $value", "ECHO $value", "TIME", "UNWATCH", "KEYS $pattern",
	}
	others = []string{
		"SCAN 0", "SCAN 0 MATCH $pattern COUNT 2", "SCAN 0 TYPE string", "SCAN 0 COUNT $int", "DBSIZE", "FLUSHDB", "WAIT 0 0",
		"SCRIPT LOAD $script", "SCRIPT FLUSH", "SCRIPT EXISTS $sha $sha", "EVAL 'return #KEYS' $int $key $key", "INFO keyspace", "CONFIG GET save",
		"CLIENT ID", "CLIENT INFO", "CLIENT GETNAME", "CLIENT SETNAME $value", "COMMAND INFO $name", "COMMAND GETKEYS MSET $key 1 $key 2",
		"HELLO", "HELLO 2", "HELLO 3", "HELLO 3 SETNAME me", "HELLO 4", "AUTH default any", "AUTH any", "SELECT 0", "RESET", "QUIT",
	}
	// wrong commands are refused, or come at the wrong time.
	wrong = []string{"NOPE $key", "GET", "SET $key", "EXPIRE $key", "MSET $key 1 $key", "MULTI", "EXEC", "DISCARD", "WATCH $key"}

	keys = []string{"{t}a", "{t}b", "{t}c", "{t}ab", "{t}*"}

	// scripts fail only before their first write, because Redis would keep that.
	scripts = []string{
		redistest.ReleaseLock,
		`return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2])`,
		`if redis.call('GET', KEYS[1]) then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end return false`,
		`local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.pcall('PEXPIRE', KEYS[1], ARGV[2]) end return {n, redis.call('TTL', KEYS[1]) > 0}`,
		`local v = redis.call('GETDEL', KEYS[1]) if v then redis.call('SET', KEYS[2], v, 'KEEPTTL') end return redis.call('MGET', KEYS[1], KEYS[2])`,
		`return {redis.pcall('INCRBY', KEYS[1], ARGV[1]), redis.call('PERSIST', KEYS[2]), redis.call('PTTL', KEYS[2]), redis.call('TYPE', KEYS[1])}`,
		`redis.call('MSET', KEYS[1], 1, KEYS[2], 2) return {redis.call('APPEND', KEYS[1], ARGV[1]), redis.call('DEL', KEYS[2]), redis.call('EXISTS', KEYS[1], KEYS[2])}`,
	}
)

// ttlStep is the distance between TTLs in seconds. No test takes half as long, so no key expires, and the rounded
// TTLs are the same at both servers.
const ttlStep = 1000

// generator makes random commands.
type generator struct {
	*rand.Rand
	ttls int64 // how many it has made
}

func (g *generator) oneOf(list ...string) string { return list[g.IntN(len(list))] }

// rarely returns one of the odd words now and then, and otherwise the usual one.
func (g *generator) rarely(usual string, odd ...string) string {
	if g.IntN(8) == 0 {
		return g.oneOf(odd...)
	}
	return usual
}

// next returns a command for a connection.
func (g *generator) next(inMulti bool) string {
	template := g.oneOf(queueable...)
	switch n := g.IntN(100); {
	case n < 2:
		template = g.oneOf(wrong...)
	case inMulti && n < 30:
		template = g.rarely("EXEC", "DISCARD")
	case inMulti:
	case n < 12:
		template = "MULTI"
	case n < 16:
		template = g.oneOf("WATCH $key", "WATCH $key $key")
	case n < 28:
		template = g.oneOf(others...)
	}
	return g.expand(template)
}

var variable = regexp.MustCompile(`\$[a-z]+`)

func (g *generator) expand(template string) string {
	return variable.ReplaceAllStringFunc(template, g.word)
}

// word returns a value for a variable.
func (g *generator) word(variable string) string {
	switch variable {
	case "$key":
		return g.oneOf(keys...)
	case "$value":
		return g.rarely(strconv.Itoa(g.IntN(20)-5), "text", `""`, `"a\r\n\x00\xff"`, "007", "+5", "-0", "1.5", `" 1"`, "9223372036854775807", "-9223372036854775808")
	case "$int":
		return g.rarely(strconv.Itoa(g.IntN(9)-4), "x", `""`, "05", "+5", "1.0", "9223372036854775807", "-9223372036854775808", "9223372036854775808")
	case "$float":
		if runtime.GOARCH != "amd64" { // Redis has another precision there
			return "0"
		}
		return g.rarely(g.oneOf("1", "-2", "0.1", "-1.25", "1e3", ".5"), "x", `""`, "inf", "nan", "1e-20", "1e30", "1e5000")
	case "$s", "$ms", "$at", "$msat":
		return g.rarely(g.time(variable), "0", "-1", "x", "-9223372036854775807")
	case "$set":
		return g.expand(g.oneOf("NX", "XX", "GET", "get", "KEEPTTL", "EX $s", "PX $ms", g.rarely("EXAT $at", "EXAT 1", "PERSIST", "EX"), "PXAT $msat"))
	case "$getex":
		return g.expand(g.rarely(g.oneOf("PERSIST", "EX $s", "PX $ms", "EXAT $at", "PXAT $msat"), "PXAT 1", "KEEPTTL", "EX"))
	case "$if":
		return g.rarely(g.oneOf("NX", "XX", "GT", "lt"), "EQ")
	case "$pattern":
		return g.oneOf("*", "{t}?", "*b", "{t}[a-b]*", "*[^a]", `{t}\*`, `*[\a-c]`, "*[c-a]", "{t}[", "{t}a", "x*")
	case "$name":
		return strings.Fields(g.oneOf(queueable...))[0]
	case "$script":
		return strconv.Quote(g.oneOf(scripts...))
	case "$sha":
		return fmt.Sprintf("%x", sha1.Sum([]byte(g.oneOf(scripts...))))
	}
	panic("unknown variable " + variable)
}

// time returns a TTL or a point in time. TTLs do not repeat soon, because GT and LT of equal ones depend on the clock.
func (g *generator) time(variable string) string {
	g.ttls++
	n := (1 + g.ttls*7919%20011) * ttlStep
	if strings.HasSuffix(variable, "at") {
		n += time.Now().Unix()
	}
	if strings.HasPrefix(variable, "$ms") {
		n *= 1000
	}
	return strconv.FormatInt(n, 10)
}
