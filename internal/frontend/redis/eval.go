package redis

import (
	"errors"
	"slices"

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
func (op *operation) findScript() (s *script.Script, keys arguments, err error) {
	if keys, err = op.args.scriptKeys(); err != nil {
		return nil, nil, err
	}
	if op.name == "eval" {
		s, err = op.server.loadScript(op.args[1])
	} else {
		s, err = op.server.scriptByHash(op.ctx, string(op.args[1]))
	}
	return s, keys, err
}

// evalWay looks for the script, so that an unknown one fails without a read, and others do not wait for the search.
func (op *operation) evalWay() (way, error) {
	_, _, err := op.findScript()
	return readsFirst, err
}

// eval is EVAL and EVALSHA.
func (op *operation) eval() error {
	s, keys, err := op.findScript()
	if err != nil {
		return err
	}
	// With an account of its own, whether a script can fit does not depend on what its connection holds.
	memory := op.server.cfg.Memory.Open(func() bool { return false })
	defer memory.Close()
	result, err := op.server.runner.Run(op.ctx, script.Call{
		Script: s, Keys: keys, Args: op.args[3+len(keys):], Memory: memory, RESP3: op.out.resp3,
		Command: op.scriptCommand, Written: op.tx.WrittenBytes,
		Log: func(message string) {
			op.server.cfg.Logger.Debug("a script logs", "node", op.server.cfg.Node, "script", s.SHA, "message", message)
		},
	})
	if errors.Is(err, store.Overloaded) && memory.Outgrown() {
		return exceedsShare(memory, "script")
	}
	if err != nil {
		return err
	}
	op.out.b = append(op.out.b, result...)
	return op.checkAnswer()
}

// scriptCommand runs a command for a script. An error that Redis has too is an answer, which the script can
// catch. Any other error ends the script, which would otherwise commit only a part of its writes.
func (op *operation) scriptCommand(args [][]byte) ([]byte, error) {
	var out answer
	var err error
	name := arguments(args).name()
	switch c := op.server.commands[name]; {
	case c == nil && !slices.Contains(redisCommands, name):
		err = refusal("ERR Unknown Redis command called from script: '" + clip(args[0]) + "'")
	case c != nil && !c.takes(len(args)):
		err = refusal("ERR Wrong number of args calling Redis command from script")
	case c != nil && c.noScript:
		err = refusal("ERR This Redis command is not allowed from script")
	case c == nil || c.apply == nil:
		err = ownRefusal{refusal("ERR '" + name + "' is not supported in scripts")}
	default:
		err = asRedis(op.applyWithin(op.tx, c, args, &out))
	}
	if errors.As(err, new(refusal)) && !errors.As(err, new(ownRefusal)) {
		out.fail(err)
		return out.b, nil
	}
	return out.b, err
}

// ownRefusal is an error for a command that Redis accepts. A script cannot catch it.
type ownRefusal struct{ refusal }

func (r ownRefusal) Unwrap() error { return r.refusal }
