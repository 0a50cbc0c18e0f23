package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// opTimeout is the default timeout of an operation on data.
const opTimeout = 2 * time.Second

// op is one operation on data.
type op struct {
	history.Request
	opts []client.Option

	// send sets these on ap.
	read   *lastRead // nil unless a read has succeeded
	vector string    // of the replica that has responded
}

func put(ctx context.Context, c *call) (any, error) {
	o, err := c.op(store.Put)
	if err != nil {
		return nil, err
	}
	value := c.text("value")
	value += strings.Repeat(".", max(0, int(c.number("size", 0))-len(value)))
	o.Command.Value, o.Command.Field, o.Command.TTL = []byte(value), c.text("field"), c.time("ttl", 0)
	if c.boolean("create") {
		o.opts = append(o.opts, client.Create())
	}
	if name := c.text("fence"); name != "" {
		l := c.heldLock(name)
		if l == nil {
			return nil, &store.Error{Code: store.Invalid, Op: "put", Msg: fmt.Sprintf("the session has no lock %q", name)}
		}
		o.opts = append(o.opts, client.Fenced(l.Fence()))
	}
	return c.operate(ctx, o)
}

func get(ctx context.Context, c *call) (any, error) {
	o, err := c.op(store.Get)
	if err != nil {
		return nil, err
	}
	level, bound, err := store.ParseLevelBound(c.text("level"))
	if err != nil {
		return nil, err
	}
	_, key := c.splitKey()
	o.Query = &store.Query{Key: key, Level: level, Bound: bound, Siblings: o.Mode == store.AP}
	for end := time.Now().Add(c.time("until-found", 0)); ; _ = sleep.For(ctx, readPause) {
		fields, err := c.operate(ctx, o)
		if err != nil || fields["found"] == true || !time.Now().Before(end) || ctx.Err() != nil {
			return fields, err
		}
	}
}

// readPause is the time between two reads of a get with until-found.
const readPause = time.Millisecond

func remove(ctx context.Context, c *call) (any, error) {
	o, err := c.op(store.Delete)
	if err != nil {
		return nil, err
	}
	o.Command.Field = c.text("field")
	return c.operate(ctx, o)
}

func add(ctx context.Context, c *call) (any, error) {
	o, err := c.op(store.Put)
	if err != nil {
		return nil, err
	}
	o.Command.Field = c.text("value")
	return c.operate(ctx, o)
}

func compareAndSet(ctx context.Context, c *call) (any, error) {
	o, err := c.op(store.Put)
	if err != nil {
		return nil, err
	}
	o.Command.Value = []byte(c.text("value"))
	o.Command.If = store.Condition{Kind: store.IfValue, Value: []byte(c.text("expect"))}
	return c.operate(ctx, o)
}

func increment(ctx context.Context, c *call) (any, error) {
	o, err := c.op(store.Increment)
	if err != nil {
		return nil, err
	}
	o.Command.Delta = int64(c.number("by", 1))
	return c.operate(ctx, o)
}

// op prepares an operation on the key of the call. It returns Invalid if the experiment has no such
// keyspace, or if w is not valid.
func (c *call) op(kind store.Op) (*op, error) {
	name, key := c.splitKey()
	k, err := c.keyspace(name)
	if err != nil {
		return nil, err
	}
	o := &op{Request: history.Request{Keyspace: name, Mode: k.Mode, Policy: k.Policy, Command: store.Command{Op: kind, Key: key}}}
	if k.Mode != store.AP {
		return o, nil
	}
	o.Command.Blind = c.boolean("blind")
	o.Command.W, err = store.ParseW(c.text("w"))
	return o, err
}

// splitKey returns the keyspace and the key of the argument key, which is KEYSPACE/KEY.
func (c *call) splitKey() (keyspace, key string) {
	keyspace, key, _ = strings.Cut(c.text("key"), "/")
	return keyspace, key
}

func (c *call) keyspace(name string) (shard.Keyspace, error) {
	k, ok := c.world.keyspaces[name]
	if !ok {
		return k, &store.Error{Code: store.Invalid, Op: "lab", Msg: fmt.Sprintf("the experiment has no keyspace %q", name)}
	}
	return k, nil
}

// operate performs the operation in its session and records it in the history. It returns the
// answer as fields. A failed operation is also an answer; the error is only for operations that
// could not begin.
func (c *call) operate(ctx context.Context, o *op) (map[string]any, error) {
	v, err := c.useSession(ctx)
	if err != nil {
		return nil, err
	}
	defer v.release()
	s, reader := v.session, readKeyOf(c.given)
	if read := c.world.lastRead(reader); c.boolean("after-read") && read.context != nil {
		o.Command.Context, o.Covers = read.context, read.values
	}
	entry := o.Call()
	entry.Process, entry.Session, entry.Node = s.process, s.name, v.at
	opts := append([]client.Option{client.In(v.live), client.WithTimeout(c.time("timeout", opTimeout))}, o.opts...)
	began := time.Now()
	id := c.world.invoke(clientName(c.given), entry)
	done := func(history.Answer) {}
	if c.watch.Operation != nil {
		ctx, done = c.watch.Operation(ctx, id, clientName(c.given), entry)
	}
	ctx, messages, stop := c.world.observe(ctx)
	defer stop()
	a, fields := o.send(ctx, v.client.Keyspace(o.Keyspace), opts)
	c.world.rec.Complete(id, a)
	if o.read != nil {
		c.world.setLastRead(reader, *o.read)
	}
	if o.Mode == store.AP && a.Outcome == store.OK {
		a.Vectors = []string{o.vector} // only for the watcher
	}
	done(a)
	fields["took_ms"] = format.Milliseconds(time.Since(began))
	if messages != nil && a.Outcome == store.OK {
		fields[roundTripsField] = messages.RoundTrips(cmp.Or(v.at, a.ServedBy))
	}
	return fields, nil
}

// clientName returns the name of the person who makes a call with these arguments.
func clientName(arguments values) string {
	return cmp.Or(arguments.text("client"), arguments.text("session"), "Client")
}

// sessionCall is the use of a session by one call, through the client of one node.
type sessionCall struct {
	at      string
	client  *client.Client
	session *session
	live    *client.Session
}

// useSession resumes the session of the call at the node that the call names. A session makes one
// call at a time: it stays locked until release.
func (c *call) useSession(ctx context.Context) (*sessionCall, error) {
	at, err := c.targetNode(ctx)
	if err != nil {
		return nil, err
	}
	v := &sessionCall{at: at, session: c.world.session(c.text("session"))}
	if v.client, err = c.world.client(ctx, at); err != nil {
		return nil, err
	}
	v.session.mu.Lock()
	if v.live, err = v.client.ResumeSession(v.session.token); err != nil {
		v.session.mu.Unlock()
		return nil, err
	}
	return v, nil
}

// release saves the token of the session and unlocks it.
func (v *sessionCall) release() {
	v.session.token = v.live.Token()
	v.session.mu.Unlock()
}

// targetNode returns the node that the argument at names, or "" if the client may choose.
func (c *call) targetNode(ctx context.Context) (string, error) {
	at := c.text("at")
	if at == "" {
		return "", nil
	}
	nodes, err := c.world.nodes(ctx, []string{at})
	if err != nil {
		return "", err
	}
	return nodes[0], nil
}

// send sends the operation. It returns the answer for the history, and the same answer as fields
// for the experiment.
func (o *op) send(ctx context.Context, k *client.Keyspace, opts []client.Option) (history.Answer, map[string]any) {
	if o.Query == nil {
		r, err := k.Write(ctx, o.Command, opts...)
		o.vector = r.Proof.Vector
		return o.WriteAnswer(r, err), o.writeFields(r, err)
	}
	page, err := k.Read(ctx, *o.Query, opts...)
	a := o.ReadAnswer(page, err)
	if err == nil && o.Mode == store.AP {
		o.read, o.vector = &lastRead{context: page.Context}, page.Proof.Vector
		for _, item := range page.Items {
			for _, sibling := range item.Siblings {
				o.read.values = append(o.read.values, string(sibling.Value))
			}
		}
	}
	return a, o.readFields(a, page.Proof, err)
}

func (o *op) readFields(a history.Answer, p store.Proof, err error) map[string]any {
	fields := commonFields(p, err)
	if err != nil {
		return fields
	}
	fields["found"], fields["values"] = *a.Found, append([]string{}, a.Values...)
	if len(a.Fields) > 0 {
		fields["fields"] = a.Fields
	} else if len(a.Values) == 1 {
		fields["value"] = a.Value
	}
	if o.Mode == store.CP {
		fields["revision"] = *a.Revision
	}
	return fields
}

func (o *op) writeFields(r store.Result, err error) map[string]any {
	fields := commonFields(r.Proof, err)
	if r.Wanted > 0 {
		fields["acked"], fields["wanted"] = r.Acked, r.Wanted
	}
	switch {
	case o.Command.If.Kind == store.IfValue && errors.Is(err, store.Conflict):
		fields["found"] = r.Found
		if r.Found {
			fields["value"] = string(r.Value)
		}
	case err == nil && o.Mode == store.CP:
		fields["revision"], fields["replaced"] = r.Revision, r.Replaced
	}
	if err == nil && o.Command.Op == store.Increment {
		fields["value"] = string(r.Value)
	}
	return fields
}

// commonFields returns the fields that all operations have: outcome, error, and the proof of the node that served it.
func commonFields(p store.Proof, err error) map[string]any {
	a := history.AnswerOf(p, err)
	fields := map[string]any{"outcome": string(a.Outcome)}
	if err != nil {
		fields["code"], fields["message"] = string(a.Code), err.Error()
	}
	if p.Term > 0 {
		fields["term"] = p.Term
	}
	if p.Node != "" {
		fields["node"], fields["role"], fields["waited_ms"] = p.Node, p.Role, format.Milliseconds(p.Waited)
	}
	if a.Served != "" {
		fields["level_served"] = a.Served
	}
	if p.Fresh {
		fields["staleness_ms"] = format.Milliseconds(p.Staleness)
	}
	return fields
}

// scan reads all pages of a range. The scan is not recorded in the history, which stores each page
// separately, so the checkers do not see it.
func scan(ctx context.Context, c *call) (any, error) {
	level, err := c.atLevel()
	if err != nil {
		return nil, err
	}
	v, err := c.useSession(ctx)
	if err != nil {
		return nil, err
	}
	defer v.release()
	opts := append(level, client.In(v.live), client.WithTimeout(c.time("timeout", opTimeout)))
	keys, values := []string{}, []string{}
	for item, failed := range v.client.Keyspace(c.text("keyspace")).Scan(ctx, store.Query{Prefix: c.text("prefix"), Limit: maxScan}, opts...) {
		if err = failed; err != nil {
			break
		}
		keys = append(keys, item.Key)
		for _, value := range item.Values {
			values = append(values, string(value))
		}
	}
	fields := commonFields(store.Proof{}, err)
	fields["keys"], fields["values"], fields["count"] = keys, values, len(keys)
	return fields, nil
}

// atLevel returns the client option for the level that the call asks for, or none for the default
// level of the keyspace.
func (c *call) atLevel() ([]client.Option, error) {
	level, bound, err := store.ParseLevelBound(c.text("level"))
	switch {
	case err != nil:
		return nil, err
	case level == store.Bounded:
		return []client.Option{client.Bounded(bound)}, nil
	case level != store.LevelDefault:
		return []client.Option{client.At(level)}, nil
	}
	return nil, nil
}

// maxScan is the maximum number of keys that a scan returns.
const maxScan = 1000
