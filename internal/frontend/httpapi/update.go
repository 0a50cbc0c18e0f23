package httpapi

import (
	"context"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/store"
)

// updateJSON is a write that depends on what the key holds. It has one of the fields.
type updateJSON struct {
	CAS         *casJSON   `json:"cas"`
	Incr        *int64     `json:"incr"`
	SetTTL      *string    `json:"set_ttl"`
	RemoveTTL   *bool      `json:"remove_ttl"`
	Add         *string    `json:"add"` // a member of a set
	Remove      *string    `json:"remove"`
	PutField    *fieldJSON `json:"put_field"` // of a map
	RemoveField *string    `json:"remove_field"`
}

type casJSON struct {
	Expect       *string `json:"expect"`
	ExpectBase64 *string `json:"expect_base64"`
	Value        *string `json:"value"`
	ValueBase64  *string `json:"value_base64"`
}

type fieldJSON struct {
	Field       string  `json:"field"`
	Value       *string `json:"value"`
	ValueBase64 *string `json:"value_base64"`
}

// update serves compare-and-swap, increments, and changes of TTLs, sets and maps.
func (c *call) update() (any, error) {
	if c.URL.Query().Has("raw") { // the body is meant as a value, also if it looks like an update
		return nil, invalid("PUT, which stores its body as the value", `a POST does not take the parameter "raw"`)
	}
	var in updateJSON
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	change, err := c.change(in)
	if err != nil {
		return nil, err
	}
	var result client.Result
	r, err := c.write(func(ctx context.Context, opts ...client.Option) (_ client.Result, err error) {
		result, err = change(ctx, opts...)
		return result, err
	})
	if err != nil || in.CAS != nil || in.Incr != nil {
		return r, err
	}
	if !result.Found && (in.SetTTL != nil || in.RemoveTTL != nil) {
		return &replies.Reply{Outcome: store.Failed, Found: &result.Found, Proof: r.Proof}, c.absent("")
	}
	r.Found = &result.Found // the key, member or field
	return r, nil
}

// check returns an error unless the update has exactly one field.
func (in updateJSON) check() error {
	fields := 0
	for _, given := range []bool{
		in.CAS != nil, in.Incr != nil, in.SetTTL != nil, in.RemoveTTL != nil, in.Add != nil, in.Remove != nil, in.PutField != nil, in.RemoveField != nil,
	} {
		if given {
			fields++
		}
	}
	switch {
	case fields != 1:
		return invalid(`{"incr": 1}`, `the body must have one of the fields "cas", "incr", "set_ttl", "remove_ttl", "add", "remove", "put_field" and "remove_field"`)
	case in.RemoveTTL != nil && !*in.RemoveTTL:
		return invalid(`{"remove_ttl": true}`, `the field "remove_ttl" must be true`)
	}
	return nil
}

// change returns the write that an update asks for.
func (c *call) change(in updateJSON) (writeFunc, error) {
	if err := in.check(); err != nil {
		return nil, err
	}
	switch {
	case in.CAS != nil:
		return c.swap(*in.CAS)
	case in.Incr != nil:
		return withArgument(c, c.increment, *in.Incr), nil
	case in.SetTTL != nil:
		ttl, err := parseTTL("set_ttl", *in.SetTTL, contract.CheckKeyTTL)
		return withArgument(c, c.keyspace.SetTTL, ttl), err
	case in.RemoveTTL != nil:
		return func(ctx context.Context, opts ...client.Option) (client.Result, error) {
			return c.keyspace.RemoveTTL(ctx, c.key, opts...)
		}, nil
	case in.Add != nil:
		return withArgument(c, c.keyspace.Add, *in.Add), nil
	case in.Remove != nil:
		return withArgument(c, c.keyspace.Remove, *in.Remove), nil
	case in.PutField != nil:
		return c.putField(*in.PutField)
	}
	return withArgument(c, c.keyspace.RemoveField, *in.RemoveField), nil
}

// withArgument returns a write that calls method with the key of the request and the argument.
func withArgument[A any](c *call, method func(context.Context, string, A, ...client.Option) (client.Result, error), argument A) writeFunc {
	return func(ctx context.Context, opts ...client.Option) (client.Result, error) {
		return method(ctx, c.key, argument, opts...)
	}
}

func (c *call) increment(ctx context.Context, key string, delta int64, opts ...client.Option) (client.Result, error) {
	_, result, err := c.keyspace.Increment(ctx, key, delta, opts...)
	c.wrote(result, err, result.Value)
	return result, err
}

func (c *call) swap(in casJSON) (writeFunc, error) {
	expect, err := bytesOf("cas.expect", in.Expect, in.ExpectBase64)
	if err != nil {
		return nil, err
	}
	value, err := bytesOf("cas.value", in.Value, in.ValueBase64)
	switch {
	case err != nil:
		return nil, err
	case expect == nil || value == nil:
		return nil, invalid(`{"cas": {"expect": "open", "value": "paid"}}`, `the field "cas" must have "expect" and "value"`)
	case c.conditions.given():
		return nil, invalid("one of them", `the write has two conditions: "cas" and a header`)
	}
	return func(ctx context.Context, opts ...client.Option) (client.Result, error) {
		result, err := c.keyspace.CompareAndSwap(ctx, c.key, expect, value, opts...)
		c.wrote(result, err, value)
		return result, err
	}, nil
}

func (c *call) putField(in fieldJSON) (writeFunc, error) {
	value, err := bytesOf("put_field.value", in.Value, in.ValueBase64)
	if err != nil {
		return nil, err
	}
	if value == nil {
		return nil, invalid(`{"put_field": {"field": "town", "value": "London"}}`, `the field "put_field" must have "field" and "value"`)
	}
	return func(ctx context.Context, opts ...client.Option) (client.Result, error) {
		return c.keyspace.PutField(ctx, c.key, in.Field, value, opts...)
	}, nil
}
