package state

import (
	"bytes"
	"slices"
	"sync"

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
	tooLarge bool           // for the cache, which then has no siblings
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

// committed returns the siblings of a key while no batch is open.
func (s *state) committed(key string) ([]causal.Sibling, error) {
	s.begin()
	defer s.drop()
	return s.siblings(key)
}

// names returns the same as siblings, but may omit a value. partial reports whether it did. A batch must be open.
func (s *state) names(key string) (siblings []causal.Sibling, partial bool, err error) {
	c, ok := s.lookUp(key)
	if !ok && s.wasEmpty && s.cache.Complete() {
		return nil, false, nil
	}
	if !c.partial {
		s.touch(c.size)
	}
	if !ok || c.tooLarge {
		c, err = s.readRow(key)
	}
	return c.siblings, c.partial, err
}

// lookUp returns the row of a key if the batch or the cache has it.
func (s *state) lookUp(key string) (cached, bool) {
	if c, ok := s.pending[key]; ok {
		return c, true
	}
	return s.cache.Get(key)
}

// read returns the siblings of a key for which names has omitted the value.
func (s *state) read(key string) ([]causal.Sibling, error) {
	c, _ := s.lookUp(key)
	s.touch(c.size)
	row, _, err := s.space.Get(keyRow(key))
	if err == nil {
		row, err = s.space.Expand(row)
	}
	if err == nil {
		c.siblings, err = codec.DecodeSiblings(row)
	}
	if err != nil {
		return nil, err
	}
	c.partial = false
	s.pending[key] = c
	return c.siblings, nil
}

// readRow reads the row of a key into pending. It omits a linked value.
func (s *state) readRow(key string) (c cached, err error) {
	stored, _, err := s.space.Get(keyRow(key))
	if err != nil {
		return c, err
	}
	if s.touched+len(stored) > turnBytes && !s.batch.TryTurn() {
		s.batch.AwaitTurn() // without the row, which would stay in memory meanwhile
		return s.readRow(key)
	}
	s.touch(len(stored))
	err = engine.Peek(stored, func(row []byte, links []engine.Link) (err error) {
		c.size = len(row)
		if len(links) > 0 {
			c.linked, c.partial = links[0].Value, true
			c.siblings, err = codec.DecodeNames(row)
		} else if len(row) > 0 {
			c.siblings, err = codec.DecodeSiblings(row)
		}
		return err
	})
	if err != nil {
		return cached{}, err
	}
	s.pending[key] = c
	return c, nil
}

// remember moves the siblings of all keys in a committed batch to the cache.
func (s *state) remember() {
	for key, c := range s.pending {
		c.partial = c.partial || isSole(c.siblings)
		if !c.partial && !s.cache.Fits(c.size) {
			c.siblings, c.tooLarge = nil, true
		}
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

// rowBuffers holds buffers in which the rows of keys are encoded.
var rowBuffers = sync.Pool{New: func() any { return new([]byte) }}

// store replaces the siblings of a key, which the batch has looked up before. If value is not zero, it
// names the stored value of the only sibling, and the row links to it.
func (s *state) store(key string, before, siblings []causal.Sibling, value engine.ValueID) {
	was, _ := s.lookUp(key)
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
	buffer := rowBuffers.Get().(*[]byte)
	defer rowBuffers.Put(buffer)
	*buffer = codec.AppendSiblings((*buffer)[:0], siblings)
	encoded := *buffer
	if was.size > 2*max(len(encoded), siblingCost) { // the engine would not notice that most of the row is gone
		s.batch.DeleteSized(keyRow(key), was.size)
	}
	now := cached{siblings: siblings, size: len(encoded), linked: value}
	s.pending[key] = now
	s.size.Add(key, now.liveBytes(len(key)))
	if value != (engine.ValueID{}) {
		s.values.Claim(s.batch, value)
		s.batch.SetLinked(keyRow(key), encoded, siblingValues.Links(encoded, value.Index))
	} else {
		name, row := s.batch.Row(1+len(key), len(encoded))
		name[0] = rowKey
		copy(name[1:], key)
		copy(row, encoded)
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
