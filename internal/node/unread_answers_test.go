package node_test

import (
	"bytes"
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/kvpb"
	"github.com/dialkv/dialkv/store"
)

// unreadLimit leaves room for twice multiplex.maxUnsent, in buffers that may be half empty.
const unreadLimit = 128 << 20

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func gets(first uint64, n int, timeout time.Duration, key, level string) *kvpb.ManyRequest {
	batch := &kvpb.ManyRequest{Batches: true}
	for i := range uint64(n) {
		batch.More = append(batch.More, &kvpb.ManyRequest{
			Id: first + i, TimeoutNs: int64(timeout),
			Call: &kvpb.ManyRequest_Read{Read: &kvpb.ReadRequest{Keyspace: "orders", Key: key, Level: level}},
		})
	}
	return batch
}

// A user without any right sends gets with a short timeout, and does not read the answers.
func TestUnreadRefusalsDoNotFillTheMemory(t *testing.T) {
	c := startSecured(t, "n1")
	root := c.admin("root")
	_, err := root.CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	must(t, err)
	_, err = root.SetUser(t.Context(), &kvpb.SetUserRequest{Name: "alice"})
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stream, err := kvpb.NewKVClient(c.dial("alice", "n1")).Many(ctx)
	must(t, err)

	before, done := liveHeap(), make(chan struct{})
	const messages, each = 1000, 1000
	go func() {
		defer close(done)
		for i := uint64(0); i < messages && stream.Send(gets(1+i*each, each, time.Microsecond, "k", "")) == nil; i++ {
		}
	}()
	select {
	case <-done:
	case <-time.After(30 * time.Second): // the node takes no more, as it should
	}
	<-time.After(time.Second)
	if grown := liveHeap() - before; grown > unreadLimit {
		t.Errorf("%d unread answers hold %d MiB", messages*each, grown>>20)
	}
}

// One small message asks for a value of 1 MiB again and again, and the answers are not read.
func TestUnreadAnswersOfOneMessageDoNotFillTheMemory(t *testing.T) {
	c := startSecured(t, "n1")
	_, err := c.admin("root").CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	must(t, err)
	_, err = c.client(client.Config{Certs: c.alice}).Keyspace("orders").Put(t.Context(), "k", bytes.Repeat([]byte("x"), store.MaxValue))
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stream, err := kvpb.NewKVClient(c.dial("alice", "n1")).Many(ctx)
	must(t, err)
	before := liveHeap()
	const n = 500 // a message may have 4096
	must(t, stream.Send(gets(1, n, 0, "k", "eventual")))
	<-time.After(4 * time.Second)
	if grown := liveHeap() - before; grown > unreadLimit {
		t.Errorf("the answers to one message with %d gets hold %d MiB", n, grown>>20)
	}
}
