package main

import (
	"bytes"
	"flag"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/server/nodeflags"
)

var manual = flag.String("manual", "", "directory for the manual pages and completions of a release, which tools/dist sets")

// Releases have a manual page for each command and for kvnode, and completions. They are written
// here, and not by a command, so that the programs do not contain the generator.
func TestManualAndCompletionsAreComplete(t *testing.T) {
	dir := *manual
	if dir == "" {
		dir = t.TempDir()
	}
	root := newApp(&cli.Console{Getenv: func(string) string { return "" }}, nil).root()
	writePages(t, root, filepath.Join(dir, "man"))
	writeCompletions(t, root, filepath.Join(dir, "completions"))
	for file, want := range map[string]string{
		"man/kvctl.1": "kvctl-demo(1)", "man/kvctl-cluster-start.1": `\fB--nodes\fP`, "man/kvnode.1": `\fB--allow-faults\fP`,
		"completions/kvctl.bash": "complete -o default -F __start_kvctl kvctl", "completions/_kvctl": "#compdef kvctl",
		"completions/kvctl.fish": "complete -c kvctl", "completions/kvctl.ps1": "Register-ArgumentCompleter",
	} {
		text, err := os.ReadFile(filepath.Join(dir, file))
		if err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s has no %q: %v\n%.1000s", file, want, err, text)
		}
	}
}

// writePages writes the manual pages. Their date is SOURCE_DATE_EPOCH, if that is set.
func writePages(t *testing.T, root *cobra.Command, dir string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	date := time.Now()
	if seconds, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
		date = time.Unix(seconds, 0).UTC()
	}
	node := &cobra.Command{
		Use: "kvnode", Short: "run one node of a dialkv cluster", Run: func(*cobra.Command, []string) {},
		Long:    "kvnode runs one node of a cluster until it is interrupted. A flag takes precedence over the environment variable of the same name: --allow-faults over KV_ALLOW_FAULTS.",
		Example: "  kvnode --id n1 --data DIR --listen 127.0.0.1:7400 --gossip 127.0.0.1:7401 --new-cluster",
	}
	node.Flags().AddFlagSet(nodeflags.Flags())
	for _, program := range []*cobra.Command{root, node} {
		program.DisableAutoGenTag = true
		if err := doc.GenManTree(program, &doc.GenManHeader{Section: "1", Source: "dialkv", Manual: "dialkv", Date: &date}, dir); err != nil {
			t.Fatal(err)
		}
	}
}

func writeCompletions(t *testing.T, root *cobra.Command, dir string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, generate := range map[string]func(io.Writer) error{
		"kvctl.bash": func(w io.Writer) error { return root.GenBashCompletionV2(w, true) },
		"_kvctl":     root.GenZshCompletion,
		"kvctl.fish": func(w io.Writer) error { return root.GenFishCompletion(w, true) },
		"kvctl.ps1":  root.GenPowerShellCompletionWithDesc,
	} {
		var script bytes.Buffer
		err := generate(&script)
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), script.Bytes(), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
