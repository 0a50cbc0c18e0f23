package cli

import (
	"io"
	"time"
)

// ProgressEvery returns a function like Progress that prints at most once in an interval. It is silent for
// the first interval, so that a short command prints nothing. It is not safe for concurrent use.
func (ui *Console) ProgressEvery(interval time.Duration) func(format string, args ...any) {
	last := time.Now()
	return func(format string, args ...any) {
		if time.Since(last) >= interval {
			last = time.Now()
			ui.Progress(format, args...)
		}
	}
}

// ProgressOnChange returns a function that prints a state unless it is the one that it printed last.
func (ui *Console) ProgressOnChange() func(state string) {
	last := ""
	return func(state string) {
		if state != last {
			last = state
			ui.Progress("%s", state)
		}
	}
}

// NewMeter returns a writer that counts bytes, and prints their number as progress once a second. It never fails.
func (ui *Console) NewMeter() io.Writer { return &meter{report: ui.ProgressEvery(time.Second)} }

type meter struct {
	report func(format string, args ...any)
	bytes  int64
}

func (m *meter) Write(b []byte) (int, error) {
	m.bytes += int64(len(b))
	m.report("%.1f MiB", float64(m.bytes)/(1<<20))
	return len(b), nil
}

// MeteredFile is a file whose reads are copied to a meter.
type MeteredFile struct {
	io.ReadSeeker
	Meter io.Writer
}

func (f *MeteredFile) Read(b []byte) (int, error) { return io.TeeReader(f.ReadSeeker, f.Meter).Read(b) }
