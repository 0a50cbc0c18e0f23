// Package multiplex lets many requests share one connection: those of a client to a node, which
// are messages of one gRPC stream, and those of a node to another, which are frames on a TCP
// connection. Each request has a number, and its answer has the same number.
package multiplex

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/dialkv/dialkv/internal/protocol"
)

// Transport carries the messages of a stream in both directions. One goroutine at a time sends,
// and one receives.
type Transport interface {
	// Send sends messages, as one if there are several, and frees them. If it fails, the stream
	// is broken, and Receive returns the reason.
	Send(protocol.Batch) error
	// Receive waits for messages. It may use the memory of the list that it is given.
	Receive(*protocol.Frames) error
}

// GRPC is a Transport over either end of a gRPC stream whose codec is protocol.Codec.
type GRPC struct {
	Stream interface {
		SendMsg(m any) error
		RecvMsg(m any) error
	}
}

func (g GRPC) Send(batch protocol.Batch) error   { return g.Stream.SendMsg(batch) }
func (g GRPC) Receive(in *protocol.Frames) error { return g.Stream.RecvMsg(in) }

// errClosed is no io.EOF, because nobody reads the answers any more.
var errClosed = errors.New("the connection was closed")

// Frames is a Transport over a connection between two nodes. It has no timeouts: the calling node closes a silent
// connection (see package liveconn), and TCP ends the other side.
type Frames struct {
	conn net.Conn
	in   *bufio.Reader
	open func([]byte) (protocol.Frame, error)
}

// Calls returns the transport of the node that calls.
func Calls(conn net.Conn) Frames {
	return Frames{conn: conn, in: bufio.NewReader(conn), open: protocol.FrameOfCallAnswer}
}

// Callers returns the transport of the node that is called.
func Callers(conn net.Conn) Frames {
	return Frames{conn: conn, in: bufio.NewReader(conn), open: protocol.FrameOfCall}
}

// Send sends frames with one write. If that fails, it closes the connection, because a part of a
// frame may have been written.
func (f Frames) Send(batch protocol.Batch) error {
	_, err := f.conn.Write(batch.Frames())
	batch.Free()
	if err != nil {
		_ = f.conn.Close()
	}
	return err
}

// Receive waits for a frame, and takes with it those that have arrived whole.
func (f Frames) Receive(in *protocol.Frames) error {
	in.List, in.Batches = in.List[:0], true
	for {
		head, err := f.in.Peek(protocol.FrameHead)
		if errors.Is(err, io.EOF) {
			return errClosed
		}
		if err != nil {
			return err
		}
		size := int(binary.BigEndian.Uint32(head))
		if size > protocol.MaxMessage {
			return fmt.Errorf("multiplex: a frame of %d bytes, the limit is %d", size, protocol.MaxMessage)
		}
		if len(in.List) > 0 && f.in.Buffered() < protocol.FrameHead+size {
			return nil
		}
		_, _ = f.in.Discard(protocol.FrameHead)
		b := make([]byte, size)
		if _, err := io.ReadFull(f.in, b); err != nil {
			return err
		}
		frame, err := f.open(b)
		if err != nil {
			return err
		}
		in.List = append(in.List, frame)
		if f.in.Buffered() < protocol.FrameHead {
			return nil
		}
	}
}
