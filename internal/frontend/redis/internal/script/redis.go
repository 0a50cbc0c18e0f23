package script

import (
	"slices"
	"strings"
	"sync"

	"github.com/dialkv/dialkv/internal/frontend/redis/internal/lua"
)

// The release of Redis that scripts see. INFO reports the same one.
const (
	redisVersion       = "7.0.15"
	redisVersionNumber = 0x07_00_0f
)

var logLevels = []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"}

// unsupportedGlobals exist in Redis. A script that reads one is ended, because it would go on with another
// result than in Redis if it could catch the error.
var unsupportedGlobals = []string{
	"bit", "cmsgpack", "collectgarbage", "coroutine", "gcinfo", "load", "loadstring", "struct",
}

// globals returns the globals of all scripts, without KEYS and ARGV.
var globals = sync.OnceValue(func() *lua.Table {
	t := lua.NewGlobals()
	t.Define("cjson", jsonLibrary())
	t.Define("redis", redisLibrary())
	t.Meta = lua.NewLibrary(lua.Functions{"__index": refuseUnknownGlobal})
	return t
})

func refuseUnknownGlobal(l *lua.State) int {
	name := l.StringArg(2)
	if slices.Contains(unsupportedGlobals, name) {
		stopUnsupported(l, name)
	}
	l.RaiseError("Script attempted to access nonexistent global variable '%s'", clip(name))
	return 0
}

// stopUnsupported ends a script that uses the named feature of Redis.
func stopUnsupported(l *lua.State, name string) {
	runOf(l).stop(Error("ERR '" + name + "' is not supported in scripts"))
}

// redisLibrary returns the table redis.
func redisLibrary() *lua.Table {
	t := lua.NewLibrary(lua.Functions{
		"call":         redisCall,
		"pcall":        func(l *lua.State) int { return l.Push(command(l)) },
		"log":          redisLog,
		"sha1hex":      redisSHA1,
		"status_reply": replying("ok", func(text string) string { return text }),
		"error_reply":  replying("err", withErrorCode),
		"setresp":      redisSetResp,
		// Scripts for Redis before 5 call this to replicate their writes, and not themselves.
		"replicate_commands": func(l *lua.State) int { return l.Push(true) },
	})
	for level, name := range logLevels {
		t.Define(name, float64(level))
	}
	t.Define("REDIS_VERSION", redisVersion)
	t.Define("REDIS_VERSION_NUM", float64(redisVersionNumber))
	return t
}

// tagged returns a table with one field, which stands for a status or an error.
func tagged(l *lua.State, name, text string) *lua.Table {
	l.Charge(len(text))
	t := l.NewTable(0, 1)
	l.RawSet(t, name, text)
	return t
}

// replying returns a function that converts its argument, and returns it in the named field of a table.
func replying(name string, convert func(string) string) lua.Native {
	return func(l *lua.State) int {
		text, ok := l.Arg(1).(string)
		if !ok || len(l.Args()) != 1 {
			return l.Push(tagged(l, "err", "ERR wrong number or type of arguments"))
		}
		return l.Push(tagged(l, name, convert(text)))
	}
}

// withErrorCode puts ERR before a message of one word. Otherwise the first word is the code.
func withErrorCode(text string) string {
	code, message, found := strings.Cut(strings.TrimPrefix(lua.CString(text), "-"), " ")
	if !found {
		code, message = "ERR", code
	}
	return code + " " + strings.Trim(message, "\r\n")
}

// redisSHA1 hashes values other than strings and numbers as the empty string, as Redis does.
func redisSHA1(l *lua.State) int {
	if len(l.Args()) != 1 {
		l.Raise(tagged(l, "err", "ERR wrong number of arguments"))
	}
	var text []byte
	if lua.IsText(l.Arg(1)) {
		text = []byte(l.StringArg(1))
	}
	hash := Hash(text)
	l.Charge(len(hash))
	return l.Push(hash)
}

func redisSetResp(l *lua.State) int {
	switch l.IntArg(1) {
	case 2:
	case 3:
		stopUnsupported(l, "redis.setresp(3)")
	default:
		l.Raise(tagged(l, "err", "ERR RESP version must be 2 or 3."))
	}
	return 0
}

func redisLog(l *lua.State) int {
	if len(l.Args()) < 2 {
		l.Raise(tagged(l, "err", "ERR redis.log() requires two arguments or more."))
	}
	if level := l.IntArg(1); level < 0 || level >= len(logLevels) {
		l.Raise(tagged(l, "err", "ERR Invalid debug level."))
	}
	message := clip(lua.ToString(l.Arg(2)))
	for i := 3; i <= len(l.Args()) && len(message) < maxMessage; i++ {
		message += " " + clip(lua.ToString(l.Arg(i)))
	}
	runOf(l).Log(message)
	return 0
}

func redisCall(l *lua.State) int {
	answer := command(l)
	if _, failed := field[string](answer, "err"); failed {
		l.Raise(answer)
	}
	return l.Push(answer)
}

// command runs the command that the arguments give, and returns its answer.
func command(l *lua.State) lua.Value {
	if len(l.Args()) == 0 {
		return tagged(l, "err", "ERR Please specify at least one argument for this redis lib call")
	}
	args := make([][]byte, len(l.Args()))
	for i, arg := range l.Args() {
		switch v := arg.(type) {
		case float64:
			args[i] = []byte(lua.FormatNumber(v, doubleDigits))
		case string:
			l.Charge(len(v))
			args[i] = []byte(v)
		default:
			return tagged(l, "err", "ERR Lua redis lib command arguments must be strings or integers")
		}
	}
	v, _ := cutAnswer(l, runOf(l).runCommand(args))
	return v
}
