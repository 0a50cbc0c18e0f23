package httpapi

import "github.com/dialkv/dialkv/client"

// updateJSON is a write that depends on what the key holds. It has one of the fields.
type updateJSON struct {
	CAS         *casJSON   `json:"cas"`
	Incr        *int64     `json:"incr"`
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

// update serves compare-and-swap, increments, and changes of sets and maps.
func (c *call) update() (any, error) {
	var in updateJSON
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	fields := 0
	for _, given := range []bool{in.CAS != nil, in.Incr != nil, in.Add != nil, in.Remove != nil, in.PutField != nil, in.RemoveField != nil} {
		if given {
			fields++
		}
	}
	if fields != 1 {
		return nil, invalid(`{"incr": 1}`, `the body must have one of the fields "cas", "incr", "add", "remove", "put_field" and "remove_field"`)
	}
	var result client.Result
	r, err := c.write(func(opts []client.Option) (_ client.Result, err error) {
		result, err = c.change(in, opts)
		return result, err
	})
	if err == nil && in.CAS == nil && in.Incr == nil {
		r.Found = &result.Found // the member or field
	}
	return r, err
}

// change makes the write of the only field.
func (c *call) change(in updateJSON, opts []client.Option) (client.Result, error) {
	ctx, k := c.Context(), c.keyspace
	switch {
	case in.CAS != nil:
		return c.swap(*in.CAS, opts)
	case in.Incr != nil:
		_, result, err := k.Increment(ctx, c.key, *in.Incr, opts...)
		return result, err
	case in.Add != nil:
		return k.Add(ctx, c.key, *in.Add, opts...)
	case in.Remove != nil:
		return k.Remove(ctx, c.key, *in.Remove, opts...)
	case in.PutField != nil:
		return c.putField(*in.PutField, opts)
	}
	return k.RemoveField(ctx, c.key, *in.RemoveField, opts...)
}

func (c *call) swap(in casJSON, opts []client.Option) (none client.Result, err error) {
	expect, err := bytesOf("cas.expect", in.Expect, in.ExpectBase64)
	if err != nil {
		return none, err
	}
	value, err := bytesOf("cas.value", in.Value, in.ValueBase64)
	if err != nil {
		return none, err
	}
	if expect == nil || value == nil {
		return none, invalid(`{"cas": {"expect": "open", "value": "paid"}}`, `the field "cas" must have "expect" and "value"`)
	}
	return c.keyspace.CompareAndSwap(c.Context(), c.key, expect, value, opts...)
}

func (c *call) putField(in fieldJSON, opts []client.Option) (none client.Result, err error) {
	value, err := bytesOf("put_field.value", in.Value, in.ValueBase64)
	if err != nil {
		return none, err
	}
	if value == nil {
		return none, invalid(`{"put_field": {"field": "town", "value": "London"}}`, `the field "put_field" must have "field" and "value"`)
	}
	return c.keyspace.PutField(c.Context(), c.key, in.Field, value, opts...)
}
