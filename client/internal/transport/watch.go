package transport

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// WatchSilence is how long a stream may be silent before it ends. A node without changes sends a
// progress notice every second. The stream lasts longer while its connection is busy with a transfer.
const WatchSilence = 5 * time.Second

// watchLate is the silence after which a progress notice is overdue.
const watchLate = 2 * time.Second

var watchDesc = grpc.StreamDesc{StreamName: "Watch", ServerStreams: true}

// stream is a stream of changes from a node.
type stream struct {
	grpc.ClientStream
	Close context.CancelFunc // ends the stream
	Conn  *Conn

	mu    sync.Mutex
	quiet *time.Timer // calls checkSilence
	// since is when the wait for the next message began. It is zero between waits.
	since time.Time
	// delayed is called while the next message waits for a transfer. It may be nil.
	delayed func()
}

// OnDelay sets a function that is called repeatedly while the next message waits for a transfer. It must not block.
func (s *stream) OnDelay(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delayed = f
}

// setWaiting starts or stops the wait for a message.
func (s *stream) setWaiting(waiting bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if waiting {
		s.since = time.Now()
		s.quiet.Reset(watchLate)
	} else {
		s.since = time.Time{}
		s.quiet.Stop()
	}
}

func (s *stream) checkSilence() {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.since.IsZero():
		return
	case s.Conn.Transfers.Delays(s.since) && !mutant.TimeWholeChanges:
		s.Conn.pool.WatchDelayed.All()
		if s.delayed != nil {
			s.delayed()
		}
	case time.Since(s.since) >= WatchSilence:
		s.Close()
		return
	}
	s.quiet.Reset(deadline.Poll)
}

// open opens the stream and calls begin, which exchanges the first messages. ctx limits that, and life the
// duration of the stream.
func (s *stream) open(life, ctx context.Context, cc *Conn, desc *grpc.StreamDesc, method string, begin func() (Reach, error)) (Reach, error) {
	life, end := context.WithCancel(life)
	inTime := context.AfterFunc(ctx, end)
	raw, err := cc.NewStream(life, desc, method)
	if err != nil {
		end()
		return Unsent, cc.Unreachable(err)
	}
	s.ClientStream, s.Close, s.Conn, s.quiet = raw, end, cc, time.AfterFunc(watchLate, s.checkSilence)
	defer deadline.ExtendWhile(ctx, cc.Transfers.Delays)()
	came, err := begin()
	if !inTime() && err == nil {
		err = contract.Expired(ctx, "the watch to begin")
	}
	if err != nil {
		end()
	}
	return came, err
}

// exchange sends a request and receives the next message.
func (s *stream) exchange(request, response proto.Message) error {
	if err := s.SendMsg(request); err != nil && !errors.Is(err, io.EOF) { // after io.EOF, RecvMsg returns the reason
		return protocol.FromStatus(err)
	}
	return s.receive(response)
}

func (s *stream) receive(m proto.Message) error {
	s.setWaiting(true)
	defer s.setWaiting(false)
	switch err := s.RecvMsg(m); {
	case errors.Is(err, io.EOF):
		return &store.Error{Code: store.Unavailable, Op: "watch", Msg: "the node closed the watch without giving a reason"}
	case err != nil:
		return protocol.FromStatus(err)
	}
	return nil
}

// WatchStream is the stream of one watch from a node.
type WatchStream struct{ stream }

// OpenWatch opens a stream and waits until the watch is established. ctx limits that, and life the
// duration of the stream.
func (cc *Conn) OpenWatch(life, ctx context.Context, method string, r *kvpb.WatchRequest) (*WatchStream, Reach, error) {
	r.User = protocol.UserOf(life)
	s := new(WatchStream)
	came, err := s.open(life, ctx, cc, &watchDesc, method, func() (Reach, error) { return s.begin(r) })
	if err != nil {
		return nil, came, err
	}
	return s, came, nil
}

// begin sends the request and waits for the first message, which has no events.
func (s *WatchStream) begin(r *kvpb.WatchRequest) (Reach, error) {
	first := new(kvpb.WatchResponse)
	if err := s.exchange(r, first); err != nil {
		return Unanswered, err
	}
	_, err := protocol.FromChange(first)
	if err == nil && first.GetKeyspaceId() != r.GetKeyspaceId() {
		// A node that serves calls of clients with Config.At finds the keyspace by its name.
		err = KeyspaceReplaced(r.GetKeyspace())
	}
	return Answered, err
}

// KeyspaceReplaced returns the error of a watch whose keyspace was deleted and created again.
func KeyspaceReplaced(name string) error {
	return &store.Error{Code: store.NoSuchKeyspace, Op: "watch", Keyspace: name, Msg: "the keyspace was deleted, and another has its name now"}
}

// Receive returns the next message. It fails if the node was silent for too long.
func (s *WatchStream) Receive() (*kvpb.WatchResponse, error) {
	r := new(kvpb.WatchResponse)
	return r, s.receive(r)
}

var feedDesc = grpc.StreamDesc{StreamName: "Feed", ClientStreams: true, ServerStreams: true}

// FeedStream is the stream that several watches of a group share. One goroutine may send requests while another
// receives.
type FeedStream struct {
	stream
	first *kvpb.FeedResponse // until Receive has returned it
}

// OpenFeed is like OpenWatch. The first message is left for Receive, unless it is an error of the whole feed.
func (cc *Conn) OpenFeed(life, ctx context.Context, method string, open *kvpb.FeedOpen) (*FeedStream, Reach, error) {
	open.Position.User = protocol.UserOf(life)
	s := new(FeedStream)
	came, err := s.open(life, ctx, cc, &feedDesc, method, func() (Reach, error) {
		first := new(kvpb.FeedResponse)
		if err := s.exchange(&kvpb.FeedRequest{Request: &kvpb.FeedRequest_Open{Open: open}}, first); err != nil {
			return Unanswered, err
		}
		if first.GetError() != nil && !first.GetDisband() {
			return Answered, protocol.FromError(first.GetError())
		}
		s.first = first
		return Answered, nil
	})
	if err != nil {
		return nil, came, err
	}
	return s, came, nil
}

// Receive returns the next message. It fails if the node was silent for too long.
func (s *FeedStream) Receive() (*kvpb.FeedResponse, error) {
	if r := s.first; r != nil {
		s.first = nil
		return r, nil
	}
	r := new(kvpb.FeedResponse)
	return r, s.receive(r)
}
