package meter

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"golang.org/x/net/http2"
)

func TestFramesAreFollowedInPiecesOfAnySize(t *testing.T) {
	wire := bytes.NewBufferString(http2.ClientPreface)
	f := http2.NewFramer(wire, nil)
	for _, err := range []error{
		f.WriteSettings(),
		f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte("head"), EndHeaders: true, PadLength: 3}),
		f.WriteData(1, false, []byte("ab")),
		f.WritePing(true, [8]byte{}), // its flag ACK has the bit of END_STREAM
		f.WriteDataPadded(3, false, []byte("c"), make([]byte, 4)),
		f.WriteDataPadded(1, true, []byte("d"), []byte{}),
		f.WriteData(3, true, nil),
		f.WriteHeaders(http2.HeadersFrameParam{StreamID: 5, BlockFragment: []byte("head"), EndHeaders: true, EndStream: true}),
		f.WriteRSTStream(7, http2.ErrCodeCancel),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	const want = "1a 1b 3c 1d end1 end3 end5 reset7 "
	for size := 1; size <= wire.Len(); size++ {
		got := ""
		in := frames{left: clientPreface, ignored: clientPreface}
		in.onData = func(stream uint32, b []byte) {
			for _, c := range b {
				got += fmt.Sprintf("%d%c ", stream, c)
			}
		}
		in.onEnd = func(stream uint32, reset bool) {
			got += fmt.Sprintf("%s%d ", map[bool]string{false: "end", true: "reset"}[reset], stream)
		}
		for piece := range slices.Chunk(wire.Bytes(), size) {
			in.scan(piece)
		}
		if got != want {
			t.Fatalf("pieces of %d bytes: got %q, want %q", size, got, want)
		}
	}
}

func TestMessagesAreFollowedInPiecesOfAnySize(t *testing.T) {
	wire := []byte("\x00\x00\x00\x00\x02ab" + "\x00\x00\x00\x00\x00" + "\x00\x00\x00\x00\x01c")
	for size := 1; size <= len(wire); size++ {
		var m messages
		got := ""
		for piece := range slices.Chunk(wire, size) {
			for len(piece) > 0 {
				n, announced, complete := m.scan(piece)
				piece = piece[n:]
				if announced {
					got += fmt.Sprint(m.left)
				}
				if complete {
					got += "."
				}
			}
		}
		if got != "2.0.1." {
			t.Fatalf("pieces of %d bytes: got %q", size, got)
		}
	}
}
