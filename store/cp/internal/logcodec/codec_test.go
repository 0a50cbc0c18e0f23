package logcodec

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/wire/wiretest"
)

// fuzzCodec compares Append, and parse unless it is nil, with package proto.
func fuzzCodec[M proto.Message](f *testing.F, parse func([]byte, M) error, usual M) {
	got, want := proto.CloneOf(usual), proto.CloneOf(usual)
	wiretest.Fuzz(f, func(t testing.TB, b []byte) {
		if parse != nil {
			err, wantErr := parse(b, got), proto.Unmarshal(b, want)
			if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
				t.Fatalf("%x is decoded as %v, %v; want %v, %v", b, got, err, want, wantErr)
			}
		}
		if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, want) != nil {
			return
		}
		encoded, err := proto.MarshalOptions{}.MarshalAppend([]byte("key"), want)
		if appended := Append([]byte("key"), want); err != nil || !bytes.Equal(appended, encoded) {
			t.Fatalf("%v is encoded as %x, want %x: %v", want, appended, encoded, err)
		}
	}, usual)
}

func FuzzRecord(f *testing.F) {
	fuzzCodec(f, ParseRecord, &logpb.Record{Value: []byte("v"), CreateRevision: 2, ModifyRevision: 300, Version: 4})
}

func FuzzChange(f *testing.F) {
	fuzzCodec(f, nil, &logpb.Change{Events: []*logpb.ChangeEvent{{Key: "k", Value: []byte("v"), Replaced: 2, Version: 3}}, LeaderMs: 1 << 40, Total: 99})
}

func FuzzAnswers(f *testing.F) {
	fuzzCodec(f, nil, &logpb.Answers{Answers: []*logpb.Answer{{Number: 1, Revision: 3, Replaced: 2, Found: true}}})
}

func FuzzBatch(f *testing.F) {
	put := &logpb.Command{Op: logpb.Command_OP_PUT, Key: "k", Value: []byte("v"), Session: 2, Number: 4, Lowest: 3}
	fuzzCodec(f, ParseBatch, &logpb.Batch{Version: 1, Commands: []*logpb.Command{put, put}, LeaderMs: 1 << 40})
}

func FuzzTxnBatch(f *testing.F) {
	txn := &logpb.Txn{
		If:   []*logpb.Compare{{Key: "c", Target: logpb.Compare_TARGET_VERSION, Relation: logpb.Compare_RELATION_LESS, Value: []byte("x"), Number: 7}},
		Then: []*logpb.Step{{Op: logpb.Command_OP_PUT, Key: "k", Value: []byte("v"), Delta: -3, Lease: 5, TtlMs: 6, KeepTtl: true}, {}},
		Else: []*logpb.Step{{Op: logpb.Command_OP_GET, Key: "e"}},
	}
	command := &logpb.Command{Op: logpb.Command_OP_TRANSACT, Txn: txn, Session: 2, Number: 4, Lowest: 3, Owner: "o"}
	fuzzCodec(f, ParseBatch, &logpb.Batch{Version: 1, Commands: []*logpb.Command{command}})
}

func FuzzTxnAnswers(f *testing.F) {
	steps := []*logpb.StepAnswer{{Found: true, Value: []byte("v"), Revision: 3, Replaced: 2, Lease: 4, RemainingMs: 5}, {}}
	fuzzCodec(f, nil, &logpb.Answers{Answers: []*logpb.Answer{{Number: 1, Revision: 3, Held: true, Steps: steps, Epoch: 6}}})
}

func TestMayChangeLooksAtEveryEvent(t *testing.T) {
	other := &logpb.ChangeEvent{Key: "other", Deleted: true, Expired: true, Value: []byte("v"), Replaced: 1, Version: 2, Lease: 3}
	for _, c := range []struct {
		name string
		last *logpb.ChangeEvent
		want bool
	}{
		{"only other keys", other, false},
		{"the wanted key", &logpb.ChangeEvent{Key: "wanted"}, true},
		{"a deleted prefix", &logpb.ChangeEvent{Key: "w", Deleted: true, Prefix: true}, true},
	} {
		row, err := proto.Marshal(&logpb.Change{Events: []*logpb.ChangeEvent{other, c.last}, LeaderMs: 4, Total: 5})
		if err != nil {
			t.Fatal(err)
		}
		wanted := func(key string) bool { return key == "wanted" }
		if got := MayChange(row, wanted); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
		if !MayChange(row[:len(row)-1], wanted) {
			t.Errorf("%s: a damaged change is skipped", c.name)
		}
	}
}
