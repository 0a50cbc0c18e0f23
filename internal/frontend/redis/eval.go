package redis

import (
	"errors"

	"github.com/dialkv/dialkv/internal/frontend/redis/internal/script"
	"github.com/dialkv/dialkv/store"
)

// scriptKeys returns the keys that EVAL or EVALSHA declares.
func (args arguments) scriptKeys() (arguments, error) {
	n, err := args.integer(2)
	switch {
	case err != nil:
		return nil, err
	case n > int64(len(args)-3):
		return nil, refusal("ERR Number of keys can't be greater than number of args")
	case n < 0:
		return nil, refusal("ERR Number of keys can't be negative")
	}
	return args[3 : 3+n], nil
}

// findScript returns the script of EVAL or EVALSHA, and its keys.
func (k *call) findScript() (s *script.Script, keys arguments, err error) {
	if keys, err = k.args.scriptKeys(); err != nil {
		return nil, nil, err
	}
	if k.name == "eval" {
		s, err = k.conn.server.loadScript(k.args[1])
	} else {
		s, err = k.conn.server.scriptByHash(k.ctx, string(k.args[1]))
	}
	return s, keys, err
}

// evalWay looks for the script, so that an unknown one fails without a read, and others do not wait for the search.
func (k *call) evalWay() (way, error) {
	_, _, err := k.findScript()
	return readsFirst, err
}

// eval is EVAL and EVALSHA.
func (k *call) eval() error {
	s, keys, err := k.findScript()
	if err != nil {
		return err
	}
	// With an account of its own, whether a script can fit does not depend on what its connection holds.
	memory := k.conn.server.cfg.Memory.Open(func() bool { return false })
	defer memory.Close()
	result, err := k.conn.server.runner.Run(k.ctx, script.Call{
		Script: s, Keys: keys, Args: k.args[3+len(keys):], Command: k.scriptCommand, Memory: memory, RESP3: k.out.resp3,
		Log: func(message string) {
			k.conn.server.cfg.Logger.Debug("a script logs", "node", k.conn.server.cfg.Node, "script", s.SHA, "message", message)
		},
	})
	if errors.Is(err, store.Overloaded) && memory.Outgrown() {
		return exceedsShare(memory, "script")
	}
	k.out.b = append(k.out.b, result...)
	if len(k.out.b) > maxBytes {
		return errLargeAnswer
	}
	return err
}

// scriptCommand runs a command for a script. An error that Redis has too is an answer, which the script can
// catch. Any other one ends the script.
func (k *call) scriptCommand(args [][]byte) ([]byte, error) {
	var out answer
	var err error
	switch c := k.conn.server.commands[arguments(args).name()]; {
	case c == nil:
		err = refusal("ERR Unknown Redis command called from script: '" + clip(args[0]) + "'")
	case !c.takes(len(args)):
		err = refusal("ERR Wrong number of args calling Redis command from script")
	case c.apply == nil || c.noScript:
		err = refusal("ERR This Redis command is not allowed from script")
	default:
		err = asRedis(k.applyWithin(k.tx, c, args, &out))
	}
	if errors.As(err, new(refusal)) {
		out.fail(err)
		return out.b, nil
	}
	return out.b, err
}
