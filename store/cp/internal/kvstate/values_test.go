package kvstate

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// sharing compares a machine whose log stores large values with a plain one that gets the same entries.
type sharing struct {
	*rapid.T
	shared, plain *Machine
	log           raftlog.Log
	entries       []*raft.Log // in the log
	applied       uint64
	values        int // drawn so far
}

func (s *sharing) check(err error) {
	if err != nil {
		s.Helper()
		s.Fatal(err)
	}
}

func (s *sharing) open(cfg Config) *Machine {
	m, err := Open(cfg)
	s.check(err)
	m.Start()
	return m
}

func (s *sharing) key() string { return rapid.SampledFrom([]string{"a", "b", "c"}).Draw(s.T, "key") }

func (s *sharing) value() []byte {
	s.values++
	size := rapid.SampledFrom([]int{8, engine.LargeValue - 1, engine.LargeValue, 3 * engine.LargeValue}).Draw(s.T, "size")
	return fmt.Appendf(nil, "%0*d", size, s.values)
}

func (s *sharing) command() *logpb.Command {
	c := &logpb.Command{Op: logpb.Command_OP_PUT, Key: s.key(), Value: s.value()}
	put := func() *logpb.Step { return &logpb.Step{Op: c.Op, Key: s.key(), Value: s.value()} }
	revision := rapid.Uint64Range(1, s.plain.Current().Revision+2).Draw(s.T, "revision")
	switch rapid.IntRange(0, 10).Draw(s.T, "kind") {
	case 0:
		c.Condition = logpb.Command_CONDITION_ABSENT
	case 1:
		c.TtlMs = 1000
	case 2:
		return &logpb.Command{Op: logpb.Command_OP_REVOKE, Lease: revision}
	case 3:
		return &logpb.Command{Op: logpb.Command_OP_DELETE, Key: c.Key}
	case 4:
		return &logpb.Command{Op: logpb.Command_OP_TRIM, ExpectRevision: revision}
	case 5:
		return &logpb.Command{Op: logpb.Command_OP_TRANSACT, Txn: &logpb.Txn{
			If:   []*logpb.Compare{{Key: c.Key, Target: logpb.Compare_TARGET_VALUE, Relation: logpb.Compare_RELATION_LESS, Value: c.Value}},
			Then: []*logpb.Step{put(), put()}, Else: []*logpb.Step{put(), {Op: logpb.Command_OP_DELETE, Key: s.key()}},
		}}
	case 6, 7:
		return &logpb.Command{Op: logpb.Command_OP_SET_TTL, Key: c.Key, TtlMs: 1000}
	case 8:
		return &logpb.Command{Op: logpb.Command_OP_TRANSACT, Txn: &logpb.Txn{Then: []*logpb.Step{
			{Op: logpb.Command_OP_REMOVE_TTL, Key: s.key()}, put(), {Op: logpb.Command_OP_SET_TTL, Key: s.key(), TtlMs: 1000},
		}}}
	}
	return c
}

func (s *sharing) store(commands ...*logpb.Command) *raft.Log {
	entry := &raft.Log{Index: s.applied + 1, Term: 2, Data: encode(&logpb.Batch{Version: formatVersion, Commands: commands})}
	s.check(s.log.StoreLog(entry))
	return entry
}

func (s *sharing) apply(commands ...*logpb.Command) {
	entry := s.store(commands...)
	s.applied, s.entries = entry.Index, append(s.entries, entry)
	for _, m := range []*Machine{s.shared, s.plain} {
		_, err := m.Apply([]raftgroup.Entry{{Index: entry.Index, Term: entry.Term, Proposed: true, Data: entry.Data}})
		s.check(err)
	}
}

// cut removes the first n entries of the log, and sweeps.
func (s *sharing) cut(n int) {
	if n > 0 {
		last := s.entries[n-1].Index
		s.check(s.log.DeleteRange(0, last))
		s.shared.LogCut(last + 1)
		s.entries = s.entries[n:]
	}
	s.check(s.shared.change(s.shared.tidy))
}

func (s *sharing) snapshot(m *Machine) []byte {
	snapshot, err := m.Snapshot()
	s.check(err)
	defer snapshot.Release()
	var b bytes.Buffer
	s.check(snapshot.Write(&b, s.applied, 2))
	return b.Bytes()
}

func (s *sharing) restart() {
	s.shared.Close()
	s.shared = s.open(s.shared.cfg)
	var err error
	s.log, _, err = raftlog.OpenShared(s.shared.cfg.Engine, s.shared.cfg.Group, logcodec.BatchValues)
	s.check(err)
}

// count returns the number of rows of large values, and of records that link to one.
func (s *sharing) count() (values, linked int) {
	var failed error
	rows := s.shared.cfg.Engine.Space(s.shared.cfg.Group, 'V').View()
	defer rows.Close()
	for range rows.Keys(nil, nil, &failed) {
		values++
	}
	v := s.shared.Current()
	for _, row := range v.Scan(v.key(keyRecord, ""), v.key(keyRecord+1, ""), &failed) {
		meta, err := decodeMeta(row)
		if s.check(err); meta.linked() {
			linked++
		}
	}
	s.check(failed)
	return values, linked
}

func (s *sharing) compare(*rapid.T) {
	if !bytes.Equal(s.snapshot(s.shared), s.snapshot(s.plain)) {
		s.Fatal("the snapshots differ")
	}
	for _, q := range []store.Query{{Limit: 9}, {Limit: 9, KeysOnly: true, Reverse: true}} {
		got, _, err1 := s.shared.Current().Page(s.Context(), q, "")
		want, _, err2 := s.plain.Current().Page(s.Context(), q, "")
		if s.check(errors.Join(err1, err2)); fmt.Sprintf("%x", got.Items) != fmt.Sprintf("%x", want.Items) {
			s.Fatalf("the pages for %+v differ", q)
		}
	}
}

func TestSharedValuesAreNeitherLostNorLeaked(t *testing.T) {
	linktest.Large(t)
	group, shared := store.GroupID{Keyspace: 7}, 0
	rapid.Check(t, func(r *rapid.T) {
		s := &sharing{T: r}
		for _, m := range []**Machine{&s.shared, &s.plain} {
			e, err := engine.Open(engine.Config{Memory: true, MemTable: 1 << 20, Cache: 1 << 20, CheckCaches: true})
			s.check(err)
			*m = s.open(Config{Group: group, Engine: e})
			r.Cleanup(func() { (*m).Close(); s.check(e.Close()) })
		}
		s.restart()
		s.apply()
		apply := func(*rapid.T) { s.apply(s.command(), s.command(), s.command()) }
		r.Repeat(map[string]func(*rapid.T){
			"": s.compare, "apply": apply, "apply more": apply,
			"cut": func(*rapid.T) { s.cut(rapid.IntRange(0, len(s.entries)).Draw(r, "entries")) },
			"replaced": func(*rapid.T) {
				s.store(s.command(), s.command())
				s.check(s.log.DeleteRange(s.applied+1, s.applied+1))
			},
			"restore": func(*rapid.T) { s.check(s.shared.Restore(bytes.NewReader(s.snapshot(s.plain)))) },
			"restart": func(*rapid.T) {
				s.restart()
				for _, want := range s.entries {
					var got raft.Log
					if s.check(s.log.GetLog(want.Index, &got)); !slices.Equal(got.Data, want.Data) {
						r.Fatalf("entry %d has changed", want.Index)
					}
				}
			},
		})
		s.apply(&logpb.Command{Op: logpb.Command_OP_TRIM, ExpectRevision: s.plain.Current().Revision + 1})
		s.cut(len(s.entries))
		s.compare(r)
		values, linked := s.count()
		if shared += linked; values != linked {
			r.Fatalf("%d values are stored for %d records", values, linked)
		}
	})
	if shared == 0 {
		t.Error("no record ever linked to a value")
	}
}

// The state in memory is then ahead of the rows, and a new view would claim entries that it lacks.
func TestNothingIsTidiedAfterAFailedApply(t *testing.T) {
	m := started(t)
	if _, err := m.Apply([]raftgroup.Entry{increment(1), {Index: 2, Term: 2, Proposed: true, Data: []byte{0xff}}}); err == nil {
		t.Fatal("a malformed entry was applied")
	}
	if err := m.change(m.tidy); !errors.Is(err, errBroken) {
		t.Errorf("a step of Tidy returns %v", err)
	}
}
