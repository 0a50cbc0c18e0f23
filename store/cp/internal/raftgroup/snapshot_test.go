package raftgroup

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

func TestStateOrMarkerThatWasLostIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		applied, cut uint64
		refused      bool
	}{
		"nothing":    {applied: 5, cut: 5},
		"the state":  {applied: 4, cut: 5, refused: true},
		"the marker": {applied: 8, cut: 6, refused: true},
	} {
		l := newLone(t, memory(t, vfs.NewMem()), raftlog.OpenEngine)
		g := l.filled(8)
		out, err := g.log.snaps.Create(1, 5, 3, raft.Configuration{}, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(marker{5, l.engine}.Persist(out), g.log.cutHead(c.cut)); err != nil {
			t.Fatal(err)
		}
		l.cfg.Machine = &list{state: listState{Index: c.applied, Term: 3}}
		if _, err := Open(l.cfg); errors.Is(err, store.Corrupt) != c.refused || !c.refused && err != nil {
			t.Errorf("%s was lost: %v", name, err)
		}
		l.close(g)
	}
}

func TestStreamHasTheLatestStateAndItsMembers(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		g := newLone(t, memory(t, vfs.NewMem()), raftlog.OpenEngine).run()
		propose(t, g, 1)
		if err := g.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		added := g.Internals().Raft.AddNonvoter("n2", "n2", 0, 0)
		metas, err := g.log.snaps.List()
		if err := errors.Join(err, added.Error()); err != nil {
			t.Fatal(err)
		}
		propose(t, g, 1)
		meta, data, err := snapshotStore{g.log.snaps, g.log}.Open(metas[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		defer data.Close()
		propose(t, g, 1)
		if meta.Index != added.Index()+1 || meta.ConfigurationIndex != added.Index() || len(meta.Configuration.Servers) != 2 {
			t.Errorf("a member was added at entry %d, and the snapshot is %+v", added.Index(), meta)
		}
		var sent bytes.Buffer
		var got list
		_, err = io.Copy(&sent, data)
		if err := errors.Join(err, got.Restore(&sent)); err != nil || got.state.Index != meta.Index || len(got.state.Items) != 2 {
			t.Errorf("the stream ends at entry %d and has %d items: %v", got.state.Index, len(got.state.Items), err)
		}
	})
}

// damaged is a state that cannot be read.
type damaged struct{ listState }

func (damaged) Write(io.Writer, uint64, uint64) error { return engine.ErrCorrupt }

func TestOnlyAStateThatCannotBeReadEndsTheSender(t *testing.T) {
	inst := newInstance(store.GroupID{Keyspace: 7}, "n1")
	receiver, broken := io.Pipe()
	_ = receiver.Close()
	if _, err := (&stream{state: listState{}, inst: inst}).WriteTo(broken); err == nil || len(inst.broken) > 0 {
		t.Errorf("a broken connection returns %v, and ends the member %d times", err, len(inst.broken))
	}
	close(inst.down)
	if _, err := (&stream{state: listState{}, inst: inst}).WriteTo(io.Discard); !errors.Is(err, errStopped) || len(inst.broken) > 0 {
		t.Errorf("a member that is ending counts on: %v", err)
	}
	if _, err := (&stream{state: damaged{}, inst: inst}).WriteTo(io.Discard); err == nil || len(inst.broken) == 0 || !errors.Is(<-inst.broken, store.Corrupt) {
		t.Errorf("a damaged state returns %v, and does not end the member with Corrupt", err)
	}
}
