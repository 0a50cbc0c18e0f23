package cp

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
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
