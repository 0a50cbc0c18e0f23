package challenge

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// session is the state of a client.
type session struct {
	process int // in the history
	node    string
	token   string
	reads   map[string]causalContext // by key, for siblings
	// crossed means that the client has moved across a cut since the last heal. Its node may then lack
	// writes that the session has seen.
	crossed bool
}

// causalContext lets a put replace the siblings that the client has seen.
type causalContext struct {
	context []byte
	covers  []string // their values
}

// operation is a put or a get.
type operation struct {
	session *session
	request history.Request
	call    history.Call // the request as the history has it
}

// operate performs a put or a get, and records it. A refusal by the store is an answer, and not an error.
func (w *world) operate(ctx context.Context, a Action) error {
	op, err := w.prepare(a)
	if err != nil {
		return err
	}
	id, done := w.history.Invoke(op.call), func(history.Answer) {}
	w.trackReach(id, op.call)
	if w.drawing != nil {
		ctx, done = w.drawing.Operation(ctx, id, a.Client, op.call)
	}
	answer, err := w.performCounting(ctx, id, op)
	w.history.Complete(id, answer)
	done(answer)
	return err
}

func (w *world) prepare(a Action) (operation, error) {
	s := w.sessions[a.Client]
	request, err := w.requestOf(a, s)
	op := operation{session: s, request: request, call: request.Call()}
	op.call.Process, op.call.Session, op.call.Node = s.process, a.Client, s.node
	return op, err
}

// requestOf returns the query or the command of an action. A put takes the next value of its key.
func (w *world) requestOf(a Action, s *session) (r history.Request, err error) {
	c := w.challenge
	name := cmp.Or(a.Key, c.Keys[0].Name)
	_, key, _ := strings.Cut(name, "/")
	r.Keyspace, r.Mode = c.Keyspace.Name, store.CP
	if !c.cp() {
		r.Mode = store.AP
		if r.Policy, err = store.ParsePolicy(c.Keyspace.Conflict); err != nil {
			return r, err
		}
	}
	if a.Do == Get {
		level, err := store.ParseLevel(a.Level)
		r.Query = &store.Query{Key: key, Level: level}
		return r, err
	}
	r.Command = store.Command{Op: store.Put, Key: key, Value: []byte(w.nextValue(name))}
	w.puts[name]++
	if r.Policy == store.Siblings {
		read := s.reads[key]
		r.Command.Context, r.Command.Blind, r.Covers = read.context, len(read.context) == 0, read.covers
	}
	if len(c.W) > 0 {
		r.Command.W, err = store.ParseW(cmp.Or(a.W, c.W[0]))
	}
	return r, err
}

// level returns the level of a get, or the default for a put.
func (op operation) level() store.Level {
	if op.request.Query == nil {
		return store.LevelDefault
	}
	return op.request.Query.Level
}

// perform sends an operation and returns the answer of the store.
//
// A timeout must never decide the answer. An operation that the cut cannot block therefore gets all the
// time that it needs. Any other operation gets a short time, so that the student does not wait long. If it
// then ends with an error that the cut does not explain, the machine was too slow, and perform returns an
// error.
func (w *world) perform(ctx context.Context, op operation) (history.Answer, error) {
	refusals, timeout := w.refusals(op), w.refusalTimeout+delaysPerOperation*w.challenge.Delay
	switch {
	case len(refusals) == 0:
		timeout = stepTimeout
	case op.request.Command.W.Of(len(nodes)) > 1 && !slices.Contains(refusals, store.NotReplicated):
		timeout += reconnectTime // the session may block the put; otherwise it waits for other replicas
	}
	for {
		answer, err := w.send(ctx, op, timeout)
		if err == nil || slices.Contains(refusals, answer.Code) {
			return answer, nil
		}
		repeatable := op.call.Kind == history.Get || answer.Outcome == store.Failed
		if len(refusals) > 0 || !repeatable || sleep.For(ctx, pollInterval) != nil {
			return answer, fmt.Errorf("%s at %s: %w", op.call.Kind, op.call.Node, err)
		}
	}
}

// refusals returns the errors with which the cut may end an operation.
func (w *world) refusals(op operation) (codes []store.Code) {
	cp, put, side := w.challenge.cp(), op.call.Kind == history.Put, w.side(op.call.Node)
	needsMajority := (cp && put) || op.level() == store.Strong || op.level() == store.Quorum
	if needsMajority && !isMajority(side) {
		codes = append(codes, store.Unavailable)
	}
	if !cp && put && op.request.Command.W.Of(len(nodes)) > len(side) {
		codes = append(codes, store.NotReplicated)
	}
	hasAllWrites := cp && isMajority(side)
	if op.session.crossed && op.level() != store.Eventual && !hasAllWrites {
		codes = append(codes, store.SessionUnreachable)
	}
	return codes
}

// send sends an operation once, in the session of its client.
func (w *world) send(ctx context.Context, op operation, timeout time.Duration) (history.Answer, error) {
	conn := w.conns[op.call.Node]
	live, err := conn.ResumeSession(op.session.token)
	if err != nil {
		return history.AnswerOf(store.Proof{}, err), err
	}
	defer func() { op.session.token = live.Token() }()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if op.call.Kind == history.Put {
		return op.put(ctx, conn.Keyspace(op.call.Keyspace), live)
	}
	return op.get(ctx, conn.Keyspace(op.call.Keyspace), live)
}

func (op operation) put(ctx context.Context, k *client.Keyspace, live *client.Session) (history.Answer, error) {
	r, err := k.Write(ctx, op.request.Command, client.In(live))
	if err == nil && op.request.Mode == store.AP {
		op.session.reads[op.call.Key] = causalContext{r.Context, append(slices.Clone(op.call.Covers), op.call.Value)}
	}
	return op.request.WriteAnswer(r, err), err
}

func (op operation) get(ctx context.Context, k *client.Keyspace, live *client.Session) (history.Answer, error) {
	page, err := k.Read(ctx, *op.request.Query, client.In(live))
	answer := op.request.ReadAnswer(page, err)
	slices.Sort(answer.Values) // the order of siblings depends on random IDs
	if err == nil && op.request.Mode == store.AP {
		op.session.reads[op.call.Key] = causalContext{page.Context, answer.Values}
	}
	return answer, err
}
