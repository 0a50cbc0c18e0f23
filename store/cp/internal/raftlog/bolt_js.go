package raftlog

import (
	"io"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store"
)

// OpenBolt returns Unsupported, because a browser cannot map files into memory.
func OpenBolt(*engine.Engine, store.GroupID) (Log, io.Closer, error) {
	return nil, nil, &store.Error{Code: store.Unsupported, Msg: "a browser has no bbolt files", Try: "the log in the engine"}
}
