// Package osproc asks processes to exit, on every operating system. Unix has SIGTERM for that. Windows has no
// such signal, so the programs of dialkv wait for a named event there.
package osproc

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// NotifyContext returns a context that is canceled by Ctrl-C, SIGTERM and [Terminate]. A program calls it once.
func NotifyContext(parent context.Context) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(untilTerminated(parent), os.Interrupt, syscall.SIGTERM)
}
