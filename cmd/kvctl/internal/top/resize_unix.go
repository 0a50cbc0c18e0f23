//go:build unix

package top

import (
	"os"
	"os/signal"
	"syscall"
)

// resizes returns a channel that receives a signal when the size of the terminal changes, until
// stop is called.
func resizes() (c chan os.Signal, stop func()) {
	c = make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGWINCH)
	return c, func() { signal.Stop(c) }
}
