package protocol

import (
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// split returns the messages of frames.
func split(t *testing.T, b []byte) (out [][]byte) {
	for len(b) > 0 {
		end := FrameHead + int(binary.BigEndian.Uint32(b))
		out, b = append(out, b[FrameHead:end]), b[end:]
	}
	return out
}

func TestFramesHoldTheCallsOfTheAPI(t *testing.T) {
	want := []*kvpb.CallRequest{{To: "n1", From: "n2", Payload: make([]byte, 1000), Settled: 4}, {}, {To: "n3", Shard: 9}}
	var batch Batch
	for i, r := range want {
		s, err := SealCall(r)
		if err != nil {
			t.Fatal(err)
		}
		s.ID, s.Timeout = uint64(i+300), time.Hour
		r.Id, r.TimeoutNs = s.ID, int64(time.Hour)
		batch = append(batch, s)
	}
	messages := split(t, batch.Frames())
	if len(messages) != len(want) {
		t.Fatalf("%d frames", len(messages))
	}
	for i, b := range messages {
		api, opened := new(kvpb.CallRequest), new(kvpb.CallRequest)
		f, err := FrameOfCall(b)
		if err = errors.Join(err, proto.Unmarshal(b, api), f.Open(opened)); err != nil {
			t.Fatal(err)
		}
		if !proto.Equal(api, want[i]) || !proto.Equal(opened, want[i]) || f.ID != want[i].Id || f.Timeout != time.Hour {
			t.Errorf("frame %d: %v, %+v, want %v", i, api, f, want[i])
		}
	}
	batch.Free()
}

func TestFrameHoldsTheAnswerOfTheAPI(t *testing.T) {
	want := &kvpb.CallResponse{Node: "n1", Payload: []byte("x"), Error: &kvpb.Error{Code: "a code"}}
	s, err := SealCallAnswer(want)
	if err != nil {
		t.Fatal(err)
	}
	s.ID, want.Id = 7, 7
	b, got := split(t, Batch{s}.Frames())[0], new(kvpb.CallResponse)
	f, err := FrameOfCallAnswer(b)
	if err = errors.Join(err, proto.Unmarshal(b, got)); err != nil || !proto.Equal(got, want) || f.ID != 7 {
		t.Errorf("%v, %+v, %v", got, f, err)
	}
}

func TestCallThatIsTooLargeIsNotSealed(t *testing.T) {
	if _, err := SealCall(&kvpb.CallRequest{Payload: make([]byte, MaxMessage)}); !errors.Is(err, store.TooLarge) {
		t.Error(err)
	}
}
