package raftgroup

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// futures tracks the calls of VerifyLeader and LeadershipTransferToServer. Raft queues them, and never
// completes one that is in the queue at its shutdown or is added later. Its caller would wait forever.
type futures struct {
	mu      sync.Mutex
	closed  bool
	pending sync.WaitGroup
}

// await calls request and waits for its result. After close it returns raft.ErrRaftShutdown instead.
func (f *futures) await(request func() raft.Future) error {
	f.mu.Lock()
	if f.closed {
		f.mu.Unlock()
		return raft.ErrRaftShutdown
	}
	f.pending.Add(1)
	f.mu.Unlock()
	defer f.pending.Done()
	return request().Error()
}

// close rejects new requests, and waits up to limit for the pending ones. A short limit is enough,
// because Raft's shutdown completes those that have left the queue.
func (f *futures) close(limit time.Duration) {
	f.mu.Lock()
	f.closed = true
	f.mu.Unlock()
	done := make(chan struct{})
	go func() { defer close(done); f.pending.Wait() }()
	select {
	case <-done:
	case <-time.After(limit):
	}
}
