package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestDashAsAValueIsStoredWithAWarningIfThereIsInput(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	for _, step := range [][2]string{{"put orders/k -", "--file -"}, {"cas orders/k - -", "$(cat)"}} {
		if _, said := piped(t, c, 0, "new", step[0]); !strings.Contains(said, step[1]) {
			t.Errorf("%s says %q", step[0], said)
		}
	}
	if got := kvctl(t, c, 0, "get", "orders/k"); got != "-\n" {
		t.Errorf("the value is %q", got)
	}
	if _, said := piped(t, c, 0, "new", "put orders/k v"); said != "" {
		t.Errorf("a put of another value says %q", said)
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	if (&cli.Console{In: null}).InputIsRedirected() {
		t.Error("the null device counts as input")
	}
}

func TestSuggestedCommandsQuoteKeys(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	for line, status := range map[string]int{"get orders/a?": 3, "get orders/a? --keys-only": 2, "set orders/a? 1": 2, "ttl orders/a? 1s": 2} {
		if _, said := piped(t, c, status, "", line); !strings.Contains(said, ` "orders/a?" `) {
			t.Errorf("%s says %q", line, said)
		}
	}
}

func TestFenceOfAnotherKeyspaceIsNoLostLock(t *testing.T) {
	linktest.Large(t)
	c := inMemory(t, 1)
	piped(t, c, 0, "", "keyspace create data --mode cp")
	piped(t, c, 0, "", "put data/k 1")
	t.Chdir(t.TempDir())
	if err := os.WriteFile("steps", []byte("then put k 2"), 0o600); err != nil {
		t.Fatal(err)
	}
	a, _, _ := quiet(nil)
	a.target.Demo = c
	err := a.target.WithClient(t.Context(), "", func(own *client.Client) error {
		lock, err := own.Keyspace("orders").Lock(t.Context(), "job", time.Minute)
		if err != nil {
			return err
		}
		writeAll := func(status int, want string) {
			fence := fmt.Sprintf(" --fence %s:%d", lock.Fence().Key, lock.Fence().Revision)
			for _, line := range []string{"put data/k 2", "delete data/k", "cas data/k 1 2", "incr data/k", "txn data -f steps", "delete data --prefix k --yes"} {
				if _, said := piped(t, c, status, "", line+fence); !strings.Contains(said, want) {
					t.Errorf("%s says %q, want %q", line, said, want)
				}
			}
		}
		writeAll(2, "the fencing token belongs to another keyspace, orders")
		err = lock.Unlock(t.Context())
		writeAll(5, "is stale")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
