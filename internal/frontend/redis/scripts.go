package redis

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/redis/internal/script"
)

// existsTime is how long SCRIPT EXISTS asks other nodes, however many hashes it has.
const existsTime = time.Second

const errNoScript = refusal("NOSCRIPT No matching script. Please use EVAL.")

// loadScript compiles a script, and keeps its source at this node.
func (s *Server) loadScript(source []byte) (*script.Script, error) {
	compiled, err := s.compiled.Load(source)
	if err == nil {
		s.cfg.Scripts.Add(source)
	}
	return compiled, err
}

// scriptByHash returns a script that this node or another one knows, or errNoScript.
func (s *Server) scriptByHash(ctx context.Context, sha string) (*script.Script, error) {
	source, ok := s.cfg.Scripts.Find(ctx, sha)
	if !ok {
		return nil, errNoScript
	}
	if compiled := s.compiled.Find(sha); compiled != nil {
		return compiled, nil
	}
	return s.compiled.Load(source)
}

// script is SCRIPT. It concerns the scripts of all nodes.
func (k *call) script() error {
	switch sub := k.args.word(1); {
	case sub == "LOAD" && len(k.args) == 3:
		return k.scriptLoad()
	case sub == "EXISTS" && len(k.args) > 2:
		k.scriptExists()
		return nil
	case sub == "FLUSH":
		return k.scriptFlush()
	}
	return k.unknownSubcommand("LOAD", "EXISTS")
}

// scriptLoad is SCRIPT LOAD.
func (k *call) scriptLoad() error {
	s, err := k.server.compiled.Load(k.args[2])
	if err != nil {
		return err
	}
	k.server.cfg.Scripts.Publish(k.ctx, k.args[2])
	k.out.text(s.SHA)
	return nil
}

// scriptExists is SCRIPT EXISTS.
func (k *call) scriptExists() {
	ctx, cancel := context.WithTimeout(k.ctx, existsTime)
	defer cancel()
	k.out.array(len(k.args) - 2)
	for _, sha := range k.args.texts(2) {
		_, ok := k.server.cfg.Scripts.Find(ctx, sha)
		k.out.integer(oneIf(ok))
	}
}

// scriptFlush is SCRIPT FLUSH.
func (k *call) scriptFlush() error {
	s := k.server
	if !k.args.checkFlush(2) {
		return refusal("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
	}
	if s.cfg.CheckWriter != nil {
		if err := s.cfg.CheckWriter(k.ctx); err != nil {
			return err
		}
	}
	s.cfg.Scripts.Flush(k.ctx)
	s.compiled.Flush()
	k.out.ok()
	return nil
}
