package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// Codec converts values to bytes and back, like the functions of encoding/json.
type Codec interface {
	Marshal(v any) ([]byte, error)
	Unmarshal(data []byte, v any) error
}

type jsonCodec struct{}

func (jsonCodec) Marshal(v any) ([]byte, error)      { return json.Marshal(v) }
func (jsonCodec) Unmarshal(data []byte, v any) error { return json.Unmarshal(data, v) }

// Typed reads and writes the values of a keyspace as values of type T:
//
//	users := client.Typed[User]{Keyspace: c.Keyspace("users")}
//
// A value that cannot be encoded or decoded is Invalid, with the error of the codec as the cause.
type Typed[T any] struct {
	Keyspace *Keyspace
	Codec    Codec // JSON if nil
}

// TypedItem is an Item with decoded values. The bytes remain in Item.Value and Item.Values.
type TypedItem[T any] struct {
	Item
	Value  T   // if there is exactly one; otherwise the zero value
	Values []T // all
}

func (t Typed[T]) codec() Codec {
	if t.Codec == nil {
		return jsonCodec{}
	}
	return t.Codec
}

// Decode decodes the values of an item, for example one of a Mirror.
func (t Typed[T]) Decode(item Item) (TypedItem[T], error) {
	out := TypedItem[T]{Item: item}
	for _, data := range item.Values {
		var v T
		if err := t.codec().Unmarshal(data, &v); err != nil {
			return TypedItem[T]{Item: item}, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the value of %.60q is not a %T", item.Key, v), Cause: err}
		}
		out.Values = append(out.Values, v)
	}
	if len(out.Values) == 1 {
		out.Value = out.Values[0]
	}
	return out, nil
}

func (t Typed[T]) encode(key string, v T) ([]byte, error) {
	data, err := t.codec().Marshal(&v) // a pointer, like that of Unmarshal, so that both find the same methods
	if err != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the %T for %.60q cannot be encoded", v, key), Cause: err}
	}
	return data, nil
}

// Get is Keyspace.Get with decoded values.
func (t Typed[T]) Get(ctx context.Context, key string, opts ...Option) (TypedItem[T], error) {
	item, err := t.Keyspace.Get(ctx, key, opts...)
	if err != nil {
		return TypedItem[T]{Item: item}, err
	}
	return t.Decode(item)
}

// Put is Keyspace.Put with an encoded value.
func (t Typed[T]) Put(ctx context.Context, key string, v T, opts ...Option) (Result, error) {
	data, err := t.encode(key, v)
	if err != nil {
		return Result{}, err
	}
	return t.Keyspace.Put(ctx, key, data, opts...)
}

// Update is Keyspace.Update with decoded values. It does not replace a value that it cannot decode.
//
// If the key has siblings, change must merge old.Values, because old.Value is zero. Update finds out whether it does
// by calling it with variants of the item, so change must then return the same for the same item. Update returns
// Conflict and writes nothing if the result would be based on old.Value alone.
func (t Typed[T]) Update(ctx context.Context, key string, change func(TypedItem[T]) (T, error), opts ...Option) (Result, error) {
	var unmerged error
	r, err := t.Keyspace.Update(ctx, key, func(item Item) ([]byte, error) {
		if len(item.Values) < 2 {
			return t.apply(change, item, nil)
		}
		result := t.outcome(change, item, nil)
		if t.dropsSiblings(change, item, result) {
			unmerged = &store.Error{
				Code: store.Conflict, Op: "update", Keyspace: t.Keyspace.name,
				Msg: fmt.Sprintf("%.60q has %d concurrent values, and the function does not merge them", key, len(item.Values)),
				Try: "a function that merges old.Values and returns the same for the same item, or Keyspace.Update with Decode",
			}
			return nil, unmerged
		}
		return []byte(result.value), result.err
	}, opts...)
	return r, cmp.Or(unmerged, err)
}

// apply calls change with the decoded item, and encodes the result. If value is not nil, it becomes old.Value.
func (t Typed[T]) apply(change func(TypedItem[T]) (T, error), item Item, value []byte) ([]byte, error) {
	old, err := t.Decode(item)
	if err == nil && value != nil {
		err = t.codec().Unmarshal(value, &old.Value)
	}
	if err != nil {
		return nil, err
	}
	v, err := change(old)
	if err != nil {
		return nil, err
	}
	return t.encode(item.Key, v)
}

// changeOutcome is the result of the function of an Update.
type changeOutcome struct {
	value string
	err   error
}

func (a changeOutcome) equal(b changeOutcome) bool {
	return a.value == b.value && fmt.Sprint(a.err) == fmt.Sprint(b.err)
}

func (t Typed[T]) outcome(change func(TypedItem[T]) (T, error), item Item, value []byte) changeOutcome {
	data, err := t.apply(change, item, value)
	return changeOutcome{string(data), err}
}

// dropsSiblings reports whether the result of change for an item with siblings depends on old.Value and not
// on old.Values. It also returns true if it cannot tell, because change returns something else each time.
func (t Typed[T]) dropsSiblings(change func(TypedItem[T]) (T, error), item Item, result changeOutcome) bool {
	usesValue := slices.ContainsFunc(item.Values, func(sibling []byte) bool {
		return !t.outcome(change, item, sibling).equal(result)
	})
	if !usesValue {
		return false
	}
	if !t.outcome(change, item, nil).equal(result) {
		return true
	}
	return !slices.ContainsFunc(item.Values, func(sibling []byte) bool {
		other := item
		other.Values = slices.Repeat([][]byte{sibling}, len(item.Values))
		return !t.outcome(change, other, nil).equal(result)
	})
}

// Scan is Keyspace.Scan with decoded values. An item that cannot be decoded is yielded with its error, and the scan
// continues unless the loop breaks.
func (t Typed[T]) Scan(ctx context.Context, q store.Query, opts ...Option) iter.Seq2[TypedItem[T], error] {
	return func(yield func(TypedItem[T], error) bool) {
		for item, err := range t.Keyspace.Scan(ctx, q, opts...) {
			out := TypedItem[T]{Item: item}
			if err == nil && !q.KeysOnly {
				out, err = t.Decode(item)
			}
			if !yield(out, err) {
				return
			}
		}
	}
}
