package tap

import (
	"slices"
	"time"

	"github.com/dialkv/dialkv/store"
)

const (
	// maxMessages limits the messages of an operation, and their causes. Later ones are not recorded.
	maxMessages = 256
	// maxSends limits the times of one message. Beyond it the second oldest is dropped.
	maxSends = 8
)

// Message is a message between two nodes.
type Message struct {
	From, To string
	// Sent has the time of each attempt to send it, oldest first. Waiting for a connection counts as
	// an attempt.
	Sent    []time.Time
	Arrived time.Time // of the first copy; zero if none has arrived

	Entry     bool        // it carries or acknowledges an entry of the log, and is not part of a call or a probe
	Reply     bool        // it answers a call or a probe, or acknowledges a write
	Write     bool        // it carries the operation's write
	Answer    *store.Item // that a reply to a read carries, or nil
	Relayed   bool        // it carries a write that another node has accepted
	Duplicate bool        // the receiver had got that write before

	cause *cause
	hop   int // position in the longest chain of messages that leads to it, from 1
}

// Operation collects the messages of one operation of a client. The mutex of the Tap guards it.
type Operation struct {
	tap      *Tap
	changed  func()
	causes   []*cause
	messages []*Message
	hops     map[string]int // by node: the highest hop of the messages that have arrived there
}

// Messages returns the messages so far, in the order in which they were first sent.
func (op *Operation) Messages() []Message {
	op.tap.mu.Lock()
	defer op.tap.mu.Unlock()
	list := make([]Message, len(op.messages))
	for i, m := range op.messages {
		list[i] = *m
		list[i].Sent = slices.Clone(m.Sent)
	}
	return list
}

// RoundTrips returns half the length of the longest chain of messages that has arrived at the node. In a
// chain each message was sent because the one before it had arrived.
func (op *Operation) RoundTrips(node string) int {
	op.tap.mu.Lock()
	defer op.tap.mu.Unlock()
	return op.hops[node] / 2
}

// Release ends the observation of the operation. Its messages can still be read.
func (op *Operation) Release() {
	t := op.tap
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range op.causes {
		if c.shares = slices.DeleteFunc(c.shares, share{op: op}.sameOp); len(c.shares) > 0 {
			continue
		}
		t.acked = without(t.acked, c)
		if t.causes[c.key] == c { // a new stream uses the numbers of probes again
			delete(t.causes, c.key)
		}
	}
	op.causes = nil
}

// event is the sending or the arrival of a message.
type event struct {
	from, to       string
	reply, arrived bool
}

// record adds an event to the operations of the causes that find returns. It calls find with t.mu held.
// A cause may be nil.
func (t *Tap) record(e event, find func() []*cause) {
	var changed []*Operation
	t.mu.Lock()
	now := time.Now()
	for _, c := range find() {
		if c == nil {
			continue
		}
		for _, s := range c.shares {
			if s.record(c, e, now) {
				changed = append(changed, s.op)
			}
		}
	}
	t.mu.Unlock()
	for _, op := range changed {
		op.changed()
	}
}

// record adds an event to the operation, and reports whether a message is new or has arrived.
func (s share) record(c *cause, e event, now time.Time) bool {
	m := s.op.find(func(m *Message) bool { return m.cause == c && m.From == e.from && m.To == e.to && m.Reply == e.reply })
	switch {
	case m == nil && !e.arrived && len(s.op.messages) < maxMessages:
		s.op.messages = append(s.op.messages, s.newMessage(c, e, now))
		return true
	case m == nil || !m.Arrived.IsZero():
		return false
	case e.arrived:
		m.Duplicate = !e.reply && s.op.find(func(m *Message) bool {
			return m.cause == c && m.To == e.to && !m.Reply && !m.Arrived.IsZero()
		}) != nil
		m.Arrived = now
		s.op.hops[e.to] = max(s.op.hops[e.to], m.hop)
		return true
	case len(m.Sent) == maxSends:
		m.Sent = slices.Delete(m.Sent, 1, 2)
	}
	m.Sent = append(m.Sent, now)
	return false
}

func (s share) newMessage(c *cause, e event, now time.Time) *Message {
	m := &Message{From: e.from, To: e.to, Sent: []time.Time{now}, Entry: c.key.write != WriteID{}, Reply: e.reply, cause: c}
	switch {
	case !e.reply:
		m.hop, m.Write, m.Relayed = s.hops+1, c.write, e.from != c.node
	case c.served: // the node may have exchanged messages of its own to answer the call
		m.hop, m.Answer = s.op.hops[e.from]+1, c.answer
	default:
		m.hop = s.hops + 2
	}
	return m
}

func (op *Operation) find(match func(*Message) bool) *Message {
	if i := slices.IndexFunc(op.messages, match); i >= 0 {
		return op.messages[i]
	}
	return nil
}
