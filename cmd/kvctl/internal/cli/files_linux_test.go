// Not on Windows: the tests need a FIFO and a pseudo-terminal.

package cli

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/dialkv/dialkv/store"
)

func TestNamedPipeIsStreamedAndNotReplaced(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	ui := &Console{}
	in, err := ui.OpenInput(t.Context(), pipe)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if err := writeTo(t.Context(), ui, pipe, writeNew); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(pipe); err != nil || info.Mode().Type() != fs.ModeNamedPipe {
		t.Fatalf("the pipe is now %v, %v", info, err)
	}
	if got, err := io.ReadAll(in); err != nil || string(got) != "new" {
		t.Errorf("the reader got %q, %v", got, err)
	}
}

func TestTerminalIsRefusedAsAFile(t *testing.T) {
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skip(err)
	}
	defer terminal.Close()
	ui := &Console{In: terminal, Out: terminal}
	if err := writeTo(t.Context(), ui, StandardStream, writeNew); !errors.Is(err, store.Invalid) {
		t.Errorf("writing: %v", err)
	}
	if _, err := ui.OpenInput(t.Context(), StandardStream); !errors.Is(err, store.Invalid) {
		t.Errorf("reading: %v", err)
	}
}
