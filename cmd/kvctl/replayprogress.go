package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/store"
)

// logInterval is the time between two lines of progress if stderr is not a terminal.
const logInterval = 5 * time.Second

// countingFile is a file that counts the bytes that were read from it. Other goroutines may call
// status.
type countingFile struct {
	file  io.Reader
	size  int64 // 0 for a pipe
	read  atomic.Int64
	ended atomic.Bool
}

func newCountingFile(f *os.File) *countingFile {
	c := &countingFile{file: f}
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
		c.size = info.Size()
	}
	return c
}

func (c *countingFile) Read(b []byte) (int, error) {
	n, err := c.file.Read(b)
	c.read.Add(int64(n))
	if err != nil {
		c.ended.Store(true)
	}
	return n, err
}

// status describes the phase of a check that reads the file and then searches for at most timeout.
func (c *countingFile) status(timeout time.Duration) string {
	const megabyte = 1e6
	switch read := float64(c.read.Load()) / megabyte; {
	case c.ended.Load():
		return fmt.Sprintf("checking; the search for each claim ends after %v (--timeout)", timeout)
	case c.size > 0:
		return fmt.Sprintf("reading, %.0f of %.0f MB", read, float64(c.size)/megabyte)
	default:
		return fmt.Sprintf("reading, %.0f MB", read)
	}
}

// await waits until done is closed, and shows status meanwhile: on a terminal in one line that is
// updated every second, and otherwise in a new line every logInterval. It returns Canceled as soon
// as ctx ends.
func (a *app) await(ctx context.Context, done <-chan struct{}, status func() string) error {
	interval, line, erase := logInterval, "%3.0f s  %s\n", ""
	if terminal(a.err) {
		interval, line, erase = time.Second, "\r%3.0f s  %s\x1b[K", "\r\x1b[K"
	}
	defer fmt.Fprint(a.err, erase)
	began, tick := time.Now(), time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return &store.Error{Code: store.Canceled, Msg: "the check was interrupted and has no verdict", Cause: context.Cause(ctx)}
		case <-tick.C:
			fmt.Fprintf(a.err, line, time.Since(began).Seconds(), status())
		}
	}
}
