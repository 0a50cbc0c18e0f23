package node

import (
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store"
)

// memory holds the engine for keyspaces with durability memory, which is opened for the first of
// them. The channel contains it, or nil, and is a lock that can be waited for in virtual time.
type memory chan *engine.Engine

func newMemory() memory {
	m := make(memory, 1)
	m <- nil
	return m
}

// get returns the engine, and opens it first if necessary.
func (m memory) get(memTable uint64) (*engine.Engine, error) {
	e := <-m
	defer func() { m <- e }()
	if e != nil {
		return e, nil
	}
	var err error
	// All data is in memory, so a cache gains little.
	e, err = engine.Open(engine.Config{Memory: true, MemTable: memTable, Cache: 1 << 20})
	return e, err
}

// drop deletes the data of a group.
func (m memory) drop(id store.GroupID) error {
	e := <-m
	defer func() { m <- e }()
	if e == nil {
		return nil
	}
	return e.Drop(id)
}

// figures returns the engine's figures; zero if it is not open.
func (m memory) figures() engine.Figures {
	e := <-m
	defer func() { m <- e }()
	if e == nil {
		return engine.Figures{}
	}
	return e.Figures()
}

// close closes the engine. All its replicas must be closed.
func (m memory) close() error {
	e := <-m
	defer func() { m <- nil }()
	if e == nil {
		return nil
	}
	return e.Close()
}
