package supervisor

import (
	"context"
	"os/exec"
	"syscall"

	"github.com/dialkv/dialkv/internal/sys/osproc"
)

// Run runs a command that has no lease, and so needs no supervisor process. It returns the exit status as a shell
// counts it, or an error if the command could not be started. When ctx ends, the command gets SIGTERM and, after
// EndTimeout, SIGKILL. Processes that it has started get no signal.
func (c Command) Run(ctx context.Context) (status int, err error) {
	cmd := exec.CommandContext(ctx, c.Args[0], c.Args[1:]...) // #nosec G204 -- the user has named it
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Env = c.Stdin, c.Stdout, c.Stderr, c.Env
	cmd.WaitDelay = EndTimeout
	cmd.Cancel = func() error { return osproc.Terminate(cmd.Process) }
	if err := cmd.Run(); cmd.ProcessState == nil {
		return 0, err
	}
	if s, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); ok && s.Signaled() {
		return 128 + int(s.Signal()), nil
	}
	return cmd.ProcessState.ExitCode(), nil
}
