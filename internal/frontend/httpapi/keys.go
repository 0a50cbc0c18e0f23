package httpapi

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/jsonbody"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// raw reads the parameters of a key's URL, and reports whether the URL stands for the exact value. The parameter
// needs no value. It changes only reads, and writes accept it because some programs have one URL for both.
func (c *call) raw() (bool, error) {
	p := c.parameters("raw")
	raw := p.values.Has("raw") && (p.text("raw") == "" || p.flag("raw"))
	return raw, p.err
}

func (c *call) get() (any, error) {
	c.w.Header().Set("Vary", "Accept")
	raw, err := c.raw()
	if err != nil {
		return nil, err
	}
	if err := c.occupy(c.api.requests); err != nil {
		return nil, err
	}
	item, err := c.keyspace.Get(c.Context(), c.key, c.opts...)
	if err == nil {
		err = c.chargeValues(item.Values...)
	}
	if err != nil {
		return nil, err
	}
	r := replies.Read(item)
	if !item.Found {
		return &r, c.absent("get")
	}
	if r.Revision != nil {
		c.version = versionOf(true, item.Revision, item.Value)
		c.w.Header().Set("Kv-Revision", strconv.FormatUint(item.Revision, 10)) // an exact value has no field for it
	}
	if ttl := item.TTL(); ttl > 0 {
		c.w.Header().Set("Kv-Remaining-Ms", strconv.FormatInt(int64(ttl/time.Millisecond), 10))
	}
	return c.represent(&r, item, raw)
}

func (c *call) absent(op string) error {
	return &store.Error{Code: store.NotFound, Op: op, Keyspace: c.keyspace.Name(), Msg: "the key is absent", Try: "a PUT, which creates it"}
}

// represent returns the exact value of a key if raw is set or the client prefers it, and otherwise JSON. A key that
// does not hold exactly one plain value has only JSON.
func (c *call) represent(r *replies.Reply, item client.Item, raw bool) (any, error) {
	asBytes, asJSON := c.accepts(bytesType), c.accepts(jsonType)
	if raw {
		asBytes, asJSON = 1, 0 // a program that stores JSON may ask for JSON, and means its own
	}
	if asBytes == 0 || asBytes < asJSON {
		return r, nil
	}
	policy, err := c.keyspace.Policy(c.Context())
	switch {
	case err != nil:
		return nil, err
	case len(item.Values) == 1 && !policy.Fields():
		return verbatim{r, bytesType, jsonbody.BufferOf(item.Value)}, nil
	case asJSON > 0:
		return r, nil
	}
	return r, &store.Error{
		Code: store.Conflict, Op: "get", Keyspace: c.keyspace.Name(), Try: "Accept: application/json, and a URL without raw",
		Msg: fmt.Sprintf("the key holds %s, not a single plain value", format.Count(len(item.Values), "value")),
	}
}

func (c *call) put() (any, error) {
	value, err := c.body(store.MaxValue)
	if err != nil {
		return nil, err
	}
	return c.write(func(ctx context.Context, opts ...client.Option) (client.Result, error) {
		result, err := c.keyspace.Put(ctx, c.key, value, opts...)
		c.wrote(result, err, value)
		return result, err
	})
}

func (c *call) remove() (any, error) {
	return c.write(func(ctx context.Context, opts ...client.Option) (client.Result, error) {
		return c.keyspace.Delete(ctx, c.key, opts...)
	})
}

// wrote notes the version for the answer to a write that has left the value in the key, if it succeeded on cp.
func (c *call) wrote(result client.Result, err error, value []byte) {
	if err == nil && result.Proof.Role != replies.APRole {
		c.version = versionOf(true, result.Revision, value)
	}
}

// write makes a write of the key with the conditions of the request.
func (c *call) write(do writeFunc) (*replies.Reply, error) {
	if _, err := c.raw(); err != nil {
		return nil, err
	}
	if err := c.occupy(c.api.requests); err != nil {
		return nil, err
	}
	result, err := c.writeIf(do)
	if errors.Is(err, store.Conflict) {
		if err := c.chargeValues(result.Value); err != nil {
			return nil, err
		}
	}
	r := replies.Write(result, err)
	if errors.Is(err, store.Conflict) && r.Revision != nil {
		c.version = versionOf(result.Found, result.Revision, result.Value)
	}
	return &r, err
}
