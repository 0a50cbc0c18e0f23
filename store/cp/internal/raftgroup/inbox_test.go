package raftgroup

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

func TestAppendIsTrimmedToWhatItProves(t *testing.T) {
	for name, c := range map[string]struct {
		prev, count, commit, covered uint64
		wantPrev, wantCommit         uint64
		want                         []uint64
	}{
		"after the snapshot":            {prev: 12, count: 2, commit: 13, covered: 10, wantPrev: 12, wantCommit: 13, want: []uint64{13, 14}},
		"commit beyond the entries":     {prev: 12, count: 1, commit: 20, covered: 10, wantPrev: 12, wantCommit: 13, want: []uint64{13}},
		"commit without entries":        {prev: 12, commit: 20, wantPrev: 12, wantCommit: 12},
		"directly after the snapshot":   {prev: 10, count: 2, commit: 11, covered: 10, wantCommit: 11, want: []uint64{11, 12}},
		"across the end of a snapshot":  {prev: 8, count: 4, commit: 12, covered: 10, wantCommit: 12, want: []uint64{11, 12}},
		"first entries, which are late": {count: 3, commit: 3, covered: 10, wantCommit: 3},
		"first entries":                 {count: 2, commit: 1, wantCommit: 1, want: []uint64{1, 2}},
	} {
		args := &raft.AppendEntriesRequest{PrevLogEntry: c.prev, LeaderCommitIndex: c.commit}
		for i := range c.count {
			args.Entries = append(args.Entries, &raft.Log{Index: c.prev + 1 + i})
		}
		trimAppend(args, c.covered)
		var got []uint64
		for _, e := range args.Entries {
			got = append(got, e.Index)
		}
		if args.PrevLogEntry != c.wantPrev || args.LeaderCommitIndex != c.wantCommit || !slices.Equal(got, c.want) {
			t.Errorf("%s: previous %d, commit %d, entries %v; want %d, %d, %v", name, args.PrevLogEntry, args.LeaderCommitIndex, got, c.wantPrev, c.wantCommit, c.want)
		}
	}
}

// follow runs a follower of n2 whose log has entries of term 2 up to last, none of them committed.
// The returned function passes a request to it.
func follow(t *testing.T, last uint64) (*Group, func(raft.RPC) raft.RPCResponse) {
	t.Helper()
	l := newLone(t, memory(t, vfs.NewMem()), raftlog.OpenEngine)
	l.cfg.Bootstrap = []string{"n1", "n2", "n3"}
	g := l.run()
	send := func(rpc raft.RPC) raft.RPCResponse {
		resp, ok := g.timers.inbox.process(rpc)
		if !ok {
			t.Fatalf("%T has ended the member", rpc.Command)
		}
		return resp
	}
	args := &raft.AppendEntriesRequest{RPCHeader: sentBy("n2"), Term: 2, PrevLogEntry: 1, PrevLogTerm: 1}
	for i := uint64(2); i <= last; i++ {
		args.Entries = append(args.Entries, &raft.Log{Index: i, Term: 2, Data: []byte("old")})
	}
	if !send(raft.RPC{Command: args}).Response.(*raft.AppendEntriesResponse).Success {
		t.Fatal("the first append was refused")
	}
	return g, send
}

func sentBy(node string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(node), Addr: []byte(node)}
}

// snapshotOf returns a snapshot that n3 sends in a term. It ends with entry 10 of term 3, and its last
// bytes are lost.
func snapshotOf(g *Group, term uint64, lost int) raft.RPC {
	const content = `{"Index": 10, "Term": 3}`
	conf := raft.EncodeConfiguration(raft.Configuration{Servers: g.log.confs.latest().servers})
	return raft.RPC{Reader: strings.NewReader(content[:len(content)-lost]), Command: &raft.InstallSnapshotRequest{
		RPCHeader: sentBy("n3"), SnapshotVersion: raft.SnapshotVersionMax, Term: term, LastLogIndex: 10, LastLogTerm: 3,
		Configuration: conf, ConfigurationIndex: 1, Size: int64(len(content)),
	}}
}

// hashicorp/raft#697: Raft's last entry must be one that the log or the snapshot has, however the
// installation ends.
func TestTailIsDroppedBeforeASnapshot(t *testing.T) {
	for _, last := range []uint64{5, 9, 10, 11, 30} {
		linktest.Bubble(t, func(t *testing.T) {
			g, send := follow(t, last)
			want := func(when string, inRaft, inLog uint64) {
				t.Helper()
				if stored, err := g.log.LastIndex(); err != nil || stored != inLog || g.Figures().Last != inRaft {
					t.Fatalf("tail to %d, %s: Raft ends at %d and the log at %d, want %d and %d: %v", last, when, g.Figures().Last, stored, inRaft, inLog, err)
				}
			}
			send(snapshotOf(g, 1, 0))
			want("after a snapshot of a deposed leader", last, last)
			send(snapshotOf(g, 3, 1))
			want("after a broken transfer", min(last, 9), min(last, 9))
			if term := g.Internals().Raft.Stats()["last_log_term"]; term != "2" {
				t.Errorf("Raft's last entry has term %s, want 2", term)
			}
			send(snapshotOf(g, 3, 0))
			want("after the snapshot", 10, 0)
			send(raft.RPC{Command: &raft.AppendEntriesRequest{
				RPCHeader: sentBy("n3"), Term: 3, PrevLogEntry: 10, PrevLogTerm: 3, Entries: []*raft.Log{{Index: 11, Term: 3}},
			}})
			want("after the next entry", 11, 11)
		})
	}
}

// The tail is the whole log and has a change of members, and the snapshot then fails to arrive.
func TestDroppedTailTakesItsChangeOfMembersAlong(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		g, send := follow(t, 5)
		send(snapshotOf(g, 3, 0))
		appendAfterSnapshot := func(entry *raft.Log) {
			send(raft.RPC{Command: &raft.AppendEntriesRequest{
				RPCHeader: sentBy("n3"), Term: entry.Term, PrevLogEntry: 10, PrevLogTerm: 3, Entries: []*raft.Log{entry},
			}})
		}
		want := func(when string, inRaft, inLog uint64, members int) {
			t.Helper()
			if stored, err := g.log.LastIndex(); err != nil || stored != inLog || g.Figures().Last != inRaft {
				t.Fatalf("%s: Raft ends at %d and the log at %d, want %d and %d: %v", when, g.Figures().Last, stored, inRaft, inLog, err)
			}
			status, _ := g.Status()
			if all, _ := g.Members(); len(all) != members || len(status.Members) != members {
				t.Fatalf("%s: Raft has the members %v and the log %v, want %d", when, status.Members, all, members)
			}
		}
		two := raft.Configuration{Servers: g.log.confs.latest().servers[:2]}
		appendAfterSnapshot(&raft.Log{Index: 11, Term: 3, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(two)})
		want("after the change", 11, 11, 2)

		broken := snapshotOf(g, 4, 1)
		args := broken.Command.(*raft.InstallSnapshotRequest)
		args.LastLogIndex, args.LastLogTerm = 11, 4
		send(broken)
		want("after a broken transfer", 10, 0, 3)

		appendAfterSnapshot(&raft.Log{Index: 11, Term: 4})
		want("after the next entry", 11, 11, 3)
	})
}

func TestOnlyTheLeaderMayStartAnElection(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		g, send := follow(t, 2)
		resp := send(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: sentBy("n3")}})
		if !errors.Is(resp.Error, raft.ErrNotLeader) || g.Role() != "follower" {
			t.Errorf("asked by another member: %v, and the role is %s", resp.Error, g.Role())
		}
		resp = send(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: sentBy("n2")}})
		if resp.Error != nil || g.Role() != "candidate" {
			t.Errorf("asked by the leader: %v, and the role is %s", resp.Error, g.Role())
		}
	})
}

func TestSharedHeartbeatCommitsOnlyAcknowledgedEntries(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		g, _ := follow(t, 5)
		beat := func(leader string, term uint64, match raftnet.Position, follows bool, commit uint64) {
			t.Helper()
			got := g.timers.Heartbeat(leader, term, match, 0)
			<-time.After(time.Millisecond)
			if got != follows || g.Figures().Commit != commit {
				t.Errorf("%s in term %d at %v: follows is %v, the commit index %d", leader, term, match, got, g.Figures().Commit)
			}
		}
		beat("n3", 2, raftnet.Position{Index: 3, Term: 2, Commit: 3}, false, 0)
		beat("n2", 3, raftnet.Position{Index: 3, Term: 2, Commit: 3}, false, 0)
		beat("n2", 2, raftnet.Position{Index: 3, Term: 1, Commit: 3}, true, 0)
		beat("n2", 2, raftnet.Position{Index: 3, Term: 2, Commit: 3}, true, 3)
	})
}
