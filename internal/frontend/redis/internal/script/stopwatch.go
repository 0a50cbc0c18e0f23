package script

import (
	"runtime"
	"time"
)

// timeSlice is how long a script runs at a time. Go's scheduler would allow 10 ms, so each step of another request could
// wait for that times the number of scripts.
const timeSlice = 250 * time.Microsecond

// stopwatch adds up the processor time of one goroutine. The zero value is stopped.
//
// Go has no such clock for goroutines. So a running stopwatch locks its goroutine to a thread, and reads the
// clock of that thread. The goroutine must call Stop before it ends.
type stopwatch struct {
	running     bool
	used        time.Duration // before the last start
	started     time.Time
	threadStart time.Duration
}

// Start starts or resumes the stopwatch, unless it is running.
func (s *stopwatch) Start() {
	if !s.running {
		runtime.LockOSThread()
		s.running, s.started, s.threadStart = true, time.Now(), threadTime()
	}
}

// Stop pauses the stopwatch, and reports whether it was running.
func (s *stopwatch) Stop() bool {
	if !s.running {
		return false
	}
	s.running = false
	s.used += threadTime() - s.threadStart
	runtime.UnlockOSThread()
	return true
}

// Exceeds reports whether the measured time is above the limit. After each timeSlice it reads the clock of the thread,
// and lets other goroutines run.
func (s *stopwatch) Exceeds(limit time.Duration) bool {
	if s.running && time.Since(s.started) > timeSlice {
		s.Stop()
		runtime.Gosched()
		s.Start()
	}
	return s.used > limit
}
