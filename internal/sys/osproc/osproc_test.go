package osproc

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

const (
	childVariable = "KV_TEST_OSPROC_CHILD"
	askedStatus   = 42
)

// TestMain lets the test binary act as a program that exits with askedStatus when it is asked to.
func TestMain(m *testing.M) {
	if os.Getenv(childVariable) == "" {
		m.Run()
		return
	}
	ctx, stop := NotifyContext(context.Background())
	fmt.Println("ready")
	<-ctx.Done()
	stop()
	os.Exit(askedStatus)
}

func TestTerminateLetsTheProcessExitGracefully(t *testing.T) {
	linktest.Large(t) // it starts a process
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), childVariable+"=1")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Fscanln(out, new(string)); err != nil {
		t.Fatal(err)
	}
	if err := Terminate(cmd.Process); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != askedStatus {
		t.Errorf("the process exited with %v, want status %d", err, askedStatus)
	}
}
