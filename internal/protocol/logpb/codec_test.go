package logpb

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/wire/wiretest"
)

// fuzzCodec compares Append, and Parse if the message has it, with package proto.
func fuzzCodec(f *testing.F, usual proto.Message) {
	got, want := proto.Clone(usual), proto.Clone(usual)
	wiretest.Fuzz(f, func(t testing.TB, b []byte) {
		if parser, ok := got.(interface{ Parse([]byte) error }); ok {
			err, wantErr := parser.Parse(b), proto.Unmarshal(b, want)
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
	fuzzCodec(f, &Record{Value: []byte("v"), CreateRevision: 2, ModifyRevision: 300, Version: 4})
}

func FuzzChange(f *testing.F) {
	fuzzCodec(f, &Change{Events: []*ChangeEvent{{Key: "k", Value: []byte("v"), Replaced: 2, Version: 3}}, LeaderMs: 1 << 40, Total: 99})
}

func FuzzAnswers(f *testing.F) {
	fuzzCodec(f, &Answers{Answers: []*Answer{{Number: 1, Revision: 3, Replaced: 2, Found: true}}})
}

func FuzzBatch(f *testing.F) {
	put := &Command{Op: Command_OP_PUT, Key: "k", Value: []byte("v"), Session: 2, Number: 4, Lowest: 3}
	fuzzCodec(f, &Batch{Version: 1, Commands: []*Command{put, put}, LeaderMs: 1 << 40})
}
