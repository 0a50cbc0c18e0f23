package ap

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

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
		e := &entry{key: rapid.StringN(1, 20, 100).Draw(t, "key")}
		e.Dot = causal.Dot{Actor: causal.Actor(rapid.Uint64Min(1).Draw(t, "actor")), N: rapid.Uint64Min(1).Draw(t, "n")}
		e.Stamp = causal.Stamp(rapid.Uint64().Draw(t, "stamp"))
		e.request = store.Request{Session: rapid.Uint64().Draw(t, "session"), Number: rapid.Uint64().Draw(t, "number")}
		if e.Delete = rapid.Bool().Draw(t, "delete"); !e.Delete {
			e.Value = rapid.SliceOfN(rapid.Byte(), 1, 20).Draw(t, "value")
			e.Deadline = rapid.Uint64Max(maxDeadline).Draw(t, "deadline")
		}
		e.expired = e.Delete && rapid.Bool().Draw(t, "expired")
		if d := dots(t, "supersedes"); len(d) > 0 {
			e.Supersedes = d
		}
		if e.Delete && rapid.Bool().Draw(t, "count") {
			e.Count = &causal.Count{}
			for range e.Supersedes {
				e.Count.Totals = append(e.Count.Totals, rapid.Int64().Draw(t, "total"))
			}
		}
		e.encode()
		checkEncoding(t, e.raw, &logpb.Write{})
		back, err := decodeEntry(e.raw)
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
		row := appendSiblings(nil, siblings)
		checkEncoding(t, row, &logpb.Siblings{})
		if back, err := decodeSiblings(row); err != nil || !reflect.DeepEqual(back, siblings) {
			t.Fatalf("%+v became %+v: %v", siblings, back, err)
		}
	})
}

func TestDeadlineIsNeverBeforeTheTTLIsOver(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		now := time.Unix(rapid.Int64Range(0, 1<<33).Draw(t, "s"), rapid.Int64Range(0, 1e9-1).Draw(t, "ns"))
		ttl := time.Duration(rapid.Int64Range(int64(store.MinTTL), int64(store.MaxTTL)).Draw(t, "ttl"))
		ends := time.UnixMilli(int64(deadlineOf(now, ttl)))
		if d := ends.Sub(now) - ttl; d < 0 || d >= time.Millisecond {
			t.Fatalf("put at %v for %v, it ends at %v", now, ttl, ends)
		}
	})
}

func TestVectorSurvivesTheWireAndTheSession(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := causal.VectorOf(dots(t, "dots")...)
		for actor, n := range v {
			v[actor] = min(n, 1<<62)
		}
		back, err := vectorOf(protoVector(v))
		if err != nil || !reflect.DeepEqual(back, v) {
			t.Fatalf("%s became %s: %v", v, back, err)
		}
		decoded, err := decodeDots(encodeDots(v.Dots()))
		if err != nil || !reflect.DeepEqual(causal.VectorOf(decoded...), v) {
			t.Fatalf("%s became %v: %v", v, decoded, err)
		}
	})
}

// Whatever comes from the wire is refused or is a write that could have been made:
// its name is the same for those who read all of it and those who read the name.
func FuzzEntryFromTheWire(f *testing.F) {
	for _, e := range []*entry{
		{key: "k", Write: causal.Write{Dot: causal.Dot{Actor: 1, N: 1}, Value: []byte("v")}},
		{key: "k", Write: causal.Write{Dot: causal.Dot{Actor: 1 << 63, N: 1 << 40}, Delete: true, Supersedes: []causal.Dot{{Actor: 2, N: 3}}}},
		{key: "k", Write: causal.Write{Dot: causal.Dot{Actor: 1, N: 2}, Value: []byte("v"), Deadline: 1 << 41}},
		{key: "k", expired: true, Write: causal.Write{Dot: causal.Dot{Actor: 1, N: 3}, Delete: true, Supersedes: []causal.Dot{{Actor: 1, N: 2}}}},
		{key: strings.Repeat("k", store.MaxKey), request: store.Request{Session: 1, Number: 2}, Write: causal.Write{Dot: causal.Dot{Actor: 5, N: 6}, Stamp: 7}},
	} {
		e.encode()
		f.Add(e.raw)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		e, err := decodeEntry(raw)
		if err != nil {
			return
		}
		if store.CheckKey(e.key) != nil || store.CheckValue(e.Value) != nil || e.Dot.Actor == 0 || e.Dot.N == 0 {
			t.Errorf("accepted %+v", e)
		}
		if e.Deadline > maxDeadline || e.Delete && e.Deadline > 0 || e.expired && !e.Delete {
			t.Errorf("accepted an end that cannot be: %+v", e)
		}
		if d, err := dotOf(raw); err != nil || d != e.Dot {
			t.Errorf("its name is %s or %s: %v", d, e.Dot, err)
		}
		if !bytes.Equal(e.raw, raw) {
			t.Error("other bytes would be logged than came")
		}
	})
}

func FuzzFrames(f *testing.F) {
	entries := &logpb.Entries{Writes: [][]byte{[]byte("one"), nil, []byte("two")}, Probe: 7, ClockMs: 9}
	for _, frame := range []*logpb.Frame{
		{Kind: &logpb.Frame_Entries{Entries: entries}},
		{Kind: &logpb.Frame_Entries{Entries: &logpb.Entries{}}},
		{Kind: &logpb.Frame_Ack{Ack: &logpb.Ack{Probe: 1}}},
	} {
		b, err := proto.Marshal(frame)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var want logpb.Frame
		got, err := decodeFrame(b)
		if err != nil {
			return
		}
		if err := proto.Unmarshal(b, &want); err != nil || !proto.Equal(got, &want) {
			t.Errorf("%x reads as %v, not %v: %v", b, got, &want, err)
		}
	})
}

func FuzzRowsAndVectors(f *testing.F) {
	f.Add([]byte{})
	if closure, err := encodeClosure(causal.Vector{7: 0, 9: 3}, 2); err == nil {
		f.Add(closure)
	}
	f.Add([]byte("\x0a\x0b\x09\x01\x00\x00\x00\x00\x00\x00\x00\x10\x01"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if siblings, err := decodeSiblings(b); err == nil {
			causal.Winner(siblings)
		}
		if ends, after, err := decodeClosure(b); err == nil {
			again, err := encodeClosure(ends, after)
			if back, _, undecoded := decodeClosure(again); err != nil || undecoded != nil || !reflect.DeepEqual(back, ends) {
				t.Errorf("the closure %v became %v: %v, %v", ends, back, err, undecoded)
			}
		}
		if n, err := decodeNeed(b); err == nil {
			_ = n.text()
		}
		if dots, err := decodeDots(b); err == nil {
			causal.ContextOf(dots).Covers(causal.Dot{Actor: 1, N: 1})
		}
	})
}

func FuzzPutIsDecodedAsByProtobuf(f *testing.F) {
	wiretest.Fuzz(f, func(t testing.TB, raw []byte) {
		got, err := decodeEntry(raw)
		want, wantErr := decodeAnyEntry(raw)
		if (err == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) {
			t.Fatalf("%x is decoded as %+v, %v; want %+v, %v", raw, got, err, want, wantErr)
		}
	}, &logpb.Write{Actor: 1, Number: 2, Stamp: 3, Key: "k", Value: []byte("v"), Supersedes: []*logpb.Dot{{Actor: 4, Number: 5}}, Session: 6, Request: 7})
}

func FuzzSiblingsAreDecodedAsByProtobuf(f *testing.F) {
	wiretest.Fuzz(f, func(t testing.TB, row []byte) {
		got, err := decodeSiblings(row)
		want, wantErr := decodeAnySiblings(row)
		if (err == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) {
			t.Fatalf("%x is decoded as %+v, %v; want %+v, %v", row, got, err, want, wantErr)
		}
	}, &logpb.Siblings{Siblings: []*logpb.Sibling{{Actor: 1, Number: 2, Stamp: 3, Value: []byte("v")}}})
}
