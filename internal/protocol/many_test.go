package protocol

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// Sealed and Frame are a second way to write down what the API says. These tests hold
// them to the first.

func sealedBytes(t interface{ Fatal(...any) }, s ...*Sealed) []byte {
	var batch Batch
	for _, one := range s {
		batch = append(batch, *one)
	}
	slice, err := Codec{}.Marshal(batch)
	if err != nil {
		t.Fatal(err)
	}
	return slice.Materialize()
}

func framesOf(b []byte) (Frames, error) {
	var fs Frames
	err := Codec{}.Unmarshal(mem.BufferSlice{mem.SliceBuffer(b)}, &fs)
	return fs, err
}

// framed is the only frame of a message.
func framed(b []byte) (Frame, error) {
	fs, err := framesOf(b)
	if err != nil || len(fs.List) != 1 {
		return Frame{}, errors.Join(err, fmt.Errorf("%d frames", len(fs.List)))
	}
	return fs.List[0], nil
}

func TestSealedRequestIsTheOneOfTheAPI(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := draw{t}
		id, timeout := d.number("id"), time.Duration(rapid.Int64Min(0).Draw(t, "timeout"))
		read, write := ToQuery(d.query()), ToCommand(d.command())
		for kind, c := range map[Kind]struct {
			m    proto.Message
			want *kvpb.ManyRequest
		}{
			ReadAsked:  {read, &kvpb.ManyRequest{Id: id, TimeoutNs: int64(timeout), Call: &kvpb.ManyRequest_Read{Read: read}, Batches: true}},
			WriteAsked: {write, &kvpb.ManyRequest{Id: id, TimeoutNs: int64(timeout), Call: &kvpb.ManyRequest_Write{Write: write}, Batches: true}},
		} {
			s, err := Seal(kind, c.m)
			if err != nil {
				t.Fatal(err)
			}
			s.ID, s.Timeout = id, timeout
			got := &kvpb.ManyRequest{}
			if err := proto.Unmarshal(sealedBytes(t, &s), got); err != nil || !proto.Equal(got, c.want) {
				t.Fatalf("got %v (%v), want %v", got, err, c.want)
			}
			b, err := proto.Marshal(c.want)
			if err != nil {
				t.Fatal(err)
			}
			opens(t, b, Frame{ID: id, Timeout: timeout, Kind: kind}, c.m)
		}
	})
}

func TestSealedAnswerIsTheOneOfTheAPI(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := draw{t}
		id, page, result := d.number("id"), ToPage(d.page()), ToResult(d.result())
		for kind, c := range map[Kind]struct {
			m    proto.Message
			want *kvpb.ManyResponse
		}{
			ReadAnswered:  {page, &kvpb.ManyResponse{Id: id, Answer: &kvpb.ManyResponse_Read{Read: page}, Batches: true}},
			WriteAnswered: {result, &kvpb.ManyResponse{Id: id, Answer: &kvpb.ManyResponse_Write{Write: result}, Batches: true}},
		} {
			s, err := Seal(kind, c.m)
			if err != nil {
				t.Fatal(err)
			}
			s.ID = id
			b := sealedBytes(t, &s)
			got := &kvpb.ManyResponse{}
			if err := proto.Unmarshal(b, got); err != nil || !proto.Equal(got, c.want) {
				t.Fatalf("got %v (%v), want %v", got, err, c.want)
			}
			opens(t, b, Frame{ID: id, Kind: kind}, c.m)
		}
	})
}

// opens checks that the bytes are the frame and hold the message.
func opens(t *rapid.T, b []byte, want Frame, m proto.Message) {
	f, err := framed(b)
	if err != nil || f.ID != want.ID || f.Timeout != want.Timeout || f.Kind != want.Kind {
		t.Fatalf("the frame is %+v (%v), want %+v", f, err, want)
	}
	got := m.ProtoReflect().New().Interface()
	if err := f.Open(got); err != nil || !proto.Equal(got, m) {
		t.Fatalf("it holds %v (%v), want %v", got, err, m)
	}
}

func TestCancelAndNothingAreOfTheAPI(t *testing.T) {
	request, response, c, n := &kvpb.ManyRequest{}, &kvpb.ManyResponse{}, SealCancel(7), SealNothing()
	n.ID = 8
	err := errors.Join(proto.Unmarshal(sealedBytes(t, &c), request), proto.Unmarshal(sealedBytes(t, &n), response))
	if err != nil || request.GetId() != 7 || request.GetCancel() == nil || response.GetId() != 8 || response.GetAnswer() != nil {
		t.Errorf("%v, %v, %v", request, response, err)
	}
}

func TestBatchIsOneMessageOfTheAPI(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := draw{t}
		want := &kvpb.ManyRequest{}
		var sealed []*Sealed
		for range rapid.IntRange(2, 20).Draw(t, "calls") {
			read, id, timeout := ToQuery(d.query()), d.number("id"), rapid.Int64Min(0).Draw(t, "timeout")
			s, err := Seal(ReadAsked, read)
			if err != nil {
				t.Fatal(err)
			}
			s.ID, s.Timeout = id, time.Duration(timeout)
			sealed = append(sealed, &s)
			want.More = append(want.More, &kvpb.ManyRequest{Id: id, TimeoutNs: timeout, Call: &kvpb.ManyRequest_Read{Read: read}})
		}
		b, got := sealedBytes(t, sealed...), &kvpb.ManyRequest{}
		if err := proto.Unmarshal(b, got); err != nil || !proto.Equal(got, want) {
			t.Fatalf("got %v (%v), want %v", got, err, want)
		}
		fs, err := framesOf(b)
		if err != nil || len(fs.List) != len(want.More) {
			t.Fatalf("%d frames (%v), want %d", len(fs.List), err, len(want.More))
		}
		for i, f := range fs.List {
			r := &kvpb.ReadRequest{}
			if err := f.Open(r); err != nil || f.ID != want.More[i].Id || !proto.Equal(r, want.More[i].GetRead()) {
				t.Fatalf("frame %d: %+v, %v, %v", i, f, r, err)
			}
		}
	})
}

func TestMessageWithTooManyCallsIsRefused(t *testing.T) {
	for n, want := range map[int]bool{maxBatch: true, maxBatch + 1: false} {
		m := &kvpb.ManyRequest{}
		for range n {
			m.More = append(m.More, &kvpb.ManyRequest{})
		}
		b, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		if fs, err := framesOf(b); (err == nil) != want {
			t.Errorf("%d calls: %d frames, %v", n, len(fs.List), err)
		}
	}
}

func TestLargeMessagesAreSealedWhole(t *testing.T) {
	value := bytes.Repeat([]byte("x"), store.MaxValue)
	for range 3 { // the buffers are used again
		s, err := Seal(WriteAsked, &kvpb.WriteRequest{Value: value})
		if err != nil {
			t.Fatal(err)
		}
		s.ID = 1
		f, err := framed(sealedBytes(t, &s))
		r := &kvpb.WriteRequest{}
		if err = errors.Join(err, f.Open(r)); err != nil || !bytes.Equal(r.Value, value) {
			t.Fatalf("%d bytes arrive, %v", len(r.Value), err)
		}
	}
	unsent, err := Seal(WriteAsked, &kvpb.WriteRequest{Value: value})
	if err != nil {
		t.Fatal(err)
	}
	unsent.Free()
}

func TestLargestTransactionFitsIntoAMessage(t *testing.T) {
	key := string(bytes.Repeat([]byte("k"), 100))
	var txn store.Txn
	for range store.MaxTxnSteps {
		txn.If = append(txn.If, store.Compare{Key: key, Target: store.TargetVersion, Relation: store.Equal, Number: 1 << 63})
		txn.Then = append(txn.Then, store.Step{Op: store.Put, Key: key, Value: make([]byte, store.MaxRequest/store.MaxTxnSteps-300), Lease: 1 << 63})
		txn.Else = append(txn.Else, store.Step{Op: store.Increment, Key: key, Delta: -1 << 63})
	}
	c := store.Command{Op: store.Transact, Txn: &txn}
	if err := contract.CheckCommand(c); err != nil {
		t.Fatal(err)
	}
	s, err := Seal(WriteAsked, ToCommand(c))
	if err != nil || s.Len() < store.MaxRequest*9/10 {
		t.Errorf("%d bytes, %v", s.Len(), err)
	}
}

func TestWhatTheOtherEndWouldNotAcceptIsNotSealed(t *testing.T) {
	large := &kvpb.WriteRequest{Context: make([]byte, MaxMessage)}
	_, sealed := Seal(WriteAsked, large)
	if !errors.Is(sealed, store.TooLarge) || !errors.Is(CheckSize(large), store.TooLarge) {
		t.Errorf("too large: %v", sealed)
	}
	if _, err := Seal(ReadAsked, &kvpb.ReadRequest{Prefix: "\xff"}); !errors.Is(err, store.Invalid) {
		t.Errorf("not UTF-8: %v", err)
	}
	if err := CheckSize(&kvpb.WriteRequest{Value: make([]byte, store.MaxValue)}); err != nil {
		t.Error(err)
	}
}

func TestFrameSkipsWhatItDoesNotKnow(t *testing.T) {
	b, err := proto.Marshal(&kvpb.ManyRequest{Id: 7, TimeoutNs: 9, Call: &kvpb.ManyRequest_Read{Read: &kvpb.ReadRequest{Key: "k"}}})
	if err != nil {
		t.Fatal(err)
	}
	b = protowire.AppendTag(b, 99, protowire.BytesType)
	b = protowire.AppendBytes(b, []byte("of a later release"))
	f, err := framed(b)
	r := &kvpb.ReadRequest{}
	if err = errors.Join(err, f.Open(r)); err != nil || f.ID != 7 || f.Timeout != 9 || f.Kind != ReadAsked || r.Key != "k" {
		t.Errorf("%+v, %v, %v", f, r, err)
	}
}

// A frame never reads beyond what arrived, and agrees with the generated code about
// what it accepts.
func FuzzFrame(f *testing.F) {
	for _, m := range []proto.Message{
		&kvpb.ManyRequest{Id: 1, TimeoutNs: 5, Call: &kvpb.ManyRequest_Read{Read: &kvpb.ReadRequest{Key: "k"}}},
		&kvpb.ManyRequest{Id: 1, Call: &kvpb.ManyRequest_Cancel{Cancel: &kvpb.Cancel{}}},
		&kvpb.ManyResponse{Id: 1, Answer: &kvpb.ManyResponse_Write{Write: &kvpb.WriteResponse{Revision: 4}}},
		&kvpb.ManyRequest{More: []*kvpb.ManyRequest{{Id: 1, TimeoutNs: 5}, {Id: 2, Call: &kvpb.ManyRequest_Read{Read: &kvpb.ReadRequest{Key: "k"}}}}},
	} {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := framesOf(b)
		var want kvpb.ManyRequest
		known := proto.Unmarshal(b, &want) == nil
		calls := want.GetMore()
		if len(calls) == 0 {
			calls = []*kvpb.ManyRequest{&want}
		}
		if err != nil {
			negative := want.GetTimeoutNs() < 0 || slices.ContainsFunc(calls, func(r *kvpb.ManyRequest) bool { return r.GetTimeoutNs() < 0 })
			if known && !negative && len(calls) <= maxBatch {
				t.Fatalf("refused: %v", err)
			}
			return
		}
		for i, f := range got.List {
			if known && (f.ID != calls[i].GetId() || int64(f.Timeout) != calls[i].GetTimeoutNs()) {
				t.Fatalf("call %d is %+v, want %v", i, f, calls[i])
			}
			f.Free()
		}
	})
}
