package transport

import (
	"context"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

var feedDesc = grpc.StreamDesc{StreamName: "Feed", ClientStreams: true, ServerStreams: true}

// FeedStream is the stream that several watches of a group share. One goroutine may send requests while another
// receives.
type FeedStream struct {
	stream
	first *kvpb.FeedResponse // until Receive has returned it
}

// OpenFeed is like OpenWatch. The first message is left for Receive, unless it is an error of the whole feed.
func (cc *Conn) OpenFeed(life, ctx context.Context, open *kvpb.FeedOpen) (*FeedStream, Reach, error) {
	open.Position.User = protocol.UserOf(life)
	s := new(FeedStream)
	came, err := s.open(life, ctx, cc, &feedDesc, kvpb.KV_Feed_FullMethodName, func() (Reach, error) {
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
