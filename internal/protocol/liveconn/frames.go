package liveconn

import (
	"encoding/binary"
	"time"
)

// Framing describes the frames of a protocol. Its ping and its receipt are frames that every peer accepts.
type Framing struct {
	// preface is the number of bytes that the dialer sends before its first frame.
	preface int
	// header is the size of a frame before its payload.
	header int
	// parse returns the size of a frame's payload, and whether the next frame continues this one.
	parse func(header []byte) (size int, continued bool)

	ping, receipt string
	// blindWait is added to the timeout for a peer that sends no receipts, because a ping may wait behind data.
	blindWait time.Duration
}

// HTTP2 is the framing of gRPC (RFC 9113). The ping is an empty SETTINGS frame, which must be acknowledged, because
// servers limit the rate of PING frames. The receipt is a WINDOW_UPDATE of one byte for the connection.
var HTTP2 = &Framing{
	preface: 24, header: 9, blindWait: 10 * time.Second,
	ping:    "\x00\x00\x00\x04\x00\x00\x00\x00\x00",
	receipt: "\x00\x00\x04\x08\x00\x00\x00\x00\x00\x00\x00\x00\x01",
	parse: func(h []byte) (int, bool) {
		const headers, continuation, endHeaders = 1, 9, 4
		return int(binary.BigEndian.Uint32(h) >> 8), (h[3] == headers || h[3] == continuation) && h[4]&endHeaders == 0
	},
}

// Calls is the framing of calls between nodes. An empty request gets an empty response, which the caller ignores.
var Calls = &Framing{
	header: 4, ping: "\x00\x00\x00\x00", receipt: "\x00\x00\x00\x00",
	parse: func(h []byte) (int, bool) { return int(min(binary.BigEndian.Uint32(h), 1<<30)), false },
}

// scanner finds the ends of the frames in one direction of a connection.
type scanner struct {
	*Framing
	// start holds the first bytes of the current frame, which are enough to recognize a receipt.
	start [13]byte
	// seen is the number of bytes of the current frame that have passed. It is negative during the preface.
	seen int
	// size is that of the current frame's payload, or 0 before the end of its header.
	size      int
	continued bool
}

// inside reports whether the last bytes have ended where no other frame may be inserted.
func (s *scanner) inside() bool { return s.seen != 0 || s.continued }

// scan consumes the next bytes. It reports whether they have completed any frame, and any receipt.
func (s *scanner) scan(b []byte) (frame, receipt bool) {
	if s.seen < 0 {
		n := min(-s.seen, len(b))
		s.seen, s.continued, b = s.seen+n, true, b[n:]
	}
	for len(b) > 0 {
		n := min(s.header+s.size-s.seen, len(b))
		copy(s.start[min(s.seen, len(s.start)):], b[:n])
		if s.seen, b = s.seen+n, b[n:]; s.seen == s.header {
			s.size, s.continued = s.parse(s.start[:])
		}
		if s.seen == s.header+s.size {
			receipt = receipt || s.seen == len(s.receipt) && string(s.start[:s.seen]) == s.receipt
			frame, s.seen, s.size = true, 0, 0
		}
	}
	return frame, receipt
}
