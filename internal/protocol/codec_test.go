package protocol

import (
	"bytes"
	"errors"
	"math"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/wire/wiretest"
	"github.com/dialkv/dialkv/store"
)

// fuzzPlain compares the plain codec of m with package proto. convert returns what m must be after it
// has decoded a message of the type of usual.
func fuzzPlain[P proto.Message](f *testing.F, m Message, usual P, convert func(P) Message) {
	b, err := proto.Marshal(usual)
	if plain, _ := asPlain(convert(usual)); err != nil || plain == nil || !codecOf(m).parsePlain(b) {
		f.Fatalf("the usual message is not plain: %v", err)
	}
	wiretest.Fuzz(f, func(t testing.TB, b []byte) {
		decoded := usual.ProtoReflect().New().Interface().(P)
		input := bytes.Clone(b)
		wantErr, err := proto.Unmarshal(b, decoded), unmarshal(input, m) // m still has the last message
		clear(input)
		if (err == nil) != (wantErr == nil) {
			t.Fatalf("%x: error %v, want %v", b, err, wantErr)
		}
		if err != nil {
			return
		}
		want := asProto(convert(decoded))
		if got := asProto(m); !proto.Equal(got, want) {
			t.Fatalf("%x is decoded as %v, want %v", b, got, want)
		}
		if size, plain := codecOf(m).plainSize(); plain {
			encoded, err := proto.Marshal(want)
			if got := codecOf(m).appendPlain(nil); err != nil || !bytes.Equal(got, encoded) || len(got) > size {
				t.Fatalf("%v is encoded as %x, want %x and at most %d bytes: %v", want, got, encoded, size, err)
			}
		}
	}, usual)
}

// longestProof has the largest numbers and the longest names, to test plainOverhead.
var longestProof = ToProof(store.Proof{
	Node: "n1", Group: store.GroupID{Keyspace: math.MaxUint64, Shard: math.MaxUint32}, Role: "leader", Term: math.MaxUint64,
	Vector: "a:1", Asked: store.ReadYourWrites, Served: store.Monotonic, Waited: -1, WaitedFor: "commit", Staleness: -2, Fresh: true,
})

func FuzzReadRequest(f *testing.F) {
	usual := &kvpb.ReadRequest{Keyspace: "orders", KeyspaceId: 2, Key: "k", Level: "strong", Token: []byte("token"), Cluster: "c"}
	fuzzPlain(f, new(kvpb.ReadRequest), usual, func(r *kvpb.ReadRequest) Message { return r })
}

func FuzzWriteRequest(f *testing.F) {
	usual := &kvpb.WriteRequest{Keyspace: "orders", Op: kvpb.Op_OP_PUT, Key: "k", Value: []byte("v"), Session: 3, Number: 5, Lowest: 4, Cluster: "c"}
	fuzzPlain(f, new(kvpb.WriteRequest), usual, func(r *kvpb.WriteRequest) Message { return r })
}

func FuzzTxnRequest(f *testing.F) {
	txn := &kvpb.Txn{
		If:   []*kvpb.Compare{{Key: "c", Target: kvpb.Compare_TARGET_VERSION, Relation: kvpb.Compare_RELATION_LESS, Value: []byte{}, Number: 7}},
		Else: []*kvpb.Step{{Op: kvpb.Op_OP_GET, Key: "e"}},
	}
	for range 8 { // enough to exceed plainOverhead, if itemOverhead is too small
		txn.Then = append(txn.Then, &kvpb.Step{Op: -1, Key: "k", Value: []byte("v"), Delta: math.MinInt64, Lease: 1 << 63, TtlNs: -1, KeepTtl: true})
	}
	usual := &kvpb.WriteRequest{Keyspace: "orders", Op: kvpb.Op_OP_TRANSACT, Txn: txn, Session: 3, Number: 5, Cluster: "c"}
	fuzzPlain(f, new(kvpb.WriteRequest), usual, func(r *kvpb.WriteRequest) Message { return r })
}

func FuzzReadAnswer(f *testing.F) {
	item := &kvpb.Item{Key: "k", Values: [][]byte{[]byte("v")}, Revision: 1 << 63, Created: 1<<63 + 1, Version: 1<<63 + 2, Lease: 1<<63 + 3, RemainingNs: []int64{-1}}
	usual := &kvpb.ReadResponse{Items: []*kvpb.Item{item}, Revision: 1<<63 + 4, Entry: []byte("e"), Proof: longestProof, Mode: "cp", KeyspaceId: 1<<63 + 5}
	fuzzPlain(f, new(ReadAnswer), usual, func(r *kvpb.ReadResponse) Message {
		a := new(ReadAnswer)
		a.set(r)
		return a
	})
}

func FuzzScanAnswer(f *testing.F) {
	usual := &kvpb.ReadResponse{Next: "page", Count: 1 << 63, Proof: longestProof, Context: []byte("c"), Mode: "ap"}
	usual.Items = []*kvpb.Item{{Key: "only a key"}, {Key: "empty", Values: [][]byte{{}}}}
	for range 8 { // enough to exceed plainOverhead, if itemOverhead is too small
		usual.Items = append(usual.Items, &kvpb.Item{
			Key: "k", Values: [][]byte{[]byte("v")}, RemainingNs: []int64{-1},
			Revision: 1 << 63, Created: 1 << 63, Version: 1 << 63, Lease: 1 << 63,
		})
	}
	fuzzPlain(f, new(ReadAnswer), usual, func(r *kvpb.ReadResponse) Message {
		a := new(ReadAnswer)
		a.set(r)
		return a
	})
}

func FuzzWriteAnswer(f *testing.F) {
	usual := &kvpb.WriteResponse{Revision: 1 << 63, Replaced: 1<<63 + 1, Found: true, Entry: []byte("e"), Proof: longestProof, Mode: "cp", KeyspaceId: 2}
	fuzzPlain(f, new(WriteAnswer), usual, func(r *kvpb.WriteResponse) Message {
		a := new(WriteAnswer)
		a.set(r)
		return a
	})
}

func FuzzTxnAnswer(f *testing.F) {
	usual := &kvpb.WriteResponse{Revision: 9, Held: true, Steps: []*kvpb.StepResult{{}}, Proof: longestProof, Mode: "cp", Deps: []byte("d")}
	for range 8 {
		usual.Steps = append(usual.Steps, &kvpb.StepResult{Found: true, Value: []byte("v"), Revision: 1 << 63, Replaced: 1<<63 + 1, RemainingNs: -1})
	}
	fuzzPlain(f, new(WriteAnswer), usual, func(r *kvpb.WriteResponse) Message {
		a := new(WriteAnswer)
		a.set(r)
		return a
	})
}

func TestKeyThatIsNotUTF8IsNotSent(t *testing.T) {
	for _, m := range []Message{
		&kvpb.ReadRequest{Key: "\xff"},
		&kvpb.WriteRequest{Key: "\xff"},
		&kvpb.WriteRequest{Txn: &kvpb.Txn{If: []*kvpb.Compare{{Key: "\xff"}}}},
		&kvpb.WriteRequest{Txn: &kvpb.Txn{Else: []*kvpb.Step{{Key: "\xff"}}}},
	} {
		if _, err := Seal(ReadAsked, m); !errors.Is(err, store.Invalid) {
			t.Errorf("%T: %v, want Invalid", m, err)
		}
	}
}

func TestAnswerWithAnUnknownLevelHasAnError(t *testing.T) {
	var read ReadAnswer
	var write WriteAnswer
	read.set(&kvpb.ReadResponse{Proof: &kvpb.Proof{Served: "other"}})
	write.set(&kvpb.WriteResponse{Proof: &kvpb.Proof{Served: "other"}})
	if read.Error.GetCode() != string(store.Invalid) || write.Error.GetCode() != string(store.Unknown) {
		t.Errorf("the read has %v, the write %v", read.Error, write.Error)
	}
}
