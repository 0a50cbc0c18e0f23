package raftgroup

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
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
