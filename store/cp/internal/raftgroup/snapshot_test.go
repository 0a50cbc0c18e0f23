package raftgroup

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// A snapshot with a label below its content would make the follower that installs it
// apply entries twice.
func TestNoSnapshotIsTakenWhileTheLogIsReplayed(t *testing.T) {
	e, err := engine.Open(engine.Config{Dir: "/data", FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	group := store.GroupID{Keyspace: 7}
	snaps, err := raftlog.OpenSnapshots(e, group, func(*raft.SnapshotMeta) {}, nil)
	if err != nil {
		t.Fatal(err)
	}
	take := func(index uint64) error {
		out, err := snaps.Create(1, index, 2, raft.Configuration{}, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		c := &capture{Snapshot: listState{}, applied: 10, engine: e}
		return c.Persist(out)
	}
	if err := take(5); !errors.Is(err, errReplaying) {
		t.Errorf("a snapshot labelled 5 of a state at 10: %v", err)
	}
	if metas, err := snaps.List(); err != nil || len(metas) != 0 {
		t.Errorf("it was kept: %v, %v", metas, err)
	}
	if err := take(11); err != nil { // entry 11 is a leader's no-op, which the machine never sees
		t.Error(err)
	}
	if metas, err := snaps.List(); err != nil || len(metas) != 1 || metas[0].Index != 11 {
		t.Errorf("%v, %v", metas, err)
	}
}

// A large snapshot takes long on purpose, and must not hold up the end of its replica.
func TestSnapshotIsGivenUpWhenTheReplicaEnds(t *testing.T) {
	e, err := engine.Open(engine.Config{Dir: "/data", FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	group := store.GroupID{Keyspace: 7}
	snaps, err := raftlog.OpenSnapshots(e, group, func(*raft.SnapshotMeta) {}, nil)
	if err != nil {
		t.Fatal(err)
	}
	large := listState{Items: slices.Repeat([]string{strings.Repeat("x", 1<<10)}, 3*pace>>10)}
	take := func(down chan struct{}) error {
		out, err := snaps.Create(1, 11, 2, raft.Configuration{}, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		c := &capture{Snapshot: large, applied: 11, engine: e, down: down}
		return c.Persist(out)
	}
	down := make(chan struct{})
	close(down)
	if err := take(down); !errors.Is(err, errStopped) {
		t.Errorf("it ended with %v", err)
	}
	if names, err := e.FS().List(snaps.Path("")); err != nil || len(names) != 0 {
		t.Errorf("left: %v, %v", names, err)
	}
	if err := take(nil); err != nil {
		t.Error(err)
	}
	if metas, err := snaps.List(); err != nil || len(metas) != 1 {
		t.Errorf("%v, %v", metas, err)
	}
}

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
