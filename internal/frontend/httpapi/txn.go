package httpapi

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/store"
)

// txnJSON is a transaction: if all comparisons hold, the steps of then are done, and otherwise those of
// else.
type txnJSON struct {
	If   []compareJSON `json:"if"`
	Then []stepJSON    `json:"then"`
	Else []stepJSON    `json:"else"`
}

// compareJSON compares a property of a key with a value or a number.
type compareJSON struct {
	Key         string  `json:"key"`
	Target      string  `json:"target"`
	Relation    string  `json:"relation"`
	Value       *string `json:"value"`
	ValueBase64 *string `json:"value_base64"`
	Number      *uint64 `json:"number"`
}

type stepJSON struct {
	Op          string  `json:"op"`
	Key         string  `json:"key"`
	Value       *string `json:"value"`
	ValueBase64 *string `json:"value_base64"`
	Delta       *int64  `json:"delta"`
	Lease       uint64  `json:"lease"`
	TTL         *string `json:"ttl"`
	KeepTTL     bool    `json:"keep_ttl"`
}

func (c *call) txn() (any, error) {
	var in txnJSON
	if err := c.input(&in); err != nil {
		return nil, err
	}
	t, err := in.txn()
	if err != nil {
		return nil, err
	}
	send := func(c *call) (any, error) {
		if err := c.occupy(c.api.requests); err != nil {
			return nil, err
		}
		result, err := c.keyspace.Txn(c.Context(), t, c.opts...)
		if err != nil {
			return nil, err
		}
		values := make([][]byte, len(result.Steps))
		for i, s := range result.Steps {
			values[i] = s.Value
		}
		if c.chargeValues(values...) != nil {
			return nil, budget.Dropped(c.readOnly)
		}
		return replies.TxnOf(t, result), nil
	}
	c.readOnly = !slices.ContainsFunc(t.Then, isWrite) && !slices.ContainsFunc(t.Else, isWrite)
	if c.readOnly && c.held <= budget.Small { // a read must hold little while it waits for memory
		return c.fetch(send)
	}
	return send(c)
}

func isWrite(s store.Step) bool { return s.Op != store.Get }

func (in txnJSON) txn() (t store.Txn, err error) {
	for i, c := range in.If {
		compare, err := c.compare(fmt.Sprintf("if[%d]", i))
		if err != nil {
			return t, err
		}
		t.If = append(t.If, compare)
	}
	if t.Then, err = stepsOf("then", in.Then); err == nil {
		t.Else, err = stepsOf("else", in.Else)
	}
	return t, err
}

func (c compareJSON) compare(field string) (out store.Compare, err error) {
	out.Key = c.Key
	if out.Target, err = named(field+".target", c.Target, store.TargetValue, store.TargetVersion, store.TargetCreated, store.TargetChanged, store.TargetLease); err != nil {
		return out, err
	}
	if out.Relation, err = named(field+".relation", c.Relation, store.Equal, store.NotEqual, store.Less, store.Greater); err != nil {
		return out, err
	}
	if out.Value, err = bytesOf(field+".value", c.Value, c.ValueBase64); err != nil {
		return out, err
	}
	if out.Target == store.TargetValue && (out.Value == nil || c.Number != nil) {
		return out, invalid(`"value": "open"`, "the field %q must have a value and no number", field)
	}
	if out.Target != store.TargetValue && (out.Value != nil || c.Number == nil) {
		return out, invalid(`"number": 0`, "the field %q must have a number and no value", field)
	}
	if c.Number != nil {
		out.Number = *c.Number
	}
	return out, nil
}

func stepsOf(branch string, list []stepJSON) (steps []store.Step, err error) {
	for i, s := range list {
		step, err := s.step(fmt.Sprintf("%s[%d]", branch, i))
		if err != nil {
			return nil, err
		}
		steps = append(steps, step)
	}
	return steps, nil
}

func (s stepJSON) step(field string) (out store.Step, err error) {
	out = store.Step{Key: s.Key, Lease: s.Lease, KeepTTL: s.KeepTTL}
	if out.Op, err = named(field+".op", s.Op, store.Get, store.Put, store.Delete, store.Increment, store.SetTTL, store.RemoveTTL); err != nil {
		return out, err
	}
	if out.Value, err = bytesOf(field+".value", s.Value, s.ValueBase64); err != nil {
		return out, err
	}
	if (out.Op == store.Put) != (out.Value != nil) {
		return out, invalid(`{"op": "put", "key": "a", "value": "1"}`, "the field %q must have a value if it is a put, and else none", field)
	}
	if (out.Op == store.Increment) != (s.Delta != nil) {
		return out, invalid(`{"op": "incr", "key": "n", "delta": 1}`, "the field %q must have a delta if it is an incr, and else none", field)
	}
	if s.Delta != nil {
		out.Delta = *s.Delta
	}
	if s.TTL != nil {
		out.TTL, err = parseTTL(field+".ttl", *s.TTL, contract.CheckKeyTTL)
	}
	return out, err
}

// named returns the constant with the name.
func named[T fmt.Stringer](field, name string, known ...T) (none T, err error) {
	for _, k := range known {
		if k.String() == name {
			return k, nil
		}
	}
	return none, invalid("one of "+fmt.Sprint(known), "the field %q is %.40q", field, name)
}
