package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
)

func TestNamesAreCompleted(t *testing.T) {
	c := inMemory(t, 1)
	for line, want := range map[string]string{
		"keyspace delete ": "orders", "keyspace show ": "orders", "keyspace scrub ": "orders", "keyspace alter ": "orders",
		"snapshot save ": "orders", "snapshot restore f ": "orders", "scan ": "orders", "ls ": "orders", "lease revoke ": "orders",
		"get ": "orders/", "get orders/1 ": "orders/", "conflicts resolve ": "orders/", "set add ": "orders/", "watch ": "orders/",
		"node kill n1 ": "n1", "node transfer-leader orders ": "n1", "net isolate ": "n1", "net skew ": "n1", "net partition n2|": "n2|n1",
		"keyspace create x --mode ": "cp", "get -o ": "json",
	} {
		said := kvctl(t, c, 0, append([]string{cobra.ShellCompRequestCmd}, strings.Split(line, " ")...)...)
		if !slices.Contains(strings.Split(said, "\n"), want) || !strings.Contains(said, "NoFileComp") {
			t.Errorf("%q offers\n%s", line, said)
		}
	}
	if said := kvctl(t, c, 0, cobra.ShellCompRequestCmd, "snapshot", "save", "orders", ""); !strings.Contains(said, "DirectiveDefault") {
		t.Errorf("no files are offered for the snapshot:\n%s", said)
	}
}

func TestClusterNamesAreCompleted(t *testing.T) {
	home := t.TempDir()
	if err := os.MkdirAll(filepath.Join(home, "clusters"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(home, "clusters", "test.json"), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"use ", "cluster stop --name ", "get --cluster "} {
		a, stdout, _ := quiet(map[string]string{"KV_HOME": home})
		a.execute(t.Context(), append([]string{cobra.ShellCompRequestCmd}, strings.Split(line, " ")...))
		if !strings.HasPrefix(stdout.String(), "test\n") {
			t.Errorf("%q offers\n%s", line, stdout)
		}
	}
}

// A new placeholder in a usage line gets a completion, or a place in this list.
func TestEveryArgumentIsCompletedOrFreeText(t *testing.T) {
	known := strings.Fields(`KEYSPACE KEYSPACE/KEY KEYSPACE/PREFIX KEYSPACE[/FROM KEYSPACE[/PREFIX NODE LINKS SIDES CLUSTER USER ROLE read,write
		FILE DIR A B COMMAND ARGS NAME|FILE  NAME VALUE EXPECT DELTA MEMBER FIELD TTL ID TIME PERCENT`)
	a, _, _ := quiet(nil)
	for commands := a.root().Commands(); len(commands) > 0; commands = commands[1:] {
		cmd := commands[0]
		commands = append(commands, cmd.Commands()...)
		for n := range 5 {
			if word := cli.Placeholder(cmd, n); word != "" && cmd.ValidArgs == nil && !slices.Contains(known, word) {
				t.Errorf("%s has the argument %q", cmd.CommandPath(), word)
			}
		}
	}
}
