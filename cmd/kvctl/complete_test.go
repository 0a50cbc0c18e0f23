package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

func TestNamesAreCompleted(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := inMemory(t, 1)
		for line, want := range map[string]string{
			"keyspace delete ": "orders", "keyspace show ": "orders", "keyspace scrub ": "orders", "keyspace alter ": "orders",
			"snapshot save ": "orders", "snapshot restore f ": "orders", "scan ": "orders/", "ls ": "orders/", "lease revoke ": "orders",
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
	})
}

// offered returns the completions of the last word of a line, and the directive, separated by spaces.
func offered(t *testing.T, c localcluster.Cluster, line string) string {
	t.Helper()
	a, stdout, _ := quiet(nil)
	a.target.Demo = c
	a.execute(t.Context(), append([]string{cobra.ShellCompNoDescRequestCmd}, strings.Split(line, " ")...))
	return strings.NewReplacer(":4\n", "final", ":6\n", "partial", "\n", " ").Replace(stdout.String())
}

func TestKeysAreCompletedFolderByFolder(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := inMemory(t, 1)
		for _, key := range []string{"eu/de/1", "eu/de/2", "eu/fr", "us/grün:{a}", "x/a$(id)1", "x/a$(id)2", "x/b\n:0", "x/c d/e", "x/e\x1b[2J", "x/f-g=h", "x/{1..3}"} {
			kvctl(t, c, 0, "put", "orders/"+key, "v")
		}
		for line, want := range map[string]string{
			"get orders/":                "orders/eu/ orders/us/ orders/x/ partial",
			"put orders/e":               "orders/eu/ partial",
			"ls orders/eu/":              "orders/eu/de/ orders/eu/fr partial",
			"scan orders/eu/f":           "orders/eu/fr final",
			"del orders/eu/fr orders/u":  "orders/us/ partial",
			"ttl orders/us/":             "orders/us/grün:{a} final",
			"ttl se":                     "set final",
			"history orders/eu/f":        "orders/eu/fr final",
			"watch orders --prefix eu/d": "eu/de/ partial",
			"del --prefix orders/eu/d":   "orders/eu/de/ partial",
			"get orders/x/":              "orders/x/a orders/x/b orders/x/c orders/x/e orders/x/f-g orders/x/{1 partial",
			"get orders/x/a$":            "final",
			"get nosuch/":                "final",
		} {
			if got := offered(t, c, line); got != want {
				t.Errorf("%q offers %q, want %q", line, got, want)
			}
		}

		var rows strings.Builder
		for i := range 300 {
			fmt.Fprintf(&rows, `{"key":"many/a%03d","value":"v"}`+"\n", i)
		}
		piped(t, c, 0, rows.String()+`{"key":"many/b","value":"v"}`, "import orders -")
		if got := offered(t, c, "get orders/many/"); !strings.HasPrefix(got, "orders/many/ orders/many/a000 ") || !strings.HasSuffix(got, "a199 partial") {
			t.Errorf("a large folder offers %s", got)
		}
	})
}

// asUser is a cluster whose clients have a token.
type asUser struct {
	*localcluster.Memory
	token string
}

func (c asUser) Client(ctx context.Context, at string) (*client.Client, error) {
	return c.ClientAs(ctx, at, c.token)
}

func TestCompletionKeepsToRightsAndToItsTime(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // for the goroutines of closed connections
		c, err := localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Nodes: 1, Certs: true, Latency: time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, line := range []string{"keyspace create orders --mode cp", "put orders/eu/1 v", "put orders/us/1 v"} {
			piped(t, c, 0, "", line)
		}
		admin, _ := c.Admin("n1")
		_, userErr := admin.SetUser(t.Context(), &kvpb.SetUserRequest{Name: "eve"})
		_, grantErr := admin.Grant(t.Context(), &kvpb.GrantRequest{Role: "eve", Range: &kvpb.KeyRange{Keyspace: "orders", Prefix: "eu/", Rights: []string{"read"}}})
		token, err := admin.AddToken(t.Context(), &kvpb.AddTokenRequest{User: "eve"})
		if err = errors.Join(userErr, grantErr, err); err != nil {
			t.Fatal(err)
		}
		for line, want := range map[string]string{"get orders/": "final", "get orders/us/": "final", "get orders/eu/": "orders/eu/1 final"} {
			if got := offered(t, asUser{c, token.GetSecret()}, line); got != want {
				t.Errorf("%q offers %q, want %q", line, got, want)
			}
		}

		piped(t, c, 0, "", "node kill n1")
		for _, line := range []string{"get ", "get orders/", "scan orders --prefix "} {
			began := time.Now()
			if got := offered(t, c, line); got != "final" || time.Since(began) > time.Second {
				t.Errorf("without a node, %q offers %q after %v", line, got, time.Since(began))
			}
		}
	})
}

func TestShellAsksCobraOnlyWhatItCanAnswer(t *testing.T) {
	a, _, _ := quiet(nil)
	for line, want := range map[string]bool{
		"": true, "nonsense": true, "get --at ": true, "get --le": true, "keyspace ls ": true,
		"nonsense ": false, "get --nonsense ": false, "get --nonsense=": false, "get --timeout soon ": false,
	} {
		if got := a.canComplete(strings.Split(line, " ")); got != want {
			t.Errorf("%q: %v", line, got)
		}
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
