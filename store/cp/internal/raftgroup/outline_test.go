package raftgroup

import (
	"bytes"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// outlinedWith returns a log with a configuration and then commands of these sizes. The state has
// applied the entries up to an index.
func outlinedWith(t *testing.T, applied uint64, sizes ...int) outlinedLog {
	t.Helper()
	l := newLone(t, memory(t, vfs.NewMem()), raftlog.OpenEngine)
	g := l.filled(0)
	t.Cleanup(func() { l.close(g) })
	for i, size := range sizes {
		if err := g.log.StoreLog(&raft.Log{Index: uint64(i + 2), Term: 3, Data: bytes.Repeat([]byte{'x'}, size)}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := l.cfg.Machine.Apply([]Entry{{Index: applied, Term: 3}}); err != nil {
		t.Fatal(err)
	}
	return outlinedLog{g.log}
}

// readEntries reads the entries from lo to hi, as Raft does for an append.
func readEntries(t *testing.T, log outlinedLog, lo, hi uint64) (entries []*raft.Log) {
	t.Helper()
	for i := lo; i <= hi; i++ {
		entry := new(raft.Log)
		if err := log.GetLog(i, entry); err != nil {
			t.Fatal(err)
		}
		entries = append(entries, entry)
	}
	return entries
}

func TestOnlyAppliedCommandsAreOutlined(t *testing.T) {
	entries := readEntries(t, outlinedWith(t, 2, 10, 10), 1, 3)
	if e := entries[0]; e.Type != raft.LogConfiguration || len(e.Data) == 0 {
		t.Errorf("the configuration is read as %+v", e)
	}
	if e := entries[1]; e.Index != 2 || e.Term != 3 || e.Type != raft.LogCommand || e.Data != nil {
		t.Errorf("the applied command is read as %+v", e)
	}
	if e := entries[2]; len(e.Data) != 10 {
		t.Errorf("the command that is not applied is read as %+v", e)
	}
}

func TestAppendIsCutByBytesAndKeepsOneEntry(t *testing.T) {
	const limit = 100
	for _, c := range []struct {
		sizes []int
		want  int
	}{
		{[]int{10, 10, 10}, 3},
		{[]int{3 * limit, 10}, 1},
		{[]int{limit / 2, limit / 2, 1}, 2},
		{[]int{10, 3 * limit}, 1},
	} {
		log := outlinedWith(t, 3, c.sizes...)
		entries, err := log.Load(readEntries(t, log, 2, uint64(1+len(c.sizes))), limit)
		if err != nil || len(entries) != c.want {
			t.Fatalf("%v: %d entries, want %d: %v", c.sizes, len(entries), c.want, err)
		}
		for i, e := range entries {
			if len(e.Data) != c.sizes[i] {
				t.Errorf("%v: entry %d has %d bytes", c.sizes, e.Index, len(e.Data))
			}
		}
	}
}

func TestOutlineOfARemovedEntryIsNotSent(t *testing.T) {
	log := outlinedWith(t, 2, 10)
	removed, replaced := readEntries(t, log, 2, 2), readEntries(t, log, 2, 2)
	if err := log.DeleteRange(1, 2); err != nil {
		t.Fatal(err)
	}
	if _, err := log.Load(removed, 100); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("a removed entry is loaded with %v", err)
	}
	if err := log.StoreLog(&raft.Log{Index: 2, Term: 4, Data: kilobyte}); err != nil {
		t.Fatal(err)
	}
	if _, err := log.Load(replaced, 100); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("a replaced entry is loaded with %v", err)
	}
}
