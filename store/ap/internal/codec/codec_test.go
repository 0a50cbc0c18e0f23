package codec

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/wire/wiretest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

func dots(t *rapid.T, label string) []causal.Dot {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) causal.Dot {
		return causal.Dot{Actor: causal.Actor(rapid.Uint64Min(1).Draw(t, "actor")), N: rapid.Uint64Min(1).Draw(t, "n")}
	}), 0, 5).Draw(t, label)
}

func TestEntrySurvivesItsEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		e := &Entry{Key: rapid.StringN(1, 20, 100).Draw(t, "key")}
		e.Dot = causal.Dot{Actor: causal.Actor(rapid.Uint64Min(1).Draw(t, "actor")), N: rapid.Uint64Min(1).Draw(t, "n")}
		e.Stamp = causal.Stamp(rapid.Uint64().Draw(t, "stamp"))
		e.Request = store.Request{Session: rapid.Uint64().Draw(t, "session"), Number: rapid.Uint64().Draw(t, "number")}
		if e.Delete = rapid.Bool().Draw(t, "delete"); !e.Delete {
			e.Value = rapid.SliceOfN(rapid.Byte(), 1, 20).Draw(t, "value")
			e.Deadline = rapid.Uint64Max(maxDeadline).Draw(t, "deadline")
		}
		e.Expired = e.Delete && rapid.Bool().Draw(t, "expired")
		if d := dots(t, "supersedes"); len(d) > 0 {
			e.Supersedes = d
		}
		if e.Delete && rapid.Bool().Draw(t, "count") {
			e.Count = &causal.Count{}
			for range e.Supersedes {
				e.Count.Totals = append(e.Count.Totals, rapid.Int64().Draw(t, "total"))
			}
		}
		e.Encode()
		checkEncoding(t, e.Raw, &logpb.Write{})
		back, err := DecodeEntry(e.Raw)
		if err != nil || !reflect.DeepEqual(&back, e) {
			t.Fatalf("%+v became %+v: %v", e, back, err)
		}
	})
}

// checkEncoding compares bytes with those that the proto package makes of the same message.
func checkEncoding(t *rapid.T, got []byte, of proto.Message) {
	if err := proto.Unmarshal(got, of); err != nil {
		t.Fatal(err)
	}
	want, err := proto.MarshalOptions{Deterministic: true}.Marshal(of)
	if err != nil || !bytes.Equal(got, want) {
		t.Fatalf("%v is encoded as %x, not %x: %v", of, got, want, err)
	}
}

func TestSiblingsSurviveTheirEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		siblings := []causal.Sibling{}
		for _, d := range dots(t, "dots") {
			siblings = append(siblings, causal.Sibling{
				Dot: d, Stamp: causal.Stamp(rapid.Uint64().Draw(t, "stamp")),
				Value: rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(t, "value"), Deadline: rapid.Uint64Max(maxDeadline).Draw(t, "deadline"),
			})
		}
		if len(siblings) > 0 && rapid.Bool().Draw(t, "counter") {
			siblings[0].Sum = &causal.Sum{
				Total: rapid.Int64().Draw(t, "total"), Off: rapid.Int64().Draw(t, "off"), Base: rapid.Uint64().Draw(t, "base"),
				By: causal.Dot{Actor: causal.Actor(rapid.Uint64().Draw(t, "by")), N: 1},
			}
		}
		row := AppendSiblings(nil, siblings)
		checkEncoding(t, row, &logpb.Siblings{})
		if back, err := DecodeSiblings(row); err != nil || !reflect.DeepEqual(back, siblings) {
			t.Fatalf("%+v became %+v: %v", siblings, back, err)
		}
	})
}

func TestVectorSurvivesTheWireAndTheSession(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := causal.VectorOf(dots(t, "dots")...)
		for actor, n := range v {
			v[actor] = min(n, 1<<62)
		}
		back, err := VectorOf(ProtoVector(v))
		if err != nil || !reflect.DeepEqual(back, v) {
			t.Fatalf("%s became %s: %v", v, back, err)
		}
		decoded, err := DecodeDots(EncodeDots(v.Dots()))
		if err != nil || !reflect.DeepEqual(causal.VectorOf(decoded...), v) {
			t.Fatalf("%s became %v: %v", v, decoded, err)
		}
	})
}

// Whatever comes from the wire is refused or is a write that could have been made:
// its name is the same for those who read all of it and those who read the name.
func FuzzEntryFromTheWire(f *testing.F) {
	for _, e := range []*Entry{
		{Key: "k", Write: causal.Write{Dot: causal.Dot{Actor: 1, N: 1}, Value: []byte("v")}},
		{Key: "k", Write: causal.Write{Dot: causal.Dot{Actor: 1 << 63, N: 1 << 40}, Delete: true, Supersedes: []causal.Dot{{Actor: 2, N: 3}}}},
		{Key: "k", Write: causal.Write{Dot: causal.Dot{Actor: 1, N: 2}, Value: []byte("v"), Deadline: 1 << 41}},
		{Key: "k", Expired: true, Write: causal.Write{Dot: causal.Dot{Actor: 1, N: 3}, Delete: true, Supersedes: []causal.Dot{{Actor: 1, N: 2}}}},
		{Key: strings.Repeat("k", store.MaxKey), Request: store.Request{Session: 1, Number: 2}, Write: causal.Write{Dot: causal.Dot{Actor: 5, N: 6}, Stamp: 7}},
	} {
		e.Encode()
		f.Add(e.Raw)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		e, err := DecodeEntry(raw)
		if err != nil {
			return
		}
		if contract.CheckKey(e.Key) != nil || contract.CheckValue(e.Value) != nil || e.Dot.Actor == 0 || e.Dot.N == 0 {
			t.Errorf("accepted %+v", e)
		}
		if e.Deadline > maxDeadline || e.Delete && e.Deadline > 0 || e.Expired && !e.Delete {
			t.Errorf("accepted an end that cannot be: %+v", e)
		}
		if d, err := DotOf(raw); err != nil || d != e.Dot {
			t.Errorf("its name is %s or %s: %v", d, e.Dot, err)
		}
		if !bytes.Equal(e.Raw, raw) {
			t.Error("other bytes would be logged than came")
		}
	})
}

func FuzzRowsAndVectors(f *testing.F) {
	f.Add([]byte{})
	if closure, err := EncodeClosure(causal.Closure{Ends: causal.Vector{7: 0, 9: 3}}, 2); err == nil {
		f.Add(closure)
	}
	f.Add([]byte("\x0a\x0b\x09\x01\x00\x00\x00\x00\x00\x00\x00\x10\x01"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if siblings, err := DecodeSiblings(b); err == nil {
			causal.Winner(siblings)
		}
		if ends, after, err := DecodeClosure(b); err == nil {
			again, err := EncodeClosure(ends, after)
			if back, _, undecoded := DecodeClosure(again); err != nil || undecoded != nil || !reflect.DeepEqual(back, ends) {
				t.Errorf("the closure %v became %v: %v, %v", ends, back, err, undecoded)
			}
		}
		if n, err := DecodeNeed(b); err == nil {
			_ = n.Text()
		}
		if dots, err := DecodeDots(b); err == nil {
			causal.ContextOf(dots).Covers(causal.Dot{Actor: 1, N: 1})
		}
	})
}

func FuzzPutIsDecodedAsByProtobuf(f *testing.F) {
	wiretest.Fuzz(f, func(t testing.TB, raw []byte) {
		got, err := DecodeEntry(raw)
		want, wantErr := decodeAnyEntry(raw)
		if (err == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) {
			t.Fatalf("%x is decoded as %+v, %v; want %+v, %v", raw, got, err, want, wantErr)
		}
	}, &logpb.Write{Actor: 1, Number: 2, Stamp: 3, Key: "k", Value: []byte("v"), Supersedes: []*logpb.Dot{{Actor: 4, Number: 5}}, Session: 6, Request: 7})
}

func FuzzSiblingsAreDecodedAsByProtobuf(f *testing.F) {
	wiretest.Fuzz(f, func(t testing.TB, row []byte) {
		got, err := DecodeSiblings(row)
		want, wantErr := decodeAnySiblings(row)
		if (err == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) {
			t.Fatalf("%x is decoded as %+v, %v; want %+v, %v", row, got, err, want, wantErr)
		}
	}, &logpb.Siblings{Siblings: []*logpb.Sibling{{Actor: 1, Number: 2, Stamp: 3, Value: []byte("v")}}},
		&logpb.Siblings{Siblings: []*logpb.Sibling{{Actor: 1, Number: 2, Stamp: 3, Value: []byte("v"), Field: "f", DeadlineMs: 4}, {Actor: 5}}})
}

// Rows of cluster versions 1 to 4 name all actors, including those of closures.
func TestVectorWithAllActorsIsRead(t *testing.T) {
	known := (*causal.Closures)(nil).With(3, causal.Closure{Ends: causal.Vector{1: 4, 2: 9}})
	all := causal.Vector{1: 4, 2: 9, 5: 7}

	got, err := HistoryOf(ProtoVector(all), known)

	if err != nil || !got.Covers(all.History()) || !all.History().Covers(got) {
		t.Fatalf("got %v and %v, want %v", got, err, all)
	}
	if again := ProtoHistory(got, known); again.Closed != 3 || len(again.Actors) != 1 {
		t.Errorf("it is written again as %v", again)
	}
}
