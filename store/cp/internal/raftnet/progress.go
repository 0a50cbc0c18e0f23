package raftnet

import (
	"bufio"
	"cmp"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// A request may take any time as long as it makes progress. Its sender cannot see that, because socket buffers and
// proxies accept megabytes that have not arrived. So the receiver sends a progress report every reportPeriod while
// the request arrives or is processed. The sender closes the connection when the reports stop, by the rule of package
// stall. Processing cannot last forever, because a member whose disk hangs exits.
//
// On a group's own connection a report is one byte, with which no response begins. On a shared connection it is an
// answer with the number 0.
type report byte

const (
	arriving   report = 0xc1
	processing report = 0xc2
)

const (
	reportPeriod = 250 * time.Millisecond
	// maxSilence is how long a sender may pause within a request. Raft reads a snapshot on its main
	// goroutine, so the member does not vote until the snapshot has arrived or has failed.
	maxSilence = 2 * RequestTimeout
	// slownessMemory is how long after the last sign of a slow request a response may still wait behind it.
	slownessMemory = RequestTimeout
	// queueDelay is assumed as soon as a request seems to fill a link. Heartbeats then wait in the link's queue, and
	// a timeout would expire before the delay could be measured.
	queueDelay = time.Second
)

// fillsLinkAfter returns the time, beyond round trips, after which a large request without a response seems to fill
// its link. That must be before the first report, and before the end of the leader's lease, which may be 0 if unknown.
func fillsLinkAfter(lease time.Duration) time.Duration {
	return min(reportPeriod*2/3, cmp.Or(lease, reportPeriod)*5/6)
}

// silenceLimit returns how long a node may be silent after a request.
func (m *Mux) silenceLimit(node string) time.Duration { return RequestTimeout + 2*m.RoundTrip(node) }

// noteSlow records that a request to or from a node is still in progress after the given time.
func (m *Mux) noteSlow(node string, age time.Duration) {
	if s := m.peer(node).beats; s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.slowness.note(age)
	}
}

// noteSharedProgress records the progress of a shared connection, which may be that of any group.
func (m *Mux) noteSharedProgress() {
	for _, t := range m.groups() {
		t.cfg.Progress.Note()
	}
}

// Slowness returns how long the slow requests to or from a node are taking, at most RequestTimeout. It is 0 on healthy
// hardware. Responses wait for the same link and the same disks, so the wait for a response grows by it. It must
// never delay the start of anything.
func (m *Mux) Slowness(node string) time.Duration {
	s := m.peer(node).beats
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.slowness.get()
}

// slowness is the longest delay in a run of slow requests. The run ends after slownessMemory without one.
type slowness struct {
	longest time.Duration
	until   time.Time
}

func (s *slowness) note(delay time.Duration) {
	s.longest, s.until = min(max(s.get(), delay), RequestTimeout), time.Now().Add(slownessMemory)
	if mutant.RememberSlowness {
		s.until = time.Now().Add(20 * time.Second)
	}
}

func (s *slowness) get() time.Duration {
	if s.longest > 0 && time.Now().After(s.until) {
		s.longest = 0
	}
	return s.longest
}

// arrivals records when another node was last heard.
type arrivals struct {
	// beatAt is when its last shared heartbeat arrived. It is stored after all groups have got that heartbeat.
	beatAt atomic.Pointer[time.Time]
	// transfer is noted in each reportPeriod in which a large request is on the link to or from the node.
	transfer stall.Progress
}

// noteTransfer records that a large request is on the link to or from a node.
func (m *Mux) noteTransfer(node string) {
	if a := m.peer(node).arrivals; a != nil {
		a.transfer.Note()
	}
}

// Silence returns how long a group's leader has been silent, if its last shared heartbeat for the group arrived at
// heard. While a large request fills the link, the next one is on its way, so up to RequestTimeout does not count.
// That does not hold if a later heartbeat has arrived without the group.
func (m *Mux) Silence(leader string, heard time.Time) time.Duration {
	silence, a := time.Since(heard), m.peer(leader).arrivals
	if a == nil {
		return silence
	}
	if at := a.beatAt.Load(); at != nil && at.After(heard) {
		return silence
	}
	idle := a.transfer.Idle(heard.Add(-reportPeriod)) - reportPeriod
	return max(min(silence, idle), silence-RequestTimeout, 0)
}

// requestReader reads an incoming connection, and reports the progress of its requests. It waits without a limit
// between two requests, and fails if the sender falls silent within one. After an error all reads fail.
type requestReader struct {
	conn net.Conn
	// mux is told of slow requests, and report sends a report.
	mux    *Mux
	report func(report)

	// Only the goroutine that reads accesses these.
	inRequest bool
	began     time.Time // of the current request
	progress  stall.Progress
	limited   bool // conn has a read deadline
	err       error

	mu sync.Mutex
	// open counts the requests that have begun and have no response yet. starved is 1 while one of them waits for bytes.
	open, starved int
	// arrived is true if bytes were read in the current period, which began at since, after so many earlier periods.
	arrived bool
	since   time.Time
	periods time.Duration
	ticking bool
	// waitingSince is when the last wait for bytes began.
	waitingSince time.Time
}

func (m *Mux) newRequestReader(conn net.Conn, send func(report)) *requestReader {
	r := &requestReader{conn: conn, mux: m, report: send}
	stall.OnArrival(conn, func() { // a TLS record may take longer than the silence that is allowed
		if r.inRequest {
			r.awaitBytes(true)
		}
	})
	return r
}

// begin waits for the first byte of the next request from in, which must read from r. Unless it fails, the caller
// must call end when the request is complete.
func (r *requestReader) begin(in *bufio.Reader) error {
	r.inRequest = false
	if _, err := in.Peek(1); err != nil {
		return err
	}
	r.inRequest = true
	r.began, r.progress = time.Now(), stall.Progress{}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open++
	if r.open == 1 {
		r.since, r.periods = r.began, 0
	}
	if !r.ticking {
		r.ticking = true
		time.AfterFunc(reportPeriod, r.tick)
	}
	return nil
}

func (r *requestReader) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open--
	r.since, r.periods = time.Now(), 0
}

func (r *requestReader) Read(b []byte) (n int, err error) {
	switch {
	case r.err != nil:
		return 0, r.err
	case r.inRequest:
		r.awaitBytes(false)
		defer func() { r.noteRead(0, n > 0) }()
	case r.limited:
		_ = r.conn.SetReadDeadline(time.Time{})
	}
	r.limited = r.inRequest
	n, r.err = r.conn.Read(b)
	return n, r.err
}

// awaitBytes begins the wait for the next bytes of a request.
func (r *requestReader) awaitBytes(arrived bool) {
	r.progress.Continue(r.began, 0)
	_ = r.conn.SetReadDeadline(time.Now().Add(r.progress.Left(r.began, maxSilence)))
	r.noteRead(1, arrived)
}

func (r *requestReader) noteRead(starved int, arrived bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.starved, r.arrived = starved, r.arrived || arrived
	if starved > 0 {
		r.waitingSince = time.Now()
	}
}

// inTransit reports whether a request is incomplete, and its sender has not fallen silent.
func (r *requestReader) inTransit() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.starved > 0 && time.Since(r.waitingSince) < RequestTimeout
}

func (r *requestReader) tick() {
	due, delay := r.due()
	from := r.conn.RemoteAddr().String()
	if delay > 0 {
		r.mux.noteSlow(from, delay)
	}
	if r.inTransit() {
		r.mux.noteTransfer(from)
	}
	if due != 0 {
		r.report(due)
	}
}

// due returns the report for the period that has just passed and the delay that it shows, or zeros, and schedules the
// next tick. Bytes of the first period are not reported, because a link that drops large packets may deliver the
// beginning of every attempt.
func (r *requestReader) due() (due report, delay time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ticking = r.open > 0
	if !r.ticking {
		return 0, 0
	}
	if time.Since(r.since) >= reportPeriod {
		switch age := (r.periods + 1) * reportPeriod; {
		case r.arrived && r.periods > 0 && !mutant.TimeWholeAppends:
			due, delay = arriving, max(age, queueDelay)
		case r.open > r.starved:
			due, delay = processing, age
		case r.periods == 0:
			delay = queueDelay
		}
		r.arrived, r.since = false, time.Now()
		r.periods++
	}
	time.AfterFunc(reportPeriod-time.Since(r.since), r.tick)
	return due, delay
}
