package transport

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// WatchSilence is how long a stream may be silent before it ends. A node without changes sends a
// progress notice every second.
const WatchSilence = 5 * time.Second

var watchDesc = grpc.StreamDesc{StreamName: "Watch", ServerStreams: true}

// WatchStream is the stream of one watch from a node.
type WatchStream struct {
	grpc.ClientStream
	Close context.CancelFunc // ends the stream
	quiet *time.Timer
}

// OpenWatch opens a stream and waits until the watch is established. ctx limits that, and life the
// duration of the stream.
func (cc *Conn) OpenWatch(life, ctx context.Context, method string, r *kvpb.WatchRequest) (*WatchStream, Reach, error) {
	r.User = protocol.UserOf(life)
	life, end := context.WithCancel(life)
	inTime := context.AfterFunc(ctx, end)
	raw, err := cc.NewStream(life, &watchDesc, method)
	if err != nil {
		end()
		return nil, Unsent, cc.Unreachable(err)
	}
	s := &WatchStream{ClientStream: raw, Close: end, quiet: time.AfterFunc(WatchSilence, end)}
	came, err := s.begin(r)
	if !inTime() && err == nil {
		err = store.Expired(ctx, "the watch to begin")
	}
	if err != nil {
		end()
		return nil, came, err
	}
	return s, came, nil
}

// begin sends the request and waits for the first message, which has no events.
func (s *WatchStream) begin(r *kvpb.WatchRequest) (Reach, error) {
	if err := s.SendMsg(r); err != nil && !errors.Is(err, io.EOF) {
		return Unanswered, protocol.FromStatus(err)
	}
	_ = s.CloseSend() // never fails: RecvMsg returns the reason
	first, err := s.Receive()
	if err != nil {
		return Unanswered, err
	}
	if _, err = protocol.FromChange(first); err == nil && first.GetKeyspaceId() != r.GetKeyspaceId() {
		// A node that serves calls of clients with Config.At finds the keyspace by its name.
		err = &store.Error{Code: store.NoSuchKeyspace, Op: "watch", Keyspace: r.GetKeyspace(), Msg: "the keyspace was deleted, and another has its name now"}
	}
	return Answered, err
}

// Receive returns the next message. It fails if the node was silent for too long.
func (s *WatchStream) Receive() (*kvpb.WatchResponse, error) {
	s.quiet.Reset(WatchSilence)
	defer s.quiet.Stop()
	r := new(kvpb.WatchResponse)
	switch err := s.RecvMsg(r); {
	case errors.Is(err, io.EOF):
		return nil, &store.Error{Code: store.Unavailable, Op: "watch", Msg: "the node ended the watch without a word"}
	case err != nil:
		return nil, protocol.FromStatus(err)
	}
	return r, nil
}
