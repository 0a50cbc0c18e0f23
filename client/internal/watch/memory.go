package watch

import (
	"context"

	"github.com/dialkv/dialkv/store"
)

// A node serves many watches with its own client, so their streams must not all read ahead. Such a watch charges
// Options.Memory for each change of a stream, until the reader asks for the next one. If there is no room, it drops the
// change and closes the stream. It opens another one when it has got the memory.

const (
	// freeBytes is how many bytes of changes an inbox holds without a charge.
	freeBytes = 16 << 10
	// streamCopies is how many bytes a change in the inbox stands for, for each of its own. The rest is in the buffers at
	// both ends of the stream.
	streamCopies = 4
)

// errPaused is retryable, so that a watcher connects again after it has waited for memory.
var errPaused = &store.Error{Code: store.Unavailable, Msg: "the watch has closed its stream to wait for memory"}

// charge takes the memory for an update of a stream, and reports whether there was room.
func (g *groupWatcher) charge(u *Update) (ok bool) {
	switch {
	case g.memory == nil || u.isNotice():
		return true
	case g.credit > 0:
		u.charged, g.credit = g.credit, 0
		return true
	case g.inbox.size()+u.size <= freeBytes:
		return true
	}
	g.lacks = streamCopies * int64(u.size)
	u.charged, ok = g.memory.Take(g.lacks)
	return ok
}

// awaitMemory waits for the memory that charge has lacked. It returns errPaused if it has got that.
func (g *groupWatcher) awaitMemory(life context.Context) error {
	for {
		taken, ok := g.memory.Await(life, g.lacks)
		if ok {
			g.credit = taken
			return errPaused
		}
		if err := g.manager.cfg.Client.Pause(life, minRejoin); err != nil { // too many wait
			return err
		}
	}
}

// dropCredit releases the memory of awaitMemory if no change has used it.
func (g *groupWatcher) dropCredit() {
	if g.credit > 0 {
		g.memory.Release(g.credit)
		g.credit = 0
	}
}
