package engine

import (
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/sys/oserr"
)

// A node that has stopped because its disk was full may find it still full at the next start.
// Pebble then writes to tables what is in the logs. If there is no space, it tries again at once,
// forever, and this cannot be canceled. So Pebble does not get the error: operations that find no
// space wait for it. This applies only to that one flush. Pebble holds no lock meanwhile, so
// virtual time can pass. Once the engine is open, a full disk fails it.

// again is the time between two attempts while the disk is full.
const again = 100 * time.Millisecond

// whenThereIsSpace calls do, and repeats it while the disk is full if the engine is patient.
func (e *Engine) whenThereIsSpace(do func() error) error {
	for {
		err := do()
		if !e.patient.Load() || !IsFull(err) {
			return err
		}
		e.full.Do(func() { e.cfg.OnFull(err) })
		<-time.After(again)
	}
}

// IsFull reports whether err means that a disk has no space left, or that a quota is used up.
func IsFull(err error) bool { return oserr.DiskFull(err) }

// patient is a file whose writes wait for space.
type patient struct {
	vfs.File
	e *Engine
}

func (p patient) Write(b []byte) (n int, err error) {
	err = p.e.whenThereIsSpace(func() error {
		more, err := p.File.Write(b[n:])
		n += more
		return err
	})
	return n, err
}
