package exercise_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"
)

// fault is something that goes wrong with a call.
type fault string

const (
	noFault fault = ""
	// pause stops the process at the moment when it sends the call, too late for a context to cancel it.
	// Until resume the process makes no other call and renews no lease.
	pause fault = "pause"
	// unreachable lets the call time out before it is sent.
	unreachable fault = "store unreachable"
	// lostRequest lets the call time out after it was sent. The store performs it only after deliver.
	lostRequest fault = "request lost"
	// lostAnswer lets the store perform the call, and lets the call time out without the answer.
	lostAnswer fault = "response lost"
)

// failures are the faults after which a call returns an error.
var failures = []fault{lostAnswer, lostRequest, unreachable}

// plan describes the faults of the next calls of a process.
type plan struct {
	skip    int     // calls before the first fault
	faults  []fault // of consecutive calls; after a pause, the next one is that of the same call
	lasting fault   // of all calls after those; leases are not renewed either
}

// process is one instance of the program, with a client of its own. A test can make a fault at any
// call of that client. The client starts a span before each call, so the process is its tracer.
type process struct {
	noop.TracerProvider

	name      string
	story     *story
	client    *client.Client
	keyspace  *client.Keyspace
	listCalls bool // the story gets all calls, and not only those that fail

	resumed atomic.Pointer[chan struct{}] // closed at the end of a pause; nil without one

	mu       sync.Mutex
	plan     plan
	hit      string         // the call at which the plan has begun, or ""
	lastCall string         // with its result
	repeats  map[string]int // how often a call has followed another one
	wires    []*wire        // that work
	held     []*wire        // of lost requests and answers
}

// at returns the configuration of a client whose calls enter the cluster at a node.
func at(c *clienttest.Cluster, node string) client.Config {
	cfg := c.Config()
	cfg.At = node
	return cfg
}

func startProcess(s *story, name string, cfg client.Config, keyspace string) *process {
	s.t.Helper()
	p := &process{name: name, story: s, repeats: map[string]int{}}
	dial := cfg.Dial
	cfg.TracerProvider = p
	cfg.Dial = func(ctx context.Context, node, addr string) (net.Conn, error) {
		conn, err := dial(ctx, node, addr)
		if err != nil {
			return nil, err
		}
		w, end := newWire(conn)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.wires = append(p.wires, w)
		return end, nil
	}
	var err error
	if p.client, err = client.Open(s.t.Context(), cfg); err != nil {
		s.t.Fatal(err)
	}
	p.keyspace = p.client.Keyspace(keyspace)
	s.t.Cleanup(p.exit)
	return p
}

// exit closes the client, which ends the renewals of its leases.
func (p *process) exit() {
	p.resume(plan{})
	_ = p.client.Close() // it never fails
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.held {
		_, _ = w.client.Close(), w.node.Close()
	}
}

// chooseCall makes the faults of a plan begin at one call of the process. Other stories get the other calls.
// run must return when isHit is true, or when the calls of interest are over. chooseCall returns isHit.
func (p *process) chooseCall(faults plan, run func()) bool {
	d := p.story.decide(1)
	faults.skip = d.taken
	p.resume(faults)
	run()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hit == "" {
		p.plan = plan{}
		p.story.noteChoice("call of "+p.name, "none")
		return false
	}
	d.options = d.taken + 2 // there may be another call
	p.story.noteChoice("call of "+p.name, fmt.Sprintf("number %d (%s)", d.taken+1, p.hit))
	return true
}

// isHit reports whether the faults of the plan have begun.
func (p *process) isHit() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hit != ""
}

func (p *process) isPaused() bool { return p.resumed.Load() != nil }

// resume ends all faults, and goes on with a new plan. A paused call is the first of that plan.
func (p *process) resume(next plan) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hit != "" && p.plan.lasting != noFault {
		p.story.add(p.name, "REACHES the store again")
	}
	p.plan, p.hit = next, ""
	clear(p.repeats)
	if resumed := p.resumed.Swap(nil); resumed != nil {
		p.story.add(p.name, "RESUMES")
		close(*resumed)
	}
}

// awaitResume returns when the process is not paused, and reports whether it had to wait.
func (p *process) awaitResume() bool {
	resumed := p.resumed.Load()
	if resumed != nil {
		<-*resumed
	}
	return resumed != nil
}

// deliver lets the store perform the requests that were held back.
func (p *process) deliver() {
	p.mu.Lock()
	held := p.held
	p.mu.Unlock()
	for _, w := range held {
		w.deliver()
	}
	time.Sleep(10 * time.Millisecond)
}

// maxRepeats limits the choices in a loop that polls: the same call after the same result is chosen this often.
const maxRepeats = 3

// nextFault returns the fault of a call, and how long the call takes if it fails. The calls with which the
// client keeps a lease are in the background, and get only lasting faults.
func (p *process) nextFault(op string, background bool) (fault, time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hit == "" && !background && len(p.plan.faults) > 0 {
		pair := p.lastCall + ", " + op
		if p.repeats[pair]++; p.repeats[pair] <= maxRepeats {
			if p.plan.skip--; p.plan.skip < 0 {
				p.hit = op
			}
		}
	}
	switch {
	case p.hit == "" || background && p.plan.lasting == noFault:
		return noFault, 0
	case background:
		return unreachable, time.Second
	case len(p.plan.faults) == 0:
		return p.plan.lasting, time.Second
	}
	f := p.plan.faults[0]
	p.plan.faults = p.plan.faults[1:]
	if f == pause && p.resumed.CompareAndSwap(nil, new(make(chan struct{}))) {
		p.story.add(p.name, "PAUSES while it sends its %s", op)
	}
	return f, 100 * time.Millisecond
}

// ownCall is the key of a context value that marks a call of the test.
type ownCall struct{}

// holdWires holds back the request that the client sends next, and returns the wires that may have it.
func (p *process) holdWires(ctx context.Context) []*wire {
	// This connects the client. Otherwise the wire would hold the handshake.
	_, _ = p.keyspace.Get(context.WithValue(ctx, ownCall{}, true), "connect", client.In(p.client.NewSession()))
	p.mu.Lock()
	defer p.mu.Unlock()
	wires := p.wires
	p.wires, p.held = nil, append(p.held, wires...)
	for _, w := range wires {
		w.hold()
	}
	return wires
}

func (p *process) Tracer(string, ...trace.TracerOption) trace.Tracer { return tracer{p: p} }

type tracer struct {
	noop.Tracer
	p *process
}

// Start is called before each call of the client, which then uses the returned context.
func (t tracer) Start(ctx context.Context, name string, _ ...trace.SpanStartOption) (context.Context, trace.Span) {
	if ctx.Value(ownCall{}) != nil {
		return ctx, noop.Span{}
	}
	c := &call{p: t.p, op: strings.TrimPrefix(name, "kv."), result: "ok", began: time.Now(), cancel: func() {}}
	_, c.background = trace.SpanFromContext(ctx).(noop.Span)
	if ctx.Err() != nil {
		return ctx, c
	}
	var timeout time.Duration
	for c.fault = pause; c.fault == pause; c.fault, timeout = t.p.nextFault(c.op, c.background) {
		if t.p.awaitResume() {
			ctx = context.WithoutCancel(ctx)
		}
	}
	switch c.fault {
	case unreachable:
		ctx, c.cancel = context.WithTimeout(ctx, timeout)
		<-ctx.Done()
	case lostRequest, lostAnswer:
		c.wires = t.p.holdWires(ctx)
		ctx, c.cancel = context.WithTimeout(ctx, timeout)
	}
	return ctx, c
}

// call is the span of a call.
type call struct {
	noop.Span
	p          *process
	op, result string
	began      time.Time
	background bool
	fault      fault
	wires      []*wire // that hold its request
	cancel     context.CancelFunc
}

func (c *call) IsRecording() bool { return true }

func (c *call) SetAttributes(all ...attribute.KeyValue) {
	for _, a := range all {
		if a.Key == "kv.code" {
			c.result = a.Value.AsString()
		}
	}
}

func (c *call) End(...trace.SpanEndOption) {
	c.cancel()
	for _, w := range c.wires {
		_ = w.client.Close()
		if c.fault == lostAnswer {
			w.deliver()
		}
	}
	// The store performs the request, and the client notices the closed wires. A call that fails at once takes
	// time too, or a loop of such calls would stop the virtual clock.
	if c.wires != nil || time.Since(c.began) == 0 {
		time.Sleep(10 * time.Millisecond)
	}
	if c.background {
		return
	}
	text := c.op + ": " + c.result
	c.p.mu.Lock()
	c.p.lastCall = text
	c.p.mu.Unlock()
	if c.fault != noFault {
		c.p.story.add(c.p.name, "  %s (%s)", text, strings.ToUpper(string(c.fault)))
	} else if c.p.listCalls || c.result != "ok" {
		c.p.story.add(c.p.name, "  %s", text)
	}
}

// deleteKeys deletes the keys for which match returns true.
func deleteKeys(s *story, k *client.Keyspace, match func(client.Item) bool) {
	s.t.Helper()
	for item, err := range k.Scan(s.t.Context(), store.Query{}) {
		if err == nil && match(item) {
			_, err = k.Update(s.t.Context(), item.Key, func(client.Item) ([]byte, error) { return nil, client.ErrDeleteKey })
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
}

func anyKey(client.Item) bool { return true }

func expires(item client.Item) bool { return item.Lease != 0 || item.TTL() > 0 }
