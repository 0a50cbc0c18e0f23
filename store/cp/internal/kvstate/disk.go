package kvstate

import (
	"iter"
	"sync/atomic"
)

// diskCalls shows whether the state machine is in a call of the engine, which may wait for the disk. Its value is
// odd during a call, and differs for each call. Only the holder of Machine.writing makes calls.
type diskCalls struct{ atomic.Uint64 }

// begin and end enclose a call. Calls must not be nested.
func (d *diskCalls) begin() { d.Add(1) }
func (d *diskCalls) end()   { d.Add(1) }

// DiskCall implements raftgroup.StateMachine.
func (m *Machine) DiskCall() uint64 {
	if n := m.state.disk.Load(); n%2 == 1 {
		return n
	}
	return 0
}

// onDisk yields the elements of seq, and counts the wait for each as a call.
func onDisk[K, V any](d *diskCalls, seq iter.Seq2[K, V]) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		d.begin()
		defer d.end()
		for k, v := range seq {
			d.end()
			more := yield(k, v)
			d.begin()
			if !more {
				return
			}
		}
	}
}

// scan yields the committed rows from lo up to, not including, hi. An error ends the sequence and is stored in *failed.
func (s *state) scan(lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte] {
	return onDisk(&s.disk, func(yield func(key, row []byte) bool) {
		view := s.space.View()
		defer view.Close()
		view.Scan(lo, hi, failed)(yield)
	})
}

// row returns a copy of a committed row, without its linked values.
func (s *state) row(kind byte, name []byte) (row []byte, found bool, err error) {
	s.disk.begin()
	defer s.disk.end()
	return s.space.Get(s.key(kind, name))
}

// expand returns a row with its linked value.
func (s *state) expand(row []byte) ([]byte, error) {
	s.disk.begin()
	defer s.disk.end()
	return s.space.Expand(row)
}
