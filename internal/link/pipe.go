package link

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

const (
	// window is how many bytes one direction of a near or narrow link holds before its writer waits: see capacity.
	window = 256 << 10
	// retransmit is the delay of stream bytes that a rule has lost: the minimum retransmission
	// timeout of TCP on Linux.
	retransmit = 200 * time.Millisecond
)

// pipe is one direction of a connection: a queue of chunks, each with the time from which on it may
// be read. It has no goroutine.
type pipe struct {
	route
	rules  *Rules // nil: faults do not apply
	line   line
	usage  *usage // nil: bytes are not counted
	late   bool   // whether this half serves delays; of a real connection only the sending half does
	opened time.Time

	mu sync.Mutex
	sendBuffer
	rng             *rand.Rand
	queue           []chunk
	size            int       // bytes in queue and unsent
	shut            bool      // the writer closed
	gone            bool      // the reader closed
	heard           time.Time // when the writer hears that the reader closed
	broken          bool      // reset: both ends fail
	readBy, writeBy time.Time
	readers         wake.Broadcast
	writers         wake.Broadcast
	reading         int         // how many readers wait
	alarm           *time.Timer // wakes one of them when there may be something to read; nil: none has waited yet
}

// chunk is some bytes, or the end of the stream. FIN and RST are in the queue, too, so that a cut
// holds them back.
type chunk struct {
	data  []byte
	end   error // io.EOF or ECONNRESET; nil for bytes
	at    time.Time
	turn  time.Duration // that it comes later, as long as the link is narrow
	noted bool          // counted as held
}

// due returns when the chunk can be read. Chunks that wait for a narrow link go on at once when it
// is wide again.
func (c chunk) due(v Verdict) time.Time {
	if v.rate() == 0 {
		return c.at
	}
	return c.at.Add(c.turn)
}

// verdict is Rules.Check for this pipe.
func (p *pipe) verdict() (Verdict, <-chan struct{}) { return p.verdictOn(p.from, p.to) }

func (p *pipe) verdictOn(from, to string) (Verdict, <-chan struct{}) {
	v, changed := p.rules.Check(from, to, p.kind)
	if !v.Forgotten.IsZero() && !p.opened.After(v.Forgotten) {
		v.Action = max(v.Action, Hole)
	}
	return v, changed
}

// errWait reports that nothing can be done before something changes.
var errWait = errors.New("wait")

// read reads what has arrived, at least one byte.
func (p *pipe) read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		v, changed := p.verdict()
		n, until, err := p.take(b, v)
		if err != errWait {
			if p.reading > 0 {
				p.readers.All() // the alarm has woken only this one
			}
			return n, err
		}
		p.awaitBytes(changed, until)
	}
}

// awaitBytes waits until a read may succeed, at the latest until the given time. It unlocks the mutex
// meanwhile.
func (p *pipe) awaitBytes(changed <-chan struct{}, until time.Time) {
	if p.alarm == nil {
		p.alarm = time.NewTimer(time.Hour)
	}
	if until.IsZero() {
		p.alarm.Stop()
	} else {
		p.alarm.Reset(time.Until(until))
	}
	woken := p.readers.Next()
	p.reading++
	p.mu.Unlock()
	select {
	case <-woken:
	case <-changed:
	case <-p.alarm.C:
	}
	p.mu.Lock()
	p.reading--
}

// take is read without waiting. until is when to try again at the latest.
func (p *pipe) take(b []byte, v Verdict) (n int, until time.Time, err error) {
	now := time.Now()
	p.transmit(v, now) // the rules may have changed
	switch {
	case p.gone:
		return 0, until, net.ErrClosed
	case past(p.readBy, now):
		return 0, until, os.ErrDeadlineExceeded
	case p.broken:
		return 0, until, syscall.ECONNRESET
	case v.Action == Reset:
		p.rules.noteHeld()
		p.breakLocked()
		return 0, until, syscall.ECONNRESET
	case len(p.queue) == 0:
		return 0, p.readBy, errWait
	}
	head := &p.queue[0]
	switch {
	case v.Action == Hole:
		if !head.noted {
			head.noted = true
			p.rules.noteHeld()
		}
		return 0, p.readBy, errWait
	case now.Before(head.due(v)):
		return 0, sooner(p.readBy, head.due(v)), errWait
	case head.end != nil:
		return 0, until, head.end
	}
	n = copy(b, head.data)
	p.consume(n)
	return n, until, nil
}

func (p *pipe) consume(n int) {
	if p.size >= window {
		p.writers.All()
	}
	p.size -= n
	head := &p.queue[0]
	if head.data = head.data[n:]; len(head.data) > 0 {
		return
	}
	*head = chunk{}
	if len(p.queue) == 1 {
		p.queue = p.queue[:0] // keeps its memory
	} else {
		p.queue = p.queue[1:]
	}
}

// write queues all of b. It waits while the window is full.
func (p *pipe) write(b []byte) (int, error) {
	for done := 0; ; {
		v, changed := p.verdict()
		p.mu.Lock()
		n, err := p.put(b[done:], v)
		done += n
		if err != errWait {
			p.mu.Unlock()
			return done, err
		}
		woken, until := p.writers.Next(), p.writeBy
		if p.gone && time.Now().Before(p.heard) {
			until = sooner(until, p.heard)
		}
		p.mu.Unlock()
		pause(woken, changed, until)
	}
}

// put is write without waiting. A writer learns that its reader has closed only while the link is
// open in both directions.
func (p *pipe) put(b []byte, v Verdict) (int, error) {
	now := time.Now()
	switch {
	case p.shut:
		return 0, net.ErrClosed
	case past(p.writeBy, now):
		return 0, os.ErrDeadlineExceeded
	case p.broken:
		return 0, syscall.ECONNRESET
	case v.Action == Reset:
		p.rules.noteHeld()
		p.breakLocked()
		return 0, syscall.ECONNRESET
	case p.gone && !now.Before(p.heard) && v.Action == Pass && p.opensBack():
		return 0, syscall.EPIPE
	}
	n := min(len(b), max(p.capacity(v)-p.size, 0))
	if n > 0 {
		p.usage.addBytes(n)
		p.size += n
		p.oversized = p.oversized || p.late && v.MTU > 0 && len(b) > v.MTU
		if p.oversized || len(p.unsent) > 0 || p.late && v.rate() > 0 {
			p.unsent = append(p.unsent, b[:n]...)
			p.transmit(v, now)
			if p.oversized || v.Action == Hole {
				p.rules.noteHeld()
			}
		} else {
			p.busy = now
			p.send(chunk{data: bytes.Clone(b[:n])}, v)
		}
	}
	if n < len(b) {
		return n, errWait
	}
	return n, nil
}

// opensBack reports whether the other direction of the link is open.
func (p *pipe) opensBack() bool {
	v, _ := p.verdictOn(p.to, p.from)
	return v.Action == Pass
}

// offer queues all of b, which belongs to the pipe from then on. If there is no room it queues
// nothing and returns false. It accepts bytes that nobody will read.
func (p *pipe) offer(b []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case len(b) == 0 || p.gone || p.broken || p.shut:
		return true
	case p.size+len(b) > window:
		return false
	}
	p.size += len(b)
	p.push(chunk{data: b, at: time.Now()}, Verdict{})
	return true
}

// send queues a chunk with the delay of the link.
func (p *pipe) send(c chunk, v Verdict) {
	late, turn := p.delay(v)
	c.at, c.turn = time.Now().Add(late), turn
	p.push(c, v)
}

// push queues a chunk and wakes a reader when the chunk is due, if it is the first one.
func (p *pipe) push(c chunk, v Verdict) {
	p.queue = append(p.queue, c)
	if len(p.queue) > 1 || p.reading == 0 {
		return
	}
	if wait := time.Until(sooner(p.readBy, c.due(v))); wait > 0 {
		p.alarm.Reset(wait)
	} else {
		p.readers.All()
	}
}

// delay returns how late bytes arrive that are sent now, and how much later while the link is
// narrow. Bytes never overtake others.
func (p *pipe) delay(v Verdict) (late, turn time.Duration) {
	if !p.late {
		return 0, 0
	}
	if v.rate() > 0 {
		turn = max(time.Until(p.busy), 0)
	}
	if v.Loss > 0 && p.rng.Float64() < v.Loss {
		v.Delay += retransmit
	}
	late = spread(p.rng, p.line.latency+v.Delay, p.line.jitter+v.Jitter)
	v.Delay += turn
	p.rules.noteDelay(v)
	return late, turn
}

// tripTime returns a random duration of one trip, for a dial.
func (p *pipe) tripTime() time.Duration {
	v, _ := p.verdict()
	p.mu.Lock()
	defer p.mu.Unlock()
	late, _ := p.delay(v)
	return late
}

// closeWriter ends the writing side: the reader gets io.EOF after the last byte, or ECONNRESET instead
// of it.
func (p *pipe) closeWriter(end error) {
	v, _ := p.verdict()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shut || p.broken {
		return
	}
	p.shut = true
	if end != io.EOF {
		p.queue, p.unsent, p.size = nil, nil, 0
	}
	if p.end = end; len(p.unsent) == 0 {
		p.send(chunk{end: end}, v)
	}
	p.writers.All()
}

// closeReader ends the reading side. The writer learns of it no earlier than of the end of what the
// reader wrote.
func (p *pipe) closeReader() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gone, p.heard = true, time.Now().Add(p.line.latency+p.line.jitter)
	p.readers.All()
	p.writers.All()
}

// breakUp fails both ends at once.
func (p *pipe) breakUp() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.breakLocked()
}

func (p *pipe) breakLocked() {
	p.broken = true
	p.queue, p.unsent, p.size = nil, nil, 0
	p.readers.All()
	p.writers.All()
}

func (p *pipe) setReadDeadline(t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.readBy = t
	p.readers.All()
}

func (p *pipe) setWriteDeadline(t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writeBy = t
	p.writers.All()
}

// past reports whether a deadline has passed; the zero time never has.
func past(deadline, now time.Time) bool { return !deadline.IsZero() && !now.Before(deadline) }

func sooner(deadline, t time.Time) time.Time {
	if deadline.IsZero() || t.Before(deadline) {
		return t
	}
	return deadline
}

// pause waits for any of the three; the zero time never comes.
func pause(woken, changed <-chan struct{}, until time.Time) {
	var alarm <-chan time.Time
	if !until.IsZero() {
		t := time.NewTimer(time.Until(until))
		defer t.Stop()
		alarm = t.C
	}
	select {
	case <-woken:
	case <-changed:
	case <-alarm:
	}
}
