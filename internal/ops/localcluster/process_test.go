package localcluster

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/dialkv/dialkv/store"
)

func TestDeniedSignalNamesWhoMaySendIt(t *testing.T) {
	p := Process{ID: "n2", PID: 4711}
	err := p.refused(syscall.SIGTERM, &os.SyscallError{Syscall: "kill", Err: syscall.EPERM})
	var e *store.Error
	if !errors.As(err, &e) || e.Code != store.Denied || e.Node != "n2" || !strings.Contains(err.Error(), "4711") || !strings.Contains(e.Try, "user") {
		t.Errorf("%v, try %q", err, e.Try)
	}
	if other := p.refused(syscall.SIGTERM, fmt.Errorf("odd")); errors.Is(other, store.Denied) {
		t.Errorf("an error that is not about permission: %v", other)
	}
}

func TestLaterStartsKeepTheSettingsOfTheFirst(t *testing.T) {
	t.Setenv("KV_API", "127.0.0.1:0")
	e := Entry{Nodes: []Process{{ID: "n1", PID: 1}}}
	e.Nodes[0].Settings = e.settings(&e.Nodes[0])
	if err := os.Unsetenv("KV_API"); err != nil {
		t.Fatal(err)
	}
	t.Setenv("KV_CLIENT_RATE", "100")
	want := []string{"KV_CLIENT_RATE=100", "KV_API=127.0.0.1:0"}
	if got := e.settings(&e.Nodes[0]); !slices.Equal(got, want) {
		t.Errorf("restarted with %q, not %q", got, want)
	}
	if got := e.settings(new(Process)); !slices.Equal(got, want) {
		t.Errorf("a new node starts with %q, not %q", got, want)
	}
	t.Setenv("KV_API", "")
	if got := e.settings(&e.Nodes[0]); !slices.Equal(got, []string{"KV_CLIENT_RATE=100", "KV_API="}) {
		t.Errorf("an empty setting does not replace the one before: %q", got)
	}
}
