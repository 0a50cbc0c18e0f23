package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
)

// exampleOf returns the arguments of the first example of a command, without --seeds and --certs.
func exampleOf(t *testing.T, cmd *cobra.Command) []string {
	t.Helper()
	_, rest, _ := strings.Cut(cmd.Example, cmd.CommandPath())
	rest, _, _ = strings.Cut(rest, "\n")
	rest, _, _ = strings.Cut(rest, " > ")
	rest, _, _ = strings.Cut(rest, " --seeds")
	words, err := cli.SplitWords(cmd.CommandPath() + rest)
	if err != nil {
		t.Fatal(err)
	}
	return words[1:]
}

// Every command uses --cluster, refuses it, or says that it ignores it.
func TestNoCommandIgnoresTheSelectedCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	// These would start the cluster, or end with another error before they open it.
	skipped := []string{"cluster start", "cluster destroy", "keyspace delete", "keyspace recover", "snapshot restore", "lock", "elect"}
	a, _, _ := quiet(nil)
	walk(a.root(), func(cmd *cobra.Command) {
		if cmd.HasSubCommands() || slices.Contains(skipped, strings.TrimPrefix(cmd.CommandPath(), "kvctl ")) || cmd.LocalFlags().Lookup("cluster") != nil {
			return
		}
		a, stdout, stderr := quiet(map[string]string{"KV_HOME": t.TempDir()})
		a.execute(t.Context(), append([]string{"--cluster", "nosuch"}, exampleOf(t, cmd)...))
		said := stdout.String() + stderr.String()
		if !strings.Contains(said, "nosuch") && !strings.Contains(said, "cannot use --cluster") && !strings.Contains(said, "--cluster is ignored") {
			t.Errorf("%s: %s", cmd.CommandPath(), said)
		}
	})
}

func TestCheckRunRefusesAnotherCluster(t *testing.T) {
	for _, flag := range []string{"--seeds=127.0.0.1:1", "--cluster=dev", "--certs=dir"} {
		a, _, stderr := quiet(nil)
		status := a.execute(t.Context(), []string{"check", "run", flag})
		if name, _, _ := strings.Cut(flag, "="); status != 2 || !strings.Contains(stderr.String(), "cannot use "+name) {
			t.Errorf("%s: status %d\n%s", flag, status, stderr)
		}
	}
}

func TestIgnoredFlagOnlyWarns(t *testing.T) {
	for _, command := range []string{"version", "lab verify cap"} {
		a, stdout, stderr := quiet(nil)
		status := a.execute(t.Context(), append(strings.Fields(command), "--seeds", "127.0.0.1:1"))
		if status != 0 || stdout.Len() == 0 || !strings.Contains(stderr.String(), "warning: --seeds is ignored") {
			t.Errorf("%s: status %d\n%s%s", command, status, stdout, stderr)
		}
	}
}

func TestEveryCommandAcceptsYes(t *testing.T) {
	a, _, _ := quiet(nil)
	walk(a.root(), func(cmd *cobra.Command) {
		if err := cmd.ParseFlags([]string{"--yes"}); err != nil {
			t.Errorf("%s: %v", cmd.CommandPath(), err)
		}
	})
}
