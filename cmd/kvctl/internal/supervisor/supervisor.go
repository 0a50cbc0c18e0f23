//go:build unix || windows

package supervisor

import (
	"context"
	"syscall"
	"time"

	"github.com/dialkv/dialkv/internal/sys/realtime"
)

// pollInterval is the interval of the checks whether the work has ended.
const pollInterval = 50 * time.Millisecond

// supervisor runs a command, and ends it with all processes that it has started.
type supervisor struct {
	orders <-chan Order // closed when the holder has ended
	tell   func(Report) // sends a report to the holder
	exited <-chan int   // the exit status of the command
	work   family

	lease   Order // the last renewal, and when it arrived
	heard   time.Time
	stopped time.Time // when the work was asked to end, or zero
	report  Report
}

// run returns when the command has ended, and the processes that it started have ended or may go
// on.
func (s *supervisor) run(ctx context.Context) {
	asked := ctx.Done()
	for s.stopped.IsZero() {
		select {
		case o, ok := <-s.orders:
			if o.Leave {
				return
			}
			s.hear(o, ok)
		case <-asked:
			s.stop()
		case s.report.Status = <-s.exited:
			s.exited = nil
			switch {
			case s.work.refresh() == 0:
				return
			case s.report.Status > 128: // ended by a signal, so it did not leave them running on purpose
				s.stop()
			default:
				s.tell(Report{Status: s.report.Status, Left: true}) // the holder answers with an order
			}
		case <-time.After(min(max(s.lease.Term-s.age(), 0), time.Second)): // timers do not advance while the machine is suspended
		}
		if s.age() >= s.lease.Term {
			s.report.Expired = true
			s.stop()
		}
		s.work.track()
	}
	s.end()
}

func (s *supervisor) hear(o Order, ok bool) {
	switch {
	case !ok:
		s.orders = nil
		s.stop()
	case o.Stop:
		s.stop()
	case !o.Leave:
		s.lease, s.heard = o, time.Now()
	}
}

func (s *supervisor) stop() {
	if s.stopped.IsZero() {
		s.stopped = time.Now()
	}
}

// age returns the time since the last renewal was sent. Sent comes from another process and has no
// monotonic clock reading, so it is wrong if the wall clock was set back. The time since the
// renewal arrived is then a lower limit.
func (s *supervisor) age() time.Duration {
	now := time.Now()
	return max(realtime.Elapsed(s.heard, now), realtime.Elapsed(s.lease.Sent, now))
}

// end asks all processes to end, and returns when they have ended. It kills those that remain after
// EndTimeout, or earlier if the lease ends earlier.
func (s *supervisor) end() {
	s.work.refresh()
	for sig := syscall.SIGTERM; s.work.refresh() > 0; {
		if s.age() >= s.lease.Kill || time.Since(s.stopped) >= EndTimeout {
			sig = syscall.SIGKILL
		}
		s.work.signal(sig)
		select {
		case o, ok := <-s.orders:
			s.hear(o, ok)
		case <-time.After(pollInterval):
		}
	}
	if s.exited != nil {
		s.report.Status = <-s.exited
	}
}
