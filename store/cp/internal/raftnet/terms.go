package raftnet

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"runtime"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// The read-index rounds of all groups that a node leads ask another node for its terms with one message. Questions
// that come while a message is on its way go into the next one, so the rounds of the groups fall into step.
//
// The connection begins like that of shared heartbeats, but its header names termGroup. Then the dialer sends
// questions, and gets an answer to each, in order:
//
//	question  uint32 count, count × (keyspace uint64, shard uint32, lineage uint64)
//	answer    count × term uint64; 0 if the node has no running voter of that lineage
//
// Invariant: a term is read after its question was asked.
var termGroup = store.GroupID{Keyspace: math.MaxUint64, Shard: math.MaxUint32 - 2}

const (
	questionLen = 20
	// maxQuestions limits the unanswered questions on a connection.
	maxQuestions = 4096
	// manyQuestions in a second are worth a connection. Idle groups ask fewer.
	manyQuestions = 8
	// maxHold is how long questions wait for the answer to earlier ones. On a slow link they are sent without it.
	maxHold = time.Millisecond
	// suspectAfter is how long an answer may take, in addition to round trips, before no further questions use
	// the connection.
	suspectAfter = 100 * time.Millisecond
)

// TermReply is the answer of a voter to a question for its term.
type TermReply struct {
	Group store.GroupID
	Voter string
	Term  uint64
	Err   error
}

var errNoVoter = &store.Error{Code: store.Unavailable, Msg: "the replica is not a running voter"}

// AskTerm asks a voter for its term, together with the questions of other groups. It sends one reply to replies,
// which must have room for it. It returns false, and does nothing, if there is no working connection for that.
func (t *Transport) AskTerm(voter string, replies chan<- TermReply) bool {
	p := t.mux.peer(voter)
	return p.terms != nil && p.terms.ask(termQuestion{t.cfg.Group, t.cfg.Lineage.Own(), replies}, suspectAfter+p.beats.slack())
}

type termQuestion struct {
	group   store.GroupID
	lineage uint64
	replies chan<- TermReply
}

// termSender keeps the connection for questions to one other node while rounds need it.
type termSender struct {
	to       string
	wanted   chan struct{} // has a value if many questions have found no connection
	queued   chan struct{} // has a value if a question was added
	answered chan struct{} // has a value if an answer has arrived

	mu      sync.Mutex
	open    bool
	pending []termQuestion // not answered, the oldest first
	sent    int            // how many of them were written
	since   time.Time      // of the last answer, or of the first question after a pause
	misses  int            // questions since then that have found no connection
}

func newTermSender(to string) *termSender {
	return &termSender{to: to, wanted: make(chan struct{}, 1), queued: make(chan struct{}, 1), answered: make(chan struct{}, 1)}
}

// ask queues a question, unless the connection is closed, full, or has been silent for longer than patience.
func (s *termSender) ask(q termQuestion, patience time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.open:
		s.noteMiss()
		return false
	case len(s.pending) == 0:
		s.since = time.Now()
	case len(s.pending) == maxQuestions || time.Since(s.since) > patience:
		return false
	}
	s.pending = append(s.pending, q)
	wake.Notify(s.queued)
	return true
}

// noteMiss counts a question that has found no connection, and wants one if there are many. The caller holds mu.
func (s *termSender) noteMiss() {
	if now := time.Now(); now.Sub(s.since) > time.Second {
		s.since, s.misses = now, 0
	}
	if s.misses++; s.misses >= manyQuestions {
		wake.Notify(s.wanted)
	}
}

// use sends questions over conn until it fails or is no longer used, and closes it.
func (s *termSender) use(ctx context.Context, conn net.Conn) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.mu.Lock()
	s.open, s.since = true, time.Now()
	s.mu.Unlock()
	var running sync.WaitGroup
	running.Go(func() { cancel(s.send(ctx, conn)) })
	running.Go(func() { cancel(s.receive(conn)) })
	running.Go(func() { cancel(s.watch(ctx)) })
	<-ctx.Done()
	_ = conn.Close()
	running.Wait()

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.pending {
		q.replies <- TermReply{Group: q.group, Voter: s.to, Err: context.Cause(ctx)}
	}
	s.open, s.pending, s.sent = false, nil, 0
}

// watch returns when the connection is silent or unused, or ctx ends.
func (s *termSender) watch(ctx context.Context) error {
	tick := time.NewTicker(RequestTimeout)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		s.mu.Lock()
		waiting, quiet := len(s.pending) > 0, time.Since(s.since)
		s.mu.Unlock()
		switch {
		case waiting && quiet >= RequestTimeout:
			return errors.New("cp: a term query got no response")
		case quiet >= keepConnections:
			return errUnused
		}
	}
}

// send writes the queued questions until ctx ends or a write fails.
func (s *termSender) send(ctx context.Context, conn io.Writer) error {
	var message []byte
	hold := time.NewTimer(maxHold)
	defer hold.Stop()
	for {
		select {
		case <-s.queued:
		case <-ctx.Done():
			return nil
		}
		if s.inFlight() {
			hold.Reset(maxHold)
			select {
			case <-s.answered:
			case <-hold.C:
			}
		}
		runtime.Gosched() // lets the other groups add theirs
		if message = s.appendUnsent(message[:0]); len(message) == 0 {
			continue
		}
		if _, err := conn.Write(message); err != nil {
			return err
		}
	}
}

// inFlight reports whether a message is unanswered. If it is, s.answered gets a value when that changes.
func (s *termSender) inFlight() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.answered:
	default:
	}
	return s.sent > 0
}

// appendUnsent appends a message with the questions that were not sent, if there are any.
func (s *termSender) appendUnsent(b []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	unsent := s.pending[s.sent:]
	if len(unsent) == 0 {
		return b
	}
	s.sent = len(s.pending)
	b = binary.BigEndian.AppendUint32(b, uint32(len(unsent)))
	for _, q := range unsent {
		b = binary.BigEndian.AppendUint64(b, q.group.Keyspace)
		b = binary.BigEndian.AppendUint32(b, q.group.Shard)
		b = binary.BigEndian.AppendUint64(b, q.lineage)
	}
	return b
}

// receive delivers each term to its question, and returns the error that ended the connection.
func (s *termSender) receive(conn io.Reader) error {
	in := bufio.NewReaderSize(conn, 512)
	var term [8]byte
	for {
		if _, err := io.ReadFull(in, term[:]); err != nil {
			return err
		}
		if !s.reply(binary.BigEndian.Uint64(term[:])) {
			return errors.New("cp: a response to a query that was not sent")
		}
	}
}

// reply answers the oldest question. It returns false if none was sent.
func (s *termSender) reply(term uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sent == 0 {
		return false
	}
	reply := TermReply{Group: s.pending[0].group, Voter: s.to, Term: term}
	if term == 0 {
		reply.Err = errNoVoter
	}
	s.pending[0].replies <- reply
	s.pending[0], s.pending, s.since = termQuestion{}, s.pending[1:], time.Now()
	if s.sent--; s.sent == 0 {
		wake.Notify(s.answered)
	}
	return true
}

// receiveQuestions answers another node's questions for terms until the connection ends.
func (m *Mux) receiveQuestions(conn net.Conn) {
	defer conn.Close()
	in := bufio.NewReaderSize(conn, 512)
	var question [questionLen]byte
	for answer := []byte{sharedHello}; ; {
		if _, err := conn.Write(answer); err != nil {
			return
		}
		if _, err := io.ReadFull(in, question[:4]); err != nil {
			return
		}
		count := binary.BigEndian.Uint32(question[:])
		if answer = answer[:0]; count > maxQuestions {
			return
		}
		for range count {
			if _, err := io.ReadFull(in, question[:]); err != nil {
				return
			}
			group := store.GroupID{Keyspace: binary.BigEndian.Uint64(question[:]), Shard: binary.BigEndian.Uint32(question[8:])}
			answer = binary.BigEndian.AppendUint64(answer, m.termOf(group, binary.BigEndian.Uint64(question[12:])))
		}
	}
}

// termOf returns the term of this node's voter in a group, or 0.
func (m *Mux) termOf(group store.GroupID, lineage uint64) uint64 {
	t := m.transport(group)
	if t == nil || t.ctx.Err() != nil || !t.cfg.Lineage.Admits(lineage) {
		return 0
	}
	return t.cfg.Member.VoterTerm()
}
