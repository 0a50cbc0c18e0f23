package link

import (
	"bytes"
	"io"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

const (
	// segment is the maximum size of a segment. Readers of lines accept its base64.
	segment = 16 << 10
	// inFlight is how many segments may be unacknowledged. They fit into the reader's window.
	inFlight = window / segment
	// repeatMost is the maximum pause between repetitions. The first is retransmit.
	repeatMost = time.Second
	// farewell is how long a closed connection repeats its end, because no kernel does that.
	farewell = time.Minute
	// keepAlive is the silence after which the other end is asked whether it still exists.
	keepAlive = time.Minute
)

// stream is one end of a connection of a Carrier: two pipes, and between one of them and the
// messages a sliding window with cumulative acknowledgments. The receiver keeps segments that
// arrive early.
type stream struct {
	*conn
	carrier  *Carrier
	id       streamID
	kind     Kind
	answered chan struct{} // closed when the other end is known to be there, or has refused
	over     chan struct{} // closed when nothing is sent any more

	mu      sync.Mutex
	next    uint64  // number of the next segment
	unacked []frame // sent, oldest first
	again   bool    // the oldest was repeated, and the others may be lost, too
	pause   time.Duration
	timer   *time.Timer
	room    wake.Broadcast // wakes when unacked shrinks
	refused bool
	ended   bool

	want  uint64           // number of the next segment to take
	told  bool             // the last segment was taken: there is nothing to ask the other end
	early map[uint64]frame // those that overtook it, or had no room
}

func newStream(c *Carrier, id streamID, kind Kind) *stream {
	e := c.endpoint
	there := route{e.name, id.peer, kind}
	s := &stream{
		carrier: c, id: id, kind: kind,
		answered: make(chan struct{}), over: make(chan struct{}),
		pause: retransmit, early: map[uint64]frame{},
		conn: &conn{
			in:  &pipe{route: route{id.peer, e.name, kind}, rules: e.rules, opened: time.Now()},
			out: &pipe{route: there, rules: e.rules, opened: time.Now(), late: true, rng: e.line.rng(there, id.number)},
		},
	}
	s.timer = time.AfterFunc(time.Hour, s.repeat)
	s.timer.Stop()
	return s
}

// pump sends what is written until the end, and returns when everything has arrived.
func (s *stream) pump() {
	defer s.finish()
	if !s.submit(frame{open: uint8(s.kind)}) {
		return
	}
	buf := make([]byte, segment)
	for {
		n, err := s.out.read(buf)
		switch {
		case err == nil:
			if !s.submit(frame{data: bytes.Clone(buf[:n])}) {
				return
			}
		case err == io.EOF:
			if s.submit(frame{last: true}) {
				s.drain()
			}
			return
		default: // reset here, or closed for longer than farewell
			s.breakUp()
			s.carrier.transmit(s.id, frame{kind: resetFrame})
			return
		}
	}
}

// submit sends a segment when the window has room. It returns false if the stream has ended.
func (s *stream) submit(f frame) bool {
	s.mu.Lock()
	for len(s.unacked) >= inFlight && !s.ended {
		woken := s.room.Next()
		s.mu.Unlock()
		if !s.wait(woken) {
			return false
		}
		s.mu.Lock()
	}
	if s.ended {
		s.mu.Unlock()
		return false
	}
	f.kind, f.seq, f.ack = segmentFrame, s.next, s.want
	s.next++
	if s.unacked = append(s.unacked, f); len(s.unacked) == 1 {
		s.timer.Reset(s.pause)
	}
	s.mu.Unlock()
	s.carrier.transmit(s.id, f)
	return true
}

// wait waits for the other end, and after a Close for farewell at most.
func (s *stream) wait(woken <-chan struct{}) bool {
	s.out.mu.Lock()
	until := s.out.readBy
	s.out.mu.Unlock()
	if past(until, time.Now()) {
		return false
	}
	pause(woken, s.over, until)
	return true
}

// drain waits until everything has arrived.
func (s *stream) drain() {
	for {
		s.mu.Lock()
		left, woken := len(s.unacked) > 0 && !s.ended, s.room.Next()
		s.mu.Unlock()
		if !left || !s.wait(woken) {
			return
		}
	}
}

// finish ends the sending side. A writer at the other end learns of it from the answer to its next
// segment.
func (s *stream) finish() {
	s.stop()
	s.out.closeReader()
	s.carrier.retire(s)
	s.carrier.endpoint.unregister(s)
}

func (s *stream) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return
	}
	s.ended = true
	s.unacked = nil
	s.timer.Stop()
	close(s.over)
	s.room.All()
}

// repeat sends the oldest segment again. The others follow when it is acknowledged. Without any it
// asks whether the other end exists.
func (s *stream) repeat() {
	s.mu.Lock()
	switch {
	case s.ended, s.told && len(s.unacked) == 0:
		s.mu.Unlock()
		return
	case len(s.unacked) == 0:
		s.timer.Reset(keepAlive)
		s.mu.Unlock()
		s.carrier.transmit(s.id, frame{kind: probeFrame})
		return
	}
	f := s.unacked[0]
	f.ack = s.want
	s.again = true
	s.pause = min(2*s.pause, repeatMost)
	s.timer.Reset(s.pause)
	s.mu.Unlock()
	s.carrier.transmit(s.id, f)
}

// take processes a frame of the connection.
func (s *stream) take(f frame) {
	switch f.kind {
	case resetFrame:
		s.refuse()
	case ackFrame:
		s.acknowledge(f.ack)
	case segmentFrame:
		s.acknowledge(f.ack)
		s.receive(f)
	case probeFrame:
		s.carrier.transmit(s.id, frame{kind: ackFrame, ack: s.taken()})
	}
}

// taken returns the number of the next expected segment.
func (s *stream) taken() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.want
}

// acknowledge removes segments that have arrived. If the oldest had to be repeated, the others are
// sent again, because they were probably lost with it.
func (s *stream) acknowledge(ack uint64) {
	s.mu.Lock()
	n := 0
	for n < len(s.unacked) && s.unacked[n].seq < ack {
		n++
	}
	if n == 0 {
		s.mu.Unlock()
		return
	}
	s.unacked = s.unacked[n:]
	var lost []frame
	if s.again {
		lost = append(lost, s.unacked...)
	}
	s.again, s.pause = false, retransmit
	if len(s.unacked) > 0 {
		s.timer.Reset(s.pause)
	} else {
		s.timer.Reset(keepAlive)
	}
	s.room.All()
	s.mu.Unlock()
	s.answer()
	for _, f := range lost {
		s.carrier.transmit(s.id, f)
	}
}

// receive stores a segment and passes on what is complete.
func (s *stream) receive(f frame) {
	s.mu.Lock()
	if f.seq >= s.want && f.seq < s.want+inFlight {
		s.early[f.seq] = f
	}
	for {
		head, ok := s.early[s.want]
		if !ok || !s.in.offer(head.data) {
			break
		}
		if head.last {
			s.told = true
			s.in.closeWriter(io.EOF)
		}
		delete(s.early, s.want)
		s.want++
	}
	ack := s.want
	s.mu.Unlock()
	s.carrier.transmit(s.id, frame{kind: ackFrame, ack: ack})
}

// refuse processes a reset from the other end.
func (s *stream) refuse() {
	s.mu.Lock()
	s.refused = true
	s.mu.Unlock()
	s.answer()
	s.breakUp()
	s.stop()
}

func (s *stream) answer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !wake.Closed(s.answered) {
		close(s.answered)
	}
}

func (s *stream) reset() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refused
}

// Close returns at once. Written bytes are still sent, within farewell.
func (s *stream) Close() error {
	s.closeWithin(farewell)
	return nil
}

func (s *stream) closeWithin(d time.Duration) {
	s.end(false)
	s.out.setReadDeadline(time.Now().Add(d))
	s.mu.Lock()
	s.room.All() // so that the deadline is seen
	s.mu.Unlock()
}

// shutDown ends the stream. With hard it sends nothing more, as if the process had died.
func (s *stream) shutDown(hard bool) {
	if !hard {
		s.closeWithin(lastLinger)
		return
	}
	s.end(true)
	s.breakUp()
	s.stop()
	s.carrier.transmit(s.id, frame{kind: resetFrame})
	s.finish()
}
