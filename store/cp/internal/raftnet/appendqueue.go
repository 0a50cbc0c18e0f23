package raftnet

import (
	"sync"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/store"
)

// appendTarget identifies the member for which an append is meant.
type appendTarget struct {
	group   store.GroupID
	lineage uint64
}

// receivedAppend is an append with its number on the connection.
type receivedAppend struct {
	number uint64
	args   *raft.AppendEntriesRequest
}

// appendQueues holds the appends of an incoming connection until their members process them, in order. Appends that
// have queued up are merged and take one sync, so a follower with a slow disk keeps up with a pipeline.
type appendQueues struct {
	mu      sync.Mutex
	waiting map[appendTarget][]receivedAppend // has a key for each target that is being served
}

// add queues an append. If it returns true, the caller must serve the target: it calls take until that returns nil.
func (q *appendQueues) add(to appendTarget, a receivedAppend) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	list, served := q.waiting[to]
	q.waiting[to] = append(list, a)
	return !served
}

// take removes the oldest append and those that continue it, up to about maxAppendBytes. It returns them as one
// request, whose response is valid for each, and their numbers. It returns nil if no append waits.
func (q *appendQueues) take(to appendTarget) (merged *raft.AppendEntriesRequest, numbers []uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	list := q.waiting[to]
	if len(list) == 0 {
		delete(q.waiting, to)
		return nil, nil
	}
	merged, numbers = list[0].args, []uint64{list[0].number}
	size := sizeOf(merged)
	for _, next := range list[1:] {
		if size += sizeOf(next.args); size > maxAppendBytes || !continues(merged, next.args) {
			break
		}
		merged.Entries = append(merged.Entries, next.args.Entries...)
		merged.LeaderCommitIndex = max(merged.LeaderCommitIndex, next.args.LeaderCommitIndex)
		numbers = append(numbers, next.number)
	}
	clear(list[:len(numbers)])
	q.waiting[to] = list[len(numbers):]
	return merged, numbers
}

// continues reports whether next is from the same leader as first, and begins where first ends.
func continues(first, next *raft.AppendEntriesRequest) bool {
	return next.Term == first.Term && positionAfter(first) == Position{Index: next.PrevLogEntry, Term: next.PrevLogTerm}
}
