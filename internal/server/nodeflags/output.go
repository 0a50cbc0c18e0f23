package nodeflags

import (
	"bytes"
	"io"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/go-logr/stdr"
	"go.opentelemetry.io/otel"
	"google.golang.org/grpc/grpclog"
)

const (
	// maxBacklog is how many bytes of lines wait for a reader that is behind.
	maxBacklog = 1 << 20
	// writeWait limits how long a caller waits for its line. The wait lets the line arrive before a crash.
	writeWait = 10 * time.Millisecond
	// Flush waits backlogWait for all lines, and then lastLinesWait for the last lastLines bytes of them.
	backlogWait   = time.Second
	lastLinesWait = 2 * time.Second
	lastLines     = 16 << 10
)

// Output writes lines to a stream whose reader may be slow, stuck or gone, without holding up its callers. It drops
// the lines that cannot be written, and the oldest ones if too many wait. A warning with their number takes their
// place as soon as the stream accepts it. Output is safe for concurrent use.
type Output struct {
	stream  io.Writer
	dropped atomic.Uint64

	mu      sync.Mutex
	lines   [][]byte      // oldest first
	size    int           // of lines, in bytes
	drained chan struct{} // closed when drain has ended; nil if it does not run

	// Only drain uses these.
	reported uint64 // how many of the dropped lines warnings have counted
	torn     bool   // the stream ends in the middle of a line
}

// NewOutput returns an Output for a stream. Call Flush before the process exits.
func NewOutput(stream io.Writer) *Output { return &Output{stream: stream} }

// Write queues a line, and never fails. Unless the reader is behind, it waits a moment for the line to be written.
func (o *Output) Write(line []byte) (int, error) {
	o.mu.Lock()
	o.lines, o.size = append(o.lines, bytes.Clone(line)), o.size+len(line)
	o.trimLocked(maxBacklog)
	idle := o.drained == nil
	if idle {
		o.drained = make(chan struct{})
		go o.drain()
	}
	o.mu.Unlock()
	if idle {
		o.wait(writeWait)
	}
	return len(line), nil
}

// Dropped returns how many lines were dropped.
func (o *Output) Dropped() uint64 { return o.dropped.Load() }

// Flush waits a few seconds at most for the queued lines to be written. A slow reader gets only the last ones,
// which say why the process ends.
func (o *Output) Flush() {
	o.wait(backlogWait)
	o.mu.Lock()
	o.trimLocked(lastLines)
	o.mu.Unlock()
	o.wait(lastLinesWait)
}

// trimLocked drops the oldest lines until the others have at most limit bytes, or only one is left.
func (o *Output) trimLocked(limit int) {
	for o.size > limit && len(o.lines) > 1 {
		o.popLocked()
		o.dropped.Add(1)
	}
}

func (o *Output) popLocked() []byte {
	line := o.lines[0]
	o.lines[0] = nil
	o.lines, o.size = o.lines[1:], o.size-len(line)
	return line
}

// wait returns when no line is left to write, or after limit.
func (o *Output) wait(limit time.Duration) {
	o.mu.Lock()
	drained := o.drained
	o.mu.Unlock()
	if drained != nil {
		select {
		case <-drained:
		case <-time.After(limit):
		}
	}
}

// drain writes lines until none is queued.
func (o *Output) drain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.lines) > 0 {
		line, dropped := o.popLocked(), o.dropped.Load()
		o.mu.Unlock()
		if !o.reportDropped(dropped) || !o.send(line) {
			o.dropped.Add(1)
		}
		o.mu.Lock()
	}
	close(o.drained)
	o.drained = nil
}

// reportDropped writes a warning if lines were dropped since the last one. It returns false if that write fails.
func (o *Output) reportDropped(total uint64) bool {
	if total == o.reported {
		return true
	}
	var warning bytes.Buffer
	newLogger(&warning, slog.LevelWarn).Warn("lines of this log were dropped, because they were not read or could not be written", "lines", total-o.reported)
	if !o.send(warning.Bytes()) {
		return false
	}
	o.reported = total
	return true
}

// send writes a line to the stream, and reports whether that has succeeded.
func (o *Output) send(line []byte) bool {
	if o.torn {
		line = append([]byte{'\n'}, line...)
	}
	n, err := o.stream.Write(line)
	if n > 0 {
		o.torn = line[n-1] != '\n'
	}
	return err == nil
}

func newLogger(w io.Writer, level slog.Level) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: level}))
}

// Go does not define these signals for WebAssembly.
const sighup, sigpipe = syscall.Signal(1), syscall.Signal(13)

// detachProcess makes the whole process independent of the readers of its output. It ignores the signals that say
// that they are gone, and redirects the libraries that would write to os.Stderr themselves. It does nothing unless
// stderr is that of the process.
func detachProcess(stderr *Output, getenv func(string) string) {
	if stderr.stream != os.Stderr {
		return
	}
	signal.Ignore(sighup, sigpipe)
	log.SetOutput(stderr) // also the default of package slog
	otel.SetLogger(stdr.New(log.Default()))

	info, warnings, failures := io.Discard, io.Discard, io.Discard // each also gets the more severe levels
	switch getenv("GRPC_GO_LOG_SEVERITY_LEVEL") {
	case "info", "INFO":
		info = stderr
	case "warning", "WARNING":
		warnings = stderr
	default:
		failures = stderr
	}
	verbosity, _ := strconv.Atoi(getenv("GRPC_GO_LOG_VERBOSITY_LEVEL")) // 0 is the default
	grpclog.SetLoggerV2(grpclog.NewLoggerV2WithVerbosity(info, warnings, failures, verbosity))
}
