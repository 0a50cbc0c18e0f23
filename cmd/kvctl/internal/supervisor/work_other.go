//go:build !unix

package supervisor

import (
	"context"
	"os/exec"
	"time"

	"github.com/dialkv/dialkv/store"
)

// Start starts the command. On this system it can end only the command itself, not the
// processes that the command has started, and only while kvctl runs.
func Start(ctx context.Context, c Command, first Order) (*Work, error) {
	cmd := exec.CommandContext(context.WithoutCancel(ctx), c.Args[0], c.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Env = c.Stdin, c.Stdout, c.Stderr, c.Env
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	reports := make(chan Report, 1)
	expired := time.AfterFunc(first.Term, func() { _ = cmd.Process.Kill() })
	go func() {
		defer close(reports)
		_ = cmd.Wait() // ProcessState has the exit status
		reports <- Report{Status: max(cmd.ProcessState.ExitCode(), 0), Expired: !expired.Stop()}
	}()
	return &Work{Reports: reports, Tell: func(o Order) {
		if o.Stop {
			_ = cmd.Process.Kill()
		} else if expired.Stop() {
			expired.Reset(o.Term - store.Elapsed(o.Sent, time.Now()))
		}
	}}, nil
}

// Run returns Unsupported: this system has no supervisor process.
func Run(context.Context, int, []string) error {
	return &store.Error{Code: store.Unsupported, Msg: "a supervisor needs a Unix system", Try: "kvctl lock without --supervise"}
}
