package state

import (
	"bytes"
	"slices"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// These say where an entry of the log and the row of a key have their values.
var (
	entryValues   = engine.Fields{6: nil}
	siblingValues = engine.Fields{1: {4: nil}}
)

// cached holds the siblings of a key after its last write. A single value is omitted, because most
// writes replace it and need only its name.
type cached struct {
	siblings []causal.Sibling
	partial  bool
	size     int            // of the key's row, with its values
	linked   engine.ValueID // the value to which the row links, if any
}

// siblings returns the siblings of a key, including the changes of the current batch.
func (s *state) siblings(key string) ([]causal.Sibling, error) {
	siblings, partial, err := s.names(key)
	if err != nil || !partial {
		return siblings, err
	}
	return s.read(key)
}

// names returns the same as siblings, but may omit a value. partial reports whether it did.
func (s *state) names(key string) (siblings []causal.Sibling, partial bool, err error) {
	c, ok := s.pending[key]
	if !ok {
		c, ok = s.cache.Get(key)
	}
	if !ok && (!s.wasEmpty || !s.cache.Complete()) {
		c, err = s.readRow(key, false)
	}
	return c.siblings, c.partial, err
}

// read returns the siblings of a key from the engine. The batch must not have changed the key.
func (s *state) read(key string) ([]causal.Sibling, error) {
	c, err := s.readRow(key, true)
	return c.siblings, err
}

// readRow reads the row of a key into pending. It omits a linked value unless whole is set.
func (s *state) readRow(key string, whole bool) (c cached, err error) {
	stored, _, err := s.space.Get(keyRow(key))
	if err != nil {
		return c, err
	}
	row, links, err := engine.Hollow(stored)
	if len(links) > 0 {
		c.linked, c.partial = links[0].Value, !whole
		if whole {
			row, err = s.space.Expand(stored)
		}
	}
	if err == nil && len(row) > 0 {
		c.siblings, err = codec.DecodeSiblings(row)
	}
	if err != nil {
		return cached{}, err
	}
	c.size = len(row)
	s.pending[key] = c
	return c, nil
}

// remember moves the siblings of all keys in a committed batch to the cache.
func (s *state) remember() {
	for key, c := range s.pending {
		c.partial = c.partial || isSole(c.siblings)
		size := 0
		for i := range c.siblings {
			one := &c.siblings[i]
			if c.partial {
				one.Value = nil
			} else {
				one.Value = bytes.Clone(one.Value) // the value may be part of a larger buffer
			}
			size += siblingCost + len(one.Value) + len(one.Field)
		}
		s.cache.Put(key, c, size)
	}
	clear(s.pending)
}

// isSole reports whether the siblings are a single plain value.
func isSole(siblings []causal.Sibling) bool {
	return len(siblings) == 1 && siblings[0].Field == "" && siblings[0].Sum == nil
}

// siblingCost is the approximate size of a sibling without its value, in bytes.
const siblingCost = 100

// store replaces the siblings of a key, which the batch has looked up before. If value is not zero, it
// names the stored value of the only sibling, and the row links to it.
func (s *state) store(key string, before, siblings []causal.Sibling, value engine.ValueID) {
	was, ok := s.pending[key]
	if !ok {
		was, _ = s.cache.Get(key)
	}
	s.size.Add(key, -was.liveBytes(len(key)))
	if was.linked != (engine.ValueID{}) {
		s.values.Release(s.batch, was.linked, was.size)
		was.size = siblingCost
	}
	s.schedule(key, before, siblings)
	if len(siblings) == 0 {
		s.pending[key] = cached{}
		if len(before) > 0 {
			s.batch.DeleteSized(keyRow(key), was.size)
		}
		return
	}
	s.row = codec.AppendSiblings(s.row[:0], siblings)
	now := cached{siblings: siblings, size: len(s.row), linked: value}
	s.pending[key] = now
	s.size.Add(key, now.liveBytes(len(key)))
	if value != (engine.ValueID{}) {
		s.values.Claim(s.batch, value)
		s.batch.SetLinked(keyRow(key), s.row, siblingValues.Links(s.row, value.Index))
	} else {
		name, row := s.batch.Row(1+len(key), len(s.row))
		name[0] = rowKey
		copy(name[1:], key)
		copy(row, s.row)
	}
	if cap(s.row) > batchBytes {
		s.row = nil // the group would keep it for ever
	}
	if slices.ContainsFunc(siblings, causal.Sibling.Gone) {
		s.batch.Set(goneRow(key), nil)
		s.remains = true
	}
}

// sweepValues deletes the large values that only entries before the beginning of the log had. No batch
// may be open.
func (s *state) sweepValues() error {
	for {
		if done, err := s.values.Sweep(s.base.position + 1); done || err != nil {
			return err
		}
	}
}
