package history

import (
	"encoding/base64"

	"github.com/dialkv/dialkv/store"
)

// Request is a get of one key, or a command. Its methods convert it and its response to the entries of a history.
type Request struct {
	Keyspace string
	Mode     store.Mode
	Policy   store.Policy // of an ap keyspace

	// Query is set for a get. Otherwise Command is the request.
	Query   *store.Query
	Command store.Command
	// Covers has the values that Command.Context covers.
	Covers []string
}

// Call returns the request as a history records it. The caller adds the process, the session and the node.
func (r Request) Call() Call {
	c := Call{Keyspace: r.Keyspace, Mode: r.Mode.String()}
	if r.Mode == store.AP && r.Policy != 0 {
		c.Conflict = r.Policy.String()
	}
	if q := r.Query; q != nil {
		c.Kind, c.Key, c.Level = Get, q.Key, q.Level.Or(r.Mode).String()
		if q.Level == store.Bounded {
			c.Level += ":" + q.Bound.String()
		}
		return c
	}
	cmd := r.Command
	c.Kind, c.Key, c.Prefix = Kind(cmd.Name()), cmd.Key, cmd.Prefix
	c.Field, c.Value, c.Expect = cmd.Field, string(cmd.Value), string(cmd.If.Value)
	c.Delta, c.TTL, c.Lease = cmd.Delta, cmd.TTL.Milliseconds(), cmd.Lease
	ofMember := cmd.Field != "" && r.Policy != store.Map && len(cmd.Value) == 0
	switch {
	case cmd.Op == store.Transact && cmd.Txn != nil:
		c.Atomic = atomicOf(cmd.Txn)
	case cmd.Op == store.Put && ofMember:
		c.Kind, c.Field, c.Value = Add, "", cmd.Field
	case cmd.Op == store.Delete && ofMember:
		c.Kind, c.Field, c.Value = Remove, "", cmd.Field
	case cmd.Op == store.Delete && cmd.Field != "":
		c.Kind = Remove
	}
	if r.Mode != store.AP {
		return c
	}
	if cmd.W != store.WDefault {
		c.W = cmd.W.String()
	}
	if cmd.Context != nil || cmd.Blind || r.Covers != nil {
		c.Covers = append([]string{}, r.Covers...) // nil would mean a write without a context
	}
	return c
}

func atomicOf(t *store.Txn) Atomic {
	var a Atomic
	for _, x := range t.If {
		a.If = append(a.If, Compare{Key: x.Key, Target: x.Target.String(), Relation: x.Relation.String(), Value: string(x.Value), Number: x.Number})
	}
	branch := func(steps []store.Step) (out []Step) {
		for _, s := range steps {
			out = append(out, Step{Kind: Kind(s.Op.String()), Key: s.Key, Value: string(s.Value), Delta: s.Delta})
		}
		return out
	}
	a.Then, a.Else = branch(t.Then), branch(t.Else)
	return a
}

// ReadAnswer returns the response to Query as a history records it.
func (r Request) ReadAnswer(page store.Page, err error) Answer {
	a := AnswerOf(page.Proof, err)
	if err != nil {
		return a
	}
	item := store.Item{Revision: page.Revision} // an absent key has the revision of its group
	if len(page.Items) > 0 {
		item = page.Items[0]
	}
	a.setValues(item.Values)
	a.Fields = item.Fields
	if r.Mode == store.CP {
		a.Revision = &item.Revision
	} else {
		a.Context = base64.RawURLEncoding.EncodeToString(page.Context)
	}
	return a
}

// WriteAnswer returns the response to Command as a history records it. The caller adds the dot of an ap write, because
// it takes the session token to find it.
func (r Request) WriteAnswer(result store.Result, err error) Answer {
	a, op := AnswerOf(result.Proof, err), r.Command.Op
	switch {
	case a.Code == store.Conflict && r.Command.If.Kind == store.IfValue: // a failed cas is a read
		a.Found, a.Revision = new(false), &result.Revision
		if result.Found {
			a.setValues([][]byte{result.Value})
		}
	case err != nil:
	case r.Mode == store.AP:
		a.Found = &result.Found
	case op == store.DeletePrefix:
		a.Revision, a.Count = &result.Revision, result.Deleted
	case op == store.Transact:
		a.Revision, a.Held, a.Lease = &result.Revision, &result.Held, result.Lease
		for _, s := range result.Steps {
			a.Steps = append(a.Steps, StepSeen{Found: s.Found, Value: string(s.Value), Revision: s.Revision, Replaced: s.Replaced})
		}
	default:
		a.Revision, a.Replaced, a.Lease = &result.Revision, &result.Replaced, result.Lease
	}
	if err == nil && op == store.Increment {
		a.Value = string(result.Value)
	}
	return a
}

// setValues records the values of a key: all of them in Values and, if there is only one, also in Value.
func (a *Answer) setValues(values [][]byte) {
	a.Found = new(len(values) > 0)
	for _, v := range values {
		a.Values = append(a.Values, string(v))
	}
	if len(values) == 1 {
		a.Value = a.Values[0]
	}
}
