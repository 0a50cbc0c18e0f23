package link

import (
	"context"
	"sync"
	"time"
)

const (
	// freeFailures is how many dials in a row may fail before further ones are limited.
	freeFailures = 4
	// redialPause is the least time between two limited dials.
	redialPause = 500 * time.Millisecond
)

// outages limits the dials to nodes that cannot be reached. Each group retries by itself, so without a
// limit the dials would grow with the number of groups. The zero value is ready for use.
type outages struct {
	mu sync.Mutex
	of map[destination]*outage
}

// destination includes the kind because gossip has an address of its own.
type destination struct {
	node string
	kind Kind
}

// outage describes the dials to a destination that have failed since the last connection with its node.
type outage struct {
	failures int
	err      error         // of the last one
	retryAt  time.Time     // until then, dials return err
	probing  chan struct{} // closed when the only dial in progress ends; nil if there is none
}

func (o *outage) endProbe() {
	if o.probing != nil {
		close(o.probing)
		o.probing = nil
	}
}

// dial calls connect, unless the last dials have failed. Then only one caller at a time does so, at most
// every redialPause. The others wait for it, or return the last error during the pause.
func (s *outages) dial(ctx context.Context, to destination, connect func() (ownedConn, error)) (ownedConn, error) {
	probed, err := s.admit(ctx, to)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	c, err := connect()
	s.mu.Lock()
	defer s.mu.Unlock()
	if probed != nil {
		probed.endProbe()
	}
	if err == nil {
		return c, nil // the endpoint has called end
	}
	if s.of == nil {
		s.of = make(map[destination]*outage)
	}
	if s.of[to] == nil {
		s.of[to] = new(outage)
	}
	o := s.of[to]
	o.failures++
	if ctx.Err() == nil { // one caller's deadline is no error for the others
		o.err, o.retryAt = err, began.Add(redialPause)
	}
	return nil, err
}

// admit waits until the caller may dial. It returns the outage that the caller probes, or nil if dials
// are not limited.
func (s *outages) admit(ctx context.Context, to destination) (*outage, error) {
	for {
		s.mu.Lock()
		o := s.of[to]
		switch {
		case o == nil || o.failures < freeFailures:
			s.mu.Unlock()
			return nil, nil
		case time.Now().Before(o.retryAt):
			defer s.mu.Unlock()
			return nil, o.err
		case o.probing == nil:
			defer s.mu.Unlock()
			o.probing = make(chan struct{})
			return o, nil
		}
		probing := o.probing
		s.mu.Unlock()
		select {
		case <-probing:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// end lifts the limits for a node. It is called for each connection to or from it. A node that starts
// connects to all that it knows, so they need not wait for the end of a pause.
func (s *outages) end(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for kind := Raft; kind.stream(); kind++ {
		if o := s.of[destination{node, kind}]; o != nil {
			o.endProbe()
			delete(s.of, destination{node, kind})
		}
	}
}
