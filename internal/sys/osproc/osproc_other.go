//go:build !windows

package osproc

import (
	"context"
	"os"
	"syscall"
)

// Terminate asks a process to exit, with SIGTERM.
func Terminate(p *os.Process) error { return p.Signal(syscall.SIGTERM) }

func untilTerminated(parent context.Context) context.Context { return parent }
