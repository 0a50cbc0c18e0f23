package supervisor

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/windows"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// roleVariable makes the test binary act as one of the processes under a lock.
const roleVariable = "KV_TEST_ROLE"

func TestMain(m *testing.M) {
	switch role := os.Getenv(roleVariable); role {
	case "":
		m.Run()
	case "holder":
		if _, err := Start(context.Background(), commandFor("parent", os.Stdout), leaseOf(time.Hour)); err != nil {
			log.Fatal(err)
		}
		waitToBeKilled()
	case "parent", "leaver":
		child := cmdFor("child", os.Stdout)
		if err := child.Start(); err != nil {
			log.Fatal(err)
		}
		if role == "parent" {
			waitToBeKilled()
		}
		os.Exit(9)
	case "child":
		fmt.Println(os.Getpid())
		waitToBeKilled()
	}
}

func waitToBeKilled() { windows.SleepEx(uint32(time.Hour.Milliseconds()), false) }

func commandFor(role string, out io.Writer) Command {
	return Command{Args: os.Args[:1], Env: append(os.Environ(), roleVariable+"="+role), Stdout: out}
}

func cmdFor(role string, out io.Writer) *exec.Cmd {
	c := commandFor(role, out)
	cmd := exec.Command(c.Args[0])
	cmd.Env, cmd.Stdout = c.Env, c.Stdout
	return cmd
}

func leaseOf(d time.Duration) Order { return Order{Sent: time.Now(), Term: d, Kill: d} }

// awaitChild calls start with the output of the processes, and returns a handle of the one with the role child.
func awaitChild(t *testing.T, start func(out io.Writer) error) windows.Handle {
	t.Helper()
	linktest.Large(t) // it starts processes
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	err = start(w)
	_ = w.Close()
	if err != nil {
		t.Fatal(err)
	}
	var pid uint32
	if _, err := fmt.Fscanln(r, &pid); err != nil {
		t.Fatal(err)
	}
	child, err := windows.OpenProcess(windows.SYNCHRONIZE|windows.PROCESS_TERMINATE, false, pid)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = windows.TerminateProcess(child, 1), windows.Close(child) })
	return child
}

func startWork(t *testing.T, role string) (w *Work, child windows.Handle) {
	t.Helper()
	child = awaitChild(t, func(out io.Writer) (err error) {
		w, err = Start(t.Context(), commandFor(role, out), leaseOf(time.Hour))
		return err
	})
	return w, child
}

func exitsWithin(process windows.Handle, d time.Duration) bool {
	state, _ := windows.WaitForSingleObject(process, uint32(d.Milliseconds()))
	return state == windows.WAIT_OBJECT_0
}

func TestChildrenOfTheCommandAreKilled(t *testing.T) {
	for name, order := range map[string]Order{"stopped": {Stop: true}, "expired": leaseOf(time.Millisecond), "lost": {}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, child := startWork(t, "parent")
			w.Tell(order)
			if got, want := <-w.Reports, (Report{Status: 137, Expired: !order.Stop}); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
			if !exitsWithin(child, time.Minute) {
				t.Error("the child still runs")
			}
		})
	}
}

func TestChildrenAreKilledWithTheHolder(t *testing.T) {
	var holder *exec.Cmd
	child := awaitChild(t, func(out io.Writer) error {
		holder = cmdFor("holder", out)
		return holder.Start()
	})
	_, _ = holder.Process.Kill(), holder.Wait()
	if !exitsWithin(child, time.Minute) {
		t.Error("the child still runs")
	}
}

func TestCommandMayLeaveAChildRunning(t *testing.T) {
	w, child := startWork(t, "leaver")
	if got, want := <-w.Reports, (Report{Status: 9, Left: true}); got != want {
		t.Fatalf("got %+v, want %+v", got, want)
	}
	w.Tell(Order{Leave: true})
	if got, want := <-w.Reports, (Report{Status: 9}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if exitsWithin(child, time.Second) {
		t.Error("the child was killed")
	}
}
