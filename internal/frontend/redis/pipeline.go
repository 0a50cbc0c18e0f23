package redis

import (
	"container/list"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

// A pipeline gives the same answers as its commands would one by one. A command is ready when the earlier ones on its
// keys have finished (order.go). It runs ahead of its turn if there is memory for its answer (reservation.go) and a
// worker (workers.go). The oldest command needs no worker and may wait for memory, so each connection makes progress.

// maxPipeline is how many commands of a connection may wait behind the one that is answered next.
const maxPipeline = 128

// pipeline holds the commands in progress of a connection, in the order of their answers.
type pipeline struct {
	calls   chan *call // nil until there is one
	pending sync.WaitGroup
	length  atomic.Int32
	order   keyOrder
	newest  *call // belongs to the goroutine that reads commands
	// dropped counts the reads that wait for memory to run again. No command joins meanwhile, or it would take that memory.
	dropped  atomic.Int32
	advanced chan struct{} // gets a value when an answer was written
	finished chan struct{} // closed when nothing more is written
}

// pipelined is the state of a call in a pipeline.
type pipelined struct {
	dependencies
	// queued is the call's place while it waits for a worker. It is guarded by the mu of the workers.
	queued *list.Element
	// done is closed when the call has run.
	done chan struct{}
	// lacks is how many more bytes a read needs, if it was dropped for lack of memory.
	lacks int64
	// next is the following command of the pipeline.
	next atomic.Pointer[call]
}

func (k *call) isDone() bool { return wake.Closed(k.done) }

// join adds a command to the pipeline. It returns false if there is no memory for that even with an empty pipeline.
func (c *conn) join(k *call) bool {
	p := &c.pipeline
	for p.dropped.Load() > 0 || !k.reserve() {
		if p.length.Load() == 0 {
			return false
		}
		<-p.advanced
	}
	if p.calls == nil {
		c.startPipeline()
	}
	k.out.resp3, k.done = c.resp3, make(chan struct{})
	p.pending.Add(1)
	p.length.Add(1)
	if p.newest != nil {
		p.newest.next.Store(k)
	}
	p.newest = k
	if p.order.add(k) {
		c.server.workers.submit(k)
	}
	p.calls <- k
	return true
}

// runPipelined runs a command that is ready.
func (k *call) runPipelined() {
	defer close(k.done)
	k.lacks = k.reserveExpected()
	if k.lacks == 0 {
		k.run()
		k.conn.memory.Release(k.meter.Finish()) // pipelined commands have no large answer that the meter would cover
		k.lacks = k.reserveAnswer()
	}
	if k.lacks > 0 {
		k.dropAnswer()
		k.conn.pipeline.dropped.Add(1)
		return
	}
	k.finish()
}

// finish starts the commands that have waited only for this one.
func (k *call) finish() {
	k.args = nil
	for _, next := range k.conn.pipeline.order.remove(k) {
		k.server.workers.submit(next)
	}
}

// await returns when the answers of the pipeline are written.
func (c *conn) await() { c.pipeline.pending.Wait() }

func (c *conn) startPipeline() {
	p := &c.pipeline
	p.calls, p.advanced, p.finished = make(chan *call, maxPipeline), make(chan struct{}, 1), make(chan struct{})
	c.server.workers.addUser()
	go c.writeAnswers()
}

func (c *conn) endPipeline() {
	if c.pipeline.calls == nil {
		return
	}
	close(c.pipeline.calls)
	<-c.pipeline.finished
	c.server.workers.removeUser()
}

// writeAnswers writes the answers of the pipeline in order. After an error it closes the connection, and
// drops the others.
func (c *conn) writeAnswers() {
	p := &c.pipeline
	defer close(p.finished)
	var failed error
	for k := range p.calls {
		if failed == nil {
			failed = c.flushUnless(func() bool { return k.isDone() && k.lacks == 0 })
		}
		c.complete(k)
		if failed == nil {
			_, failed = c.out.Write(k.out.b)
		}
		k.out.b = nil
		c.memory.Release(k.reserved)
		if failed == nil {
			failed = c.flushUnless(func() bool { return len(p.calls) > 0 })
		}
		if failed != nil {
			_ = c.raw.Close() // the reader notices
		}
		p.length.Add(-1)
		p.pending.Done()
		wake.Notify(p.advanced)
	}
}

// complete returns when the oldest command has its answer.
func (c *conn) complete(k *call) {
	if !k.isDone() && c.server.workers.withdraw(k) {
		k.runPipelined()
	}
	<-k.done
	if k.lacks > 0 {
		c.repeatDropped(k.next.Load())
		c.fetch(k, (*call).run)
		c.pipeline.dropped.Add(-1)
		k.finish()
	}
}

// repeatDropped starts the dropped reads from a command on again, as far as there is memory for them.
func (c *conn) repeatDropped(from *call) {
	for k := from; k != nil; k = k.next.Load() {
		if k.write {
			continue
		}
		if !k.isDone() { // it may yet be dropped, and then needs memory before later ones
			return
		}
		if k.lacks == 0 {
			continue
		}
		if !c.memory.Reserve(k.lacks) {
			return
		}
		k.reserved += k.lacks
		k.done = make(chan struct{})
		c.pipeline.dropped.Add(-1)
		c.server.workers.submit(k)
	}
}

// flushUnless sends the answers so far, unless another one can be sent with them as soon as the goroutines
// that are about to run have run.
func (c *conn) flushUnless(more func() bool) error {
	if c.out.Buffered() == 0 || more() {
		return nil
	}
	runtime.Gosched()
	if more() {
		return nil
	}
	return c.out.Flush()
}
