package maelstrom

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/store"
)

// Config configures the node of a process.
type Config struct {
	Workload string // one of Workloads
	// Level is the level of reads. The default is strong for lin-kv and causal for the others. With
	// a weaker level than the checker of a workload expects, the check fails.
	Level string
	// Timeout limits a request; it is 800 ms if zero. Maelstrom's clients give up after a second or
	// later. If a node answers a client that has gone, Maelstrom stops reading from that node.
	Timeout time.Duration

	In       io.Reader
	Out, Log io.Writer
}

const (
	DefaultTimeout = 800 * time.Millisecond
	// MaxTimeout is the shortest time that a client of Maelstrom waits.
	MaxTimeout = time.Second
	// initWait limits how long init may take. Maelstrom waits 10 s.
	initWait = 9 * time.Second
	// maxRequests limits the requests in progress. Further ones get codeUnavailable.
	maxRequests = 1024
)

// Serve runs the node of a process until its input or ctx ends. It returns store.Invalid for an
// invalid configuration, and TooLarge for a line of more than MaxLine bytes.
func Serve(ctx context.Context, cfg Config) error {
	cfg.Timeout = cmp.Or(cfg.Timeout, DefaultTimeout)
	if cfg.Timeout < 0 || cfg.Timeout >= MaxTimeout {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the timeout is %s, it must be above 0 and below %s", cfg.Timeout, MaxTimeout), Try: "--timeout " + DefaultTimeout.String()}
	}
	w, err := findWorkload(cfg.Workload)
	if err != nil {
		return err
	}
	level := w.level
	if cfg.Level != "" {
		if level, err = store.ParseLevel(cfg.Level); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &server{cfg: cfg, workload: w, level: level, out: &writer{out: cfg.Out}, slots: make(chan struct{}, maxRequests)}
	return s.run(ctx)
}

// server serves the messages of one process. A single goroutine calls take.
type server struct {
	cfg      Config
	workload *workload
	level    store.Level
	out      *writer
	slots    chan struct{}

	member *member // nil before init; used only by the goroutine of take
	ready  atomic.Bool
}

func (s *server) run(ctx context.Context) error {
	lines, over := make(chan message), make(chan error, 1)
	go func() {
		over <- read(s.cfg.In, func(m message) {
			select {
			case lines <- m:
			case <-ctx.Done():
			}
		}, s.log)
	}()
	var ended <-chan error
	defer func() {
		if s.member != nil {
			s.member.stop()
		}
	}()
	for {
		select {
		case m := <-lines:
			if err := s.take(ctx, m); err != nil {
				s.log(err)
			}
			if s.member != nil {
				ended = s.member.ended
			}
		case err := <-over:
			return err
		case err := <-ended:
			return errors.Join(errors.New("the node has stopped"), err)
		case <-ctx.Done():
			return nil
		}
	}
}

func (s *server) log(err error) { fmt.Fprintln(s.cfg.Log, err) }

// take handles one message. It returns an error if no reply is possible.
func (s *server) take(ctx context.Context, m message) error {
	var h head
	if err := json.Unmarshal(m.Body, &h); err != nil {
		return fmt.Errorf("cannot decode a body from %s: %w", m.Src, err)
	}
	switch {
	case h.Type == frameType:
		var f frameBody
		if err := json.Unmarshal(m.Body, &f); err != nil {
			return fmt.Errorf("cannot decode a frame from %s: %w", m.Src, err)
		}
		if s.member == nil {
			return nil // the sender repeats it
		}
		return s.member.carrier.Deliver(m.Src, f.Data)
	case h.MsgID == nil:
		return fmt.Errorf("a %q from %s has no msg_id, so no reply is possible", h.Type, m.Src)
	case h.Type == "init":
		s.begin(ctx, m, *h.MsgID)
	case s.member == nil:
		s.reply(m, *h.MsgID, failure(codeUnavailable, "this node has not received its init"))
	default:
		s.request(ctx, m, h)
	}
	return nil
}

// reply answers a request.
func (s *server) reply(m message, msgID int64, a answer) {
	a["in_reply_to"] = msgID
	s.out.write(m.Dest, m.Src, a)
}

// request carries out a request in the background and replies when it is done.
func (s *server) request(ctx context.Context, m message, h head) {
	do, known := s.workload.requests[h.Type]
	switch {
	case h.Type == "topology": // the neighbours of each node, which are not needed here
		s.reply(m, *h.MsgID, answer{"type": "topology_ok"})
		return
	case !known:
		s.reply(m, *h.MsgID, failure(codeNotSupported, fmt.Sprintf("workload %s has no %q", s.workload.name, h.Type)))
		return
	case !s.ready.Load():
		s.reply(m, *h.MsgID, failure(codeUnavailable, "the cluster is not ready"))
		return
	}
	select {
	case s.slots <- struct{}{}:
	default:
		s.reply(m, *h.MsgID, failure(codeUnavailable, fmt.Sprintf("%d requests are in progress, which is the limit", maxRequests)))
		return
	}
	member := s.member
	go func() {
		defer func() { <-s.slots }()
		ctx, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
		defer cancel()
		a, err := do(ctx, member.keyspace, m.Body, member.at)
		if err != nil {
			a = failed(err)
		}
		s.reply(m, *h.MsgID, a)
	}()
}
