package redis

// unknown stands for a command that is not in the table.
var unknown = command{alone: true, immediate: true, open: true}

// commands has the commands by name.
var commands = byName([]command{
	{name: "get", arity: 2, first: 1, last: 1, step: 1, run: (*call).get, steps: arguments.getSteps},
	{name: "set", arity: -3, first: 1, last: 1, step: 1, write: true, run: (*call).set, steps: arguments.setSteps},
	{name: "setnx", arity: 3, first: 1, last: 1, step: 1, write: true, run: (*call).setNX},
	{name: "setex", arity: 4, first: 1, last: 1, step: 1, write: true, run: (*call).setEX, steps: arguments.setEXSteps},
	{name: "psetex", arity: 4, first: 1, last: 1, step: 1, write: true, run: (*call).setEX, steps: arguments.setEXSteps},
	{name: "getdel", arity: 2, first: 1, last: 1, step: 1, write: true, run: (*call).getDel, steps: arguments.getDelSteps},
	{name: "append", arity: 3, first: 1, last: 1, step: 1, write: true, run: (*call).appendValue},
	{name: "strlen", arity: 2, first: 1, last: 1, step: 1, run: (*call).strlen, steps: arguments.strlenSteps},
	{name: "incr", arity: 2, first: 1, last: 1, step: 1, write: true, run: (*call).increment, steps: arguments.incrementSteps},
	{name: "decr", arity: 2, first: 1, last: 1, step: 1, write: true, run: (*call).increment, steps: arguments.incrementSteps},
	{name: "incrby", arity: 3, first: 1, last: 1, step: 1, write: true, run: (*call).increment, steps: arguments.incrementSteps},
	{name: "decrby", arity: 3, first: 1, last: 1, step: 1, write: true, run: (*call).increment, steps: arguments.incrementSteps},
	{name: "mget", arity: -2, first: 1, last: -1, step: 1, alone: true, run: (*call).mget, steps: arguments.mgetSteps},
	{name: "mset", arity: -3, first: 1, last: -1, step: 2, write: true, run: (*call).mset, steps: arguments.msetSteps},
	{name: "del", arity: -2, first: 1, last: -1, step: 1, write: true, run: (*call).del, steps: arguments.delSteps},
	{name: "unlink", arity: -2, first: 1, last: -1, step: 1, write: true, run: (*call).del, steps: arguments.delSteps},
	{name: "exists", arity: -2, first: 1, last: -1, step: 1, run: (*call).exists, steps: arguments.existsSteps},
	{name: "type", arity: 2, first: 1, last: 1, step: 1, run: (*call).typeOf, steps: arguments.typeSteps},
	{name: "expire", arity: -3, first: 1, last: 1, step: 1, write: true, run: (*call).expire},
	{name: "pexpire", arity: -3, first: 1, last: 1, step: 1, write: true, run: (*call).expire},
	{name: "persist", arity: 2, first: 1, last: 1, step: 1, write: true, run: (*call).persist},
	{name: "ttl", arity: 2, first: 1, last: 1, step: 1, run: (*call).ttl},
	{name: "pttl", arity: 2, first: 1, last: 1, step: 1, run: (*call).ttl},

	{name: "scan", arity: -2, keyed: true, alone: true, run: (*call).scan},
	{name: "dbsize", arity: 1, keyed: true, alone: true, run: (*call).dbSize},
	{name: "wait", arity: 3, keyed: true, alone: true, run: (*call).wait},

	{name: "multi", arity: 1, alone: true, immediate: true, run: (*call).multi},
	{name: "exec", arity: 1, write: true, alone: true, immediate: true, open: true, run: (*call).exec},
	{name: "discard", arity: 1, alone: true, immediate: true, run: (*call).discard},
	{name: "watch", arity: -2, first: 1, last: -1, step: 1, alone: true, immediate: true, run: (*call).watchKeys},
	{name: "unwatch", arity: 1, alone: true, run: (*call).unwatch},

	{name: "ping", arity: -1, alone: true, run: (*call).ping, constant: true},
	{name: "echo", arity: 2, alone: true, run: (*call).echo, constant: true},
	{name: "select", arity: 2, alone: true, run: (*call).selectKeyspace},
	{name: "auth", arity: -2, alone: true, open: true, run: (*call).auth},
	{name: "hello", arity: -1, alone: true, open: true, run: (*call).hello},
	{name: "client", arity: -2, alone: true, run: (*call).client},
	{name: "command", arity: -1, alone: true, run: (*call).describe},
	{name: "config", arity: -2, alone: true, run: (*call).config},
	{name: "info", arity: -1, alone: true, run: (*call).info},
	{name: "quit", arity: -1, alone: true, open: true, immediate: true, run: (*call).quit},
	{name: "reset", arity: 1, alone: true, open: true, immediate: true, run: (*call).reset},

	{name: "post", arity: -1, alone: true, open: true, immediate: true, run: (*call).leave},
	{name: "host:", arity: -1, alone: true, open: true, immediate: true, run: (*call).leave},
})

func byName(list []command) map[string]*command {
	out := make(map[string]*command, len(list))
	for i := range list {
		c := &list[i]
		c.keyed = c.keyed || c.first > 0
		out[c.name] = c
	}
	return out
}
