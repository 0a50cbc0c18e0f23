package workload

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// conn is a client's connection to the HTTP API or the Redis protocol of one node. It never sends a
// request twice, so the history shows what the node has answered.
type conn struct {
	dial func(context.Context) (net.Conn, error)
	raw  net.Conn // nil until the first request, and after an error
	in   *bufio.Reader

	keyspace string // Redis: selected on raw
	watched  string // Redis: the key that an earlier operation has left watched on raw, or ""
}

// exchange sends a request and calls read for the answer. It returns Unavailable if the node cannot
// be reached. If the answer is missing or malformed, it closes the connection and returns Unknown for
// a write, and otherwise Unavailable.
func (c *conn) exchange(ctx context.Context, request []byte, write bool, read func(*bufio.Reader) error) error {
	if c.raw == nil {
		raw, err := c.dial(ctx)
		if err != nil {
			return &store.Error{Code: store.Unavailable, Cause: err}
		}
		c.raw, c.in = raw, bufio.NewReader(raw)
	}
	deadline, _ := ctx.Deadline()
	err := c.raw.SetDeadline(deadline)
	if err == nil {
		_, err = c.raw.Write(request)
	}
	if err == nil {
		err = read(c.in)
	}
	if err != nil {
		c.close()
		return unanswered(write, err)
	}
	return nil
}

// unanswered returns the error of a request that may have arrived and has no usable answer.
func unanswered(write bool, cause error) error {
	if write {
		return &store.Error{Code: store.Unknown, Cause: cause}
	}
	return &store.Error{Code: store.Unavailable, Cause: cause}
}

func (c *conn) close() {
	if c.raw != nil {
		_ = c.raw.Close() // no request is in progress
	}
	c.raw, c.in, c.keyspace, c.watched = nil, nil, "", ""
}

// answerTime is how much longer than the timeout of an operation a client waits for the answer, so that
// the history has the node's own report of a timeout.
const answerTime = 250 * time.Millisecond

// operateByProtocol does a step through the HTTP API or the Redis protocol, records it, and returns its
// outcome.
func (p *process) operateByProtocol(ctx context.Context, s step) store.Outcome {
	s.widePrefix = ""
	if s.kind == history.DeletePrefix { // only the Go client has it
		s.kind, s.level = history.Count, store.Strong
	}
	at := p.chooseNode()
	switch {
	case s.watched && s.kind == history.Get:
		p.watchedAt = at
	case s.watched:
		at = p.watchedAt
	}
	id := p.invokeAt(at, s.call())
	ctx, cancel := context.WithTimeout(ctx, p.timeout+answerTime)
	defer cancel()
	var a history.Answer
	var saw observation
	if p.entry() == HTTP {
		k := &httpKeyspace{conn: p.connTo(at), space: s.space, userToken: p.userToken, timeout: p.timeout, session: p.token}
		a, saw = s.sendTo(ctx, k, nil)
		p.token = k.session
	} else {
		a, saw = redisKeyspace{conn: p.connTo(at), name: s.space.Name, userToken: p.userToken}.send(ctx, s)
		a.Group = s.groupName()
		p.noteWrite(s)
	}
	p.completeStep(id, s, a, saw)
	if p.isStuck(a) { // only a Go client can keep the rest of the session
		p.beginSession()
	}
	return a.Outcome
}

func (p *process) connTo(node string) *conn {
	if c := p.conns[node]; c != nil {
		return c
	}
	if p.conns == nil {
		p.conns = map[string]*conn{}
	}
	p.conns[node] = newConn(p.protocols(), p.entry(), node)
	return p.conns[node]
}

// newConn returns a connection to a node, which is dialed at its first request.
func newConn(protocols Protocols, entry Entry, node string) *conn {
	dial := protocols.DialHTTP
	if entry == Redis {
		dial = protocols.DialRedis
	}
	return &conn{dial: func(ctx context.Context) (net.Conn, error) { return dial(ctx, node) }}
}

// noteWrite plans a last read of the key, if the step writes a single key.
func (p *process) noteWrite(s step) {
	if s.kind == history.Get || s.kind == history.Txn {
		return
	}
	if p.lastReads == nil {
		p.lastReads = map[string]step{}
	}
	p.lastReads[s.key] = step{kind: history.Get, space: s.space, key: s.key, level: store.Strong}
}

// Limits of a last read. The faults are healed by then, but a group may still elect its leader.
const (
	lastReadTries = 20
	lastReadPause = 250 * time.Millisecond
)

// readLast reads the keys that noteWrite has noted: see Entry.Claims. It returns Unavailable if one of
// them cannot be read.
func (p *process) readLast(ctx context.Context) error {
	for _, key := range slices.Sorted(maps.Keys(p.lastReads)) {
		for tries := 1; ctx.Err() == nil && p.operateByProtocol(ctx, p.lastReads[key]) != store.OK; tries++ {
			if tries == lastReadTries {
				return &store.Error{Code: store.Unavailable, Op: "workload", Msg: fmt.Sprintf("client %d could not read %s after the load", p.id, key)}
			}
			_ = sleep.For(ctx, lastReadPause)
		}
	}
	return nil
}
