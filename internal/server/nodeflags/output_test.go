package nodeflags

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// stream records what is written to it. accept decides how many bytes of a write are taken, and may block.
type stream struct {
	accept func(line []byte) (int, error)

	mu   sync.Mutex
	text strings.Builder
}

func (s *stream) Write(line []byte) (int, error) {
	n, err := s.accept(line)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text.Write(line[:n])
	return n, err
}

var dropWarning = regexp.MustCompile(`time=\S+ level=WARN msg="lines of this log were dropped.*" lines=`)

// String returns the text, with each warning shortened to "dropped N".
func (s *stream) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return dropWarning.ReplaceAllString(s.text.String(), "dropped ")
}

// stuckUntil returns a stream that accepts nothing until resume is closed.
func stuckUntil(resume <-chan struct{}) *stream {
	return &stream{accept: func(line []byte) (int, error) { <-resume; return len(line), nil }}
}

// writeNumbered writes lines of 1 KiB with the numbers from 0 to n-1.
func writeNumbered(out *Output, n int) {
	for i := range n {
		fmt.Fprintf(out, "%1023d\n", i)
	}
}

// checkNumbered checks that each line of writeNumbered has arrived in order, or is counted by a warning in its place.
// It returns the number of dropped lines.
func checkNumbered(t *testing.T, s *stream, n int) (dropped int) {
	t.Helper()
	next := 0
	for line := range strings.Lines(s.String()) {
		text, isWarning := strings.CutPrefix(strings.TrimSpace(line), "dropped ")
		switch number, err := strconv.Atoi(text); {
		case err != nil, !isWarning && number != next:
			t.Fatalf("got %q in place of line %d", text, next)
		case isWarning:
			next, dropped = next+number, dropped+number
		default:
			next++
		}
	}
	if next != n {
		t.Errorf("%d of %d lines have arrived or were counted", next, n)
	}
	return dropped
}

func TestLineIsWrittenBeforeWriteReturns(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &stream{accept: func(line []byte) (int, error) { time.Sleep(time.Millisecond); return len(line), nil }}
		fmt.Fprintln(NewOutput(s), "before a crash")
		if got := s.String(); got != "before a crash\n" {
			t.Errorf("got %q", got)
		}
	})
}

func TestStuckReaderLosesTheOldestLines(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		const lines, kept = 3000, 1 + maxBacklog>>10 // one is being written
		resume := make(chan struct{})
		s, began := stuckUntil(resume), time.Now()
		out := NewOutput(s)
		writeNumbered(out, lines)
		if took := time.Since(began); took > writeWait || out.Dropped() != lines-kept {
			t.Errorf("the writes took %v, and %d were dropped", took, out.Dropped())
		}
		close(resume)
		synctest.Wait()
		if dropped := checkNumbered(t, s, lines); dropped != lines-kept {
			t.Errorf("the log reports %d dropped lines", dropped)
		}
	})
}

func TestFailedWritesAreReportedWithTheNextLine(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		room := len("one\ntw")
		s := &stream{accept: func(line []byte) (n int, err error) {
			if n = min(room, len(line)); n < len(line) {
				err = syscall.ENOSPC
			}
			room -= n
			return n, err
		}}
		out := NewOutput(s)
		for _, line := range []string{"one", "two", "three"} {
			fmt.Fprintln(out, line)
		}
		room = 1 << 10
		fmt.Fprintln(out, "four")
		fmt.Fprintln(out, "five")
		if got, want := s.String(), "one\ntw\ndropped 2\nfour\nfive\n"; got != want || out.Dropped() != 2 {
			t.Errorf("got %q and %d dropped lines, want %q", got, out.Dropped(), want)
		}
	})
}

func TestSlowReaderGetsTheLastLinesBeforeAnExit(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &stream{accept: func(line []byte) (int, error) { time.Sleep(50 * time.Millisecond); return len(line), nil }}
		out := NewOutput(s)
		writeNumbered(out, 1000)
		out.Flush()
		checkNumbered(t, s, 1000)
		if !strings.HasSuffix(s.String(), " 999\n") {
			t.Error("the last line has not arrived")
		}
	})
}

func TestStuckReaderDoesNotPreventAnExit(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		resume := make(chan struct{})
		defer close(resume)
		out, began := NewOutput(stuckUntil(resume)), time.Now()
		writeNumbered(out, 10)
		out.Flush()
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("it took %v", took)
		}
	})
}
