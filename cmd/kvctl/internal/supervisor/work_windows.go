package supervisor

import (
	"context"
	"errors"
	"os/exec"
	"syscall"

	"golang.org/x/sys/windows"

	"github.com/dialkv/dialkv/internal/sys/osproc"
	"github.com/dialkv/dialkv/store"
)

// Start starts the command under a supervisor. first is the first renewal. The supervisor is a goroutine,
// because Windows itself kills the work if the holder is killed. It cannot end the work of a suspended holder.
func Start(ctx context.Context, c Command, first Order) (*Work, error) {
	ctx = context.WithoutCancel(ctx) // the holder sends Stop
	work, err := newFamily()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, c.Args[0], c.Args[1:]...) // #nosec G204 -- running it is what the lock is for
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Env = c.Stdin, c.Stdout, c.Stderr, c.Env
	cmd.WaitDelay = pollInterval // if an output is not a file, processes left running may keep it open
	if err := startIn(work, cmd); err != nil {
		work.release()
		return nil, err
	}
	exited := make(chan int, 1)
	go func() {
		_ = cmd.Wait() // ProcessState has the exit status
		exited <- cmd.ProcessState.ExitCode()
	}()
	orders, done := make(chan Order), make(chan struct{})
	reports := make(chan Report, 2) // holds all reports, because the holder may be sending an order
	s := &supervisor{orders: orders, tell: func(r Report) { reports <- r }, exited: exited, work: work}
	s.hear(first, true)
	go func() {
		defer close(reports)
		defer close(done)
		s.run(ctx)
		work.release()
		s.tell(s.report)
	}()
	tell := func(o Order) {
		select {
		case orders <- o:
		case <-done:
		}
	}
	return &Work{Tell: tell, Reports: reports}, nil
}

// startIn starts a command in a family. The command is suspended until it is a member, so that no process
// that it starts is left out.
func startIn(f family, cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_SUSPENDED}
	if err := cmd.Start(); err != nil {
		return err
	}
	err := f.add(cmd.Process)
	if err == nil {
		err = osproc.Resume(cmd.Process.Pid)
	}
	if err != nil {
		return errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	return nil
}

// Run returns Unsupported: Windows needs no supervisor process.
func Run(context.Context, int, []string) error {
	return &store.Error{Code: store.Unsupported, Msg: "a supervisor process needs a Unix system", Try: "kvctl lock without --supervise"}
}
