package raftnet

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// Planted returns the transport that Raft is given. With mutant M22 it is a lonely one.
func Planted(t *Transport) raft.Transport {
	if mutant.M22 {
		return lonely{Transport: t, heard: new(atomic.Int64)}
	}
	return t
}

// lonely is the transport of mutant M22. A node that has had no answer for a second acts as a group
// of one: it grants itself the votes and acknowledgements that the other members do not send.
type lonely struct {
	*Transport
	heard *atomic.Int64 // unix nanoseconds of the last answer
}

func (l lonely) alone() bool { return time.Now().UnixNano()-l.heard.Load() > int64(time.Second) }

// ask sends a request with call and stores the answer in resp. It returns true if no answer came in
// time and the node counts as alone. The caller then makes up the answer.
func ask[T any](l lonely, resp *T, call func(*T) error) (bool, error) {
	got, done := new(T), make(chan error, 1)
	go func() {
		err := call(got)
		if err == nil {
			l.heard.Store(time.Now().UnixNano())
		}
		done <- err
	}()
	select {
	case err := <-done:
		*resp = *got
		return err != nil && l.alone(), err
	case <-time.After(20 * time.Millisecond):
		if l.alone() {
			return true, nil
		}
	}
	err := <-done
	*resp = *got
	return err != nil && l.alone(), err
}

func (l lonely) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	own, err := ask(l, resp, func(to *raft.RequestVoteResponse) error { return l.Transport.RequestVote(id, target, args, to) })
	if own {
		*resp, err = raft.RequestVoteResponse{Term: args.Term, Granted: true}, nil
	}
	return err
}

func (l lonely) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	own, err := ask(l, resp, func(to *raft.RequestPreVoteResponse) error { return l.Transport.RequestPreVote(id, target, args, to) })
	if own {
		*resp, err = raft.RequestPreVoteResponse{Term: args.Term, Granted: true}, nil
	}
	return err
}

func (l lonely) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	f := l.followers.get(string(id))
	if err := l.load(f, args); err != nil {
		return err
	}
	copied := *args // Raft reuses its request
	own, err := ask(l, resp, func(to *raft.AppendEntriesResponse) error {
		if IsHeartbeat(&copied) {
			return l.network.AppendEntries(id, target, &copied, to)
		}
		resets, _ := f.beginAppend(&copied)
		err := l.network.AppendEntries(id, target, &copied, to)
		if err == nil && to.Success {
			f.acknowledged(&copied, resets) // a transfer of leadership waits for this
		}
		return err
	})
	if own {
		*resp, err = raft.AppendEntriesResponse{Term: args.Term, LastLog: args.PrevLogEntry, Success: true}, nil
	}
	return err
}
