package redis

import (
	"errors"

	"github.com/dialkv/dialkv/internal/frontend/redis/internal/script"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/txn"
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
		s, err = k.conn.server.scripts.Load(k.args[1])
	} else if s = k.conn.server.scripts.Find(string(k.args[1])); s == nil {
		err = refusal("NOSCRIPT No matching script. Please use EVAL.")
	}
	return s, keys, err
}

// eval is EVAL and EVALSHA.
func (k *call) eval() error {
	s, keys, err := k.findScript()
	if err != nil {
		return err
	}
	if _, ok := k.tx.(txn.Overlay); !ok {
		return txn.ErrNeedsOverlay
	}
	result, err := k.conn.server.runner.Run(k.ctx, script.Call{
		Script: s, Keys: keys, Args: k.args[3+len(keys):], Command: k.scriptCommand, Memory: k.conn.memory, RESP3: k.out.resp3,
		Log: func(message string) {
			k.conn.server.cfg.Logger.Debug("a script logs", "node", k.conn.server.cfg.Node, "script", s.SHA, "message", message)
		},
	})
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
		err = refusal("ERR Unknown Redis command called from script")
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

// script is SCRIPT. It concerns the scripts of this node.
func (k *call) script() error {
	scripts := &k.conn.server.scripts
	switch sub := k.args.word(1); {
	case sub == "LOAD" && len(k.args) == 3:
		s, err := scripts.Load(k.args[2])
		if err != nil {
			return err
		}
		k.out.text(s.SHA)
	case sub == "EXISTS" && len(k.args) > 2:
		k.out.array(len(k.args) - 2)
		for _, sha := range k.args.texts(2) {
			k.out.integer(oneIf(scripts.Find(sha) != nil))
		}
	case sub == "FLUSH":
		if !k.args.checkFlush(2) {
			return refusal("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
		}
		scripts.Flush()
		k.out.ok()
	default:
		return k.unknownSubcommand("LOAD", "EXISTS")
	}
	return nil
}
