package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/supervisor"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// releaseTimeout is the time-out for releasing a lock or a leadership.
const releaseTimeout = 2 * time.Second

// holder acquires and holds a lock or a leadership, as the command line describes it.
type holder struct {
	access
	what     string // "lock" or "leadership"
	keyspace string
	name     string
	ttl      time.Duration
	command  []string // runs while it is held; if there is none, it is held until an interrupt
}

// holding is a lock or a leadership that was acquired.
type holding struct {
	keyspace *client.Keyspace
	fence    client.Fence
	lost     <-chan struct{}
	release  func(context.Context) error
}

// heldReply is printed when the lock or the leadership was acquired.
type heldReply struct {
	Outcome  store.Outcome `json:"outcome"`
	Name     string        `json:"name"`
	Fence    string        `json:"fence"`    // for --fence
	Revision uint64        `json:"revision"` // of the fence; it grows from holder to holder
}

// errLost is returned when a lock or a leadership may no longer be held. It has no store.Code,
// because no call has failed.
type errLost struct {
	what, name string
	rejection  error // set if the cluster no longer accepts the holder's credentials
}

func (e errLost) Error() string {
	text := "the " + e.what + " was lost: " + e.name
	if e.rejection != nil {
		text += "; it cannot be renewed: " + store.AsError(e.rejection).Why()
	}
	return text
}

// Advice returns the hint that cli.Advice prints.
func (e errLost) Advice() string {
	if e.rejection != nil {
		return cli.Advice(e.rejection)
	}
	return "the same command again, with a longer --ttl if the network is often interrupted; --fence protects data from late writes of an earlier holder"
}

func (h *holder) lost(rejection error) error { return errLost{h.what, h.name, rejection} }

func (h *holder) holderFlags(cmd *cobra.Command) {
	h.flags(cmd, 0, "how long to wait for it (default: no limit)")
	cmd.Flags().DurationVar(&h.ttl, "ttl", 10*time.Second, "how long it stays held after its holder has failed")
}

// words returns the n arguments before --, and stores the command after it. It returns Invalid for
// another number of arguments, and if an argument or a flag is invalid.
func (h *holder) words(cmd *cobra.Command, args []string, n int) ([]string, error) {
	if dash := cmd.ArgsLenAtDash(); dash >= 0 {
		args, h.command = args[:dash], args[dash:]
		if len(h.command) == 0 {
			return nil, cli.Invalid("there is no command after --", cmd.UseLine())
		}
	}
	if err := cli.RangeArgs(n, n)(cmd, args); err != nil {
		return nil, err
	}
	h.keyspace, h.name = args[0], args[1]
	if err := cmp.Or(contract.CheckName("keyspace", h.keyspace), contract.CheckTTL(h.ttl)); err != nil {
		return nil, err
	}
	return args, cmp.Or(checkCommand(h.command), h.checkTimeout(true))
}

// hold acquires the lock or the leadership, and holds it until the command has ended, it is lost,
// or ctx ends. Closing the terminal has the same effect as Ctrl-C.
func (h *holder) hold(ctx context.Context, acquire func(context.Context, *client.Keyspace, []client.Option) (holding, error)) error {
	interruptOnHangup(ctx)
	return h.enter(ctx, h.keyspace, func(_ *client.Client, k *client.Keyspace, opts []client.Option) error {
		said := slowly(h.ui, fmt.Sprintf("waiting for the %s %s", h.what, h.name))
		got, err := acquire(ctx, k, opts)
		said()
		h.settle()
		if err != nil {
			return err
		}
		return h.release(ctx, got, h.until(ctx, got))
	})
}

// release releases what is held. It returns err, with which the work ended, or errLost if the lock
// or the leadership had been lost before.
func (h *holder) release(ctx context.Context, got holding, err error) error {
	ctx, cancel := deadline.WithSoft(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	released, wasLost := got.release(ctx), errors.As(err, new(errLost))
	switch {
	case wasLost && (errors.Is(released, store.Unauthenticated) || errors.Is(released, store.Denied)):
		return h.lost(released) // the renewals have failed for the same reason
	case released == nil || wasLost:
	case errors.Is(released, store.NotFound):
		return h.lost(nil) // even if the command succeeded
	default:
		h.ui.Progress("(the %s could not be released, and expires in %v: %s)", h.what, h.ttl, cli.OneLine(released))
	}
	return err
}

// until runs the command or, if there is none, prints the fence and waits for an interrupt.
func (h *holder) until(ctx context.Context, got holding) error {
	if len(h.command) > 0 {
		return h.run(ctx, got)
	}
	text := fenceText(got.fence)
	_ = h.ui.Show(heldReply{store.OK, h.name, text, got.fence.Revision}, func() { fmt.Fprintln(h.ui.Out, text) })
	if err := h.ui.OutputError(); err != nil {
		return err
	}
	h.ui.AcceptInterrupt()
	h.ui.Progress("(this is the fencing token for kvctl put %s/KEY VALUE --fence FENCE; Ctrl-C releases the %s)", h.keyspace, h.what)
	select {
	case <-got.lost:
		return h.lost(nil)
	case <-ctx.Done():
		return nil
	}
}

// run runs the command. It ends the command, and all processes that the command has started, before
// the next holder can begin.
func (h *holder) run(ctx context.Context, got holding) error {
	lease, err := h.findLease(ctx, got)
	if err != nil {
		return err
	}
	command := h.program(h.command, os.Environ(),
		"KV_FENCE="+fenceText(got.fence), "KV_FENCE_REVISION="+strconv.FormatUint(got.fence.Revision, 10))
	w, err := supervisor.Start(ctx, command, renewed(lease))
	if err != nil {
		return notRun(h.command, err)
	}
	held, release := context.WithCancel(context.WithoutCancel(ctx)) // the lease must be renewed until the work has ended
	var renewal sync.WaitGroup
	renewal.Go(func() { keepAlive(held, lease, w) })
	defer renewal.Wait()
	defer release()
	return h.waitForWork(ctx, got.lost, w)
}

// waitForWork returns when the work has ended. It stops the work when ctx ends or the lease is lost.
func (h *holder) waitForWork(ctx context.Context, lost <-chan struct{}, w *supervisor.Work) error {
	var last *supervisor.Report
	stop := ctx.Done()
	for {
		select {
		case <-stop:
			stop = nil
			w.Tell(supervisor.Order{Stop: true})
		case <-lost:
			lost = nil
			w.Tell(supervisor.Order{}) // an order without any time left: the work is killed
		case r, more := <-w.Reports:
			switch {
			case !more:
				return h.outcome(last, lost == nil)
			case r.Left:
				w.Tell(leftBehind(ctx))
			default:
				last = &r
			}
		}
	}
}

// outcome returns the error for the last report of the work. last is nil if there was none.
func (h *holder) outcome(last *supervisor.Report, lost bool) error {
	switch {
	case lost || last != nil && last.Expired:
		return h.lost(nil)
	case last == nil:
		return errors.New("the supervisor of the command was killed, and the command with it; processes that the command had started may still run")
	case last.NotRun != "":
		return notRun(h.command, errors.New(last.NotRun))
	case last.Status != 0:
		return cli.ExitStatus(last.Status) // kvctl exits with the same status
	}
	h.ui.AcceptInterrupt() // if there was one, the command has handled it and succeeded
	return nil
}

// findLease renews and returns the lease of what is held. It returns errLost if the lease has
// ended.
func (h *holder) findLease(ctx context.Context, got holding) (*client.Lease, error) {
	seat, err := got.keyspace.Get(ctx, got.fence.Key, client.At(client.Strong), client.WithTimeout(h.ttl))
	if err != nil {
		return nil, err
	}
	lease := got.keyspace.Lease(got.fence.Key, seat.Lease)
	if err = lease.KeepAlive(ctx, client.WithTimeout(h.ttl)); !seat.Found || errors.Is(err, store.NotFound) {
		return nil, h.lost(nil)
	}
	return lease, err
}

// keepAlive renews the lease until ctx or the lease ends, and sends each renewal to the work.
func keepAlive(ctx context.Context, lease *client.Lease, w *supervisor.Work) {
	wait := lease.TTL() / 4
	for sleep.For(ctx, wait) == nil {
		left := lease.Remaining()
		if left == 0 {
			return
		}
		wait = lease.TTL() / 16
		if lease.KeepAlive(ctx, client.WithTimeout(left)) == nil {
			w.Tell(renewed(lease))
			wait = lease.TTL() / 4
		}
	}
}

// leftBehind decides whether processes that a command has left running may go on. A command may
// leave them on purpose, for example a server, but not if Ctrl-C has ended it.
func leftBehind(ctx context.Context) supervisor.Order {
	if interrupted(ctx) {
		return supervisor.Order{Stop: true}
	}
	return supervisor.Order{Leave: true}
}

// renewed returns the order for a lease that was just renewed. The work must have ended before the
// next holder can begin. It is asked to end when a third of the TTL remains, or later if EndTimeout
// is enough.
func renewed(lease *client.Lease) supervisor.Order {
	sent, ttl := time.Now(), lease.TTL()
	left := lease.Remaining()
	reserve := min(ttl/10, time.Second) // for the killing itself
	return supervisor.Order{Sent: sent, Term: left - min(ttl/3, supervisor.EndTimeout+reserve), Kill: left - reserve}
}

// slowly prints what after one second, unless the returned function was called before. The caller
// must call it exactly once.
func slowly(ui *cli.Console, what string) func() {
	over, said := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(said)
		select {
		case <-time.After(time.Second):
			ui.Progress("%s", what)
		case <-over:
		}
	}()
	return func() { close(over); <-said }
}
