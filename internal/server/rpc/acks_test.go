package rpc

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

func TestAckLogListsOnlyAcknowledgedChanges(t *testing.T) {
	const began, ended, now = 1, 2, 3
	put, del := store.Command{Op: store.Put, Key: "k"}, store.Command{Op: store.Delete, Key: "k"}
	txn := store.Command{Op: store.Transact, Txn: &store.Txn{Then: []store.Step{{Op: store.Put, Key: "other"}}, Else: []store.Step{{Op: store.Put, Key: "k"}}}}
	for name, test := range map[string]struct {
		command store.Command
		result  store.Result
		err     error
		acks    int
		busy    time.Duration
	}{
		"put":             {put, store.Result{}, nil, 1, ended},
		"conflict":        {put, store.Result{}, store.Conflict, 0, ended},
		"unknown outcome": {put, store.Result{}, store.NotReplicated, 0, now},
		"delete":          {del, store.Result{Found: true}, nil, 1, ended},
		"absent key":      {del, store.Result{}, nil, 0, ended},
		"taken branch":    {txn, store.Result{Steps: []store.StepResult{{}}}, nil, 1, ended},
		"other branch":    {txn, store.Result{Held: true, Steps: []store.StepResult{{}}}, nil, 0, ended},
		"prefix":          {store.Command{Op: store.DeletePrefix, Prefix: "k"}, store.Result{}, nil, 0, ended},
		"other key":       {store.Command{Op: store.Put, Key: "other"}, store.Result{}, nil, 0, 0},
	} {
		var l ackLog
		test.result.Entry = store.Entry{1}
		l.end(l.begin(store.GroupID{}, &test.command, began), &test.command, &test.result, test.err, ended)
		if acks, busy := l.of(store.GroupID{}, "k", now); len(acks) != test.acks || busy != test.busy {
			t.Errorf("%s: got %d writes, busy until %d; want %d, %d", name, len(acks), busy, test.acks, test.busy)
		}
	}
}

func TestAckLogKnowsWhatItHasForgotten(t *testing.T) {
	var l ackLog
	slow, fast, result := &store.Command{Op: store.Put, Key: "slow"}, &store.Command{Op: store.Put, Key: "fast"}, &store.Result{Entry: store.Entry{1}}
	n := l.begin(store.GroupID{}, slow, 1)
	for range 2 * maxAcks {
		l.end(l.begin(store.GroupID{}, fast, 2), fast, result, nil, 2)
	}
	l.end(n, slow, result, nil, 3)
	if acks, busy := l.of(store.GroupID{}, "slow", 4); len(acks) != 0 || busy != 3 {
		t.Errorf("got %d writes, busy until %d; want 0, 3", len(acks), busy)
	}
	if acks, _ := l.of(store.GroupID{}, "fast", 4); len(acks) != maxListed || len(l.ring) != maxAcks {
		t.Errorf("%d writes are listed and %d are kept", len(acks), len(l.ring))
	}
}
