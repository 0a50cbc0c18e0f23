//go:build !js

package raftlog

import (
	"encoding/binary"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store"
)

// A bbolt file that was deleted, or replaced by an earlier version of itself, is a valid log without the
// latest entries and votes. So the engine has the number of the file's last transaction. It is written after
// each transaction, and is never ahead of the file.

// keyTransaction is in spaceStable, which a group with a bbolt log uses for nothing else.
var keyTransaction = []byte("bolt-transaction")

// recordEvery limits how often entries wait for a sync of the engine. After a crash, a copy of the file
// passes only if it was made within this time before the last entry.
const recordEvery = time.Second

// boltCommits records the transactions of a bbolt file in the engine.
type boltCommits struct {
	space *engine.Space

	lock   chan struct{} // held while waiting for the disk; a mutex would block virtual time
	last   uint64        // the number of the last transaction
	synced time.Time     // when the record was last synced
}

// recordedTransaction returns the number of a transaction that the group's file has had, or 0.
func recordedTransaction(e *engine.Engine, group store.GroupID) (uint64, error) {
	b, ok, err := e.Space(group, spaceStable).Get(keyTransaction)
	if err != nil || !ok || len(b) != 8 {
		return 0, err
	}
	return binary.BigEndian.Uint64(b), nil
}

// commit calls transaction, which must commit exactly one, and records it. With urgent, the record is on
// disk when commit returns.
func (c *boltCommits) commit(urgent bool, transaction func() error) error {
	c.lock <- struct{}{}
	defer func() { <-c.lock }()
	if err := transaction(); err != nil {
		return err
	}
	c.last++
	sync := urgent || time.Since(c.synced) >= recordEvery
	if sync {
		c.synced = time.Now()
	}
	b := c.space.Batch()
	b.Set(keyTransaction, binary.BigEndian.AppendUint64(nil, c.last))
	return b.Commit(sync)
}
