// Not on Windows: the test needs a pseudo-terminal.

package setup

import (
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/store"
)

func TestRemoveDeadAsksOnlyOnATerminal(t *testing.T) {
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skip(err)
	}
	defer terminal.Close()
	env := map[string]string{"KV_HOME": t.TempDir()} // has no cluster, so a confirmed removal fails in another way
	for _, c := range []struct {
		line, answer string
		in           io.Reader
		err          io.Writer
		denied       bool
	}{
		{"n3 --dead", "n", terminal, terminal, true},
		{"n3 --dead", "y", terminal, terminal, false},
		{"n3 --dead --yes", "n", terminal, terminal, false},
		{"n3 --dead", "n", strings.NewReader(""), terminal, false},
		{"n3 --dead", "n", terminal, io.Discard, false},
		{"n3", "n", terminal, terminal, false},
	} {
		typed := &cli.Console{In: strings.NewReader(c.answer), Out: io.Discard}
		ui := &cli.Console{In: c.in, Out: io.Discard, Err: c.err, Prompt: typed.NewPrompt(), Getenv: func(name string) string { return env[name] }}
		cmd := New(ui, target.NewSelector(ui.Getenv)).ClusterRemove()
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		cmd.SetArgs(strings.Fields(c.line))
		if err := cmd.ExecuteContext(t.Context()); errors.Is(err, store.Denied) != c.denied {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
