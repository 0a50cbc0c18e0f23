package backups

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// cluster is a cluster in virtual time, with a client.
type cluster struct {
	*localcluster.Memory
	t *testing.T
	c *client.Client
}

// bubble runs a test in virtual time. The clock goes on afterwards, for timers that outlive the nodes.
func bubble(t *testing.T, test func(*testing.T)) {
	linktest.Bubble(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t)
	})
}

func start(t *testing.T, cfg localcluster.MemoryConfig) *cluster {
	t.Helper()
	cfg.Latency = time.Millisecond
	m, err := localcluster.NewMemory(t.Context(), cfg)
	must(t, err)
	c, err := m.Client(t.Context(), "")
	must(t, err)
	t.Cleanup(func() {
		must(t, c.Close())
		must(t, m.Close())
	})
	return &cluster{m, t, c}
}

func nodes(n int) localcluster.MemoryConfig { return localcluster.MemoryConfig{Nodes: n} }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) create(cfg client.KeyspaceConfig) *client.Keyspace {
	c.t.Helper()
	k, err := c.c.CreateKeyspace(c.t.Context(), cfg)
	must(c.t, err)
	return k
}

func (c *cluster) write(k *client.Keyspace, command store.Command) store.Result {
	c.t.Helper()
	result, err := k.Write(c.t.Context(), command)
	must(c.t, err)
	return result
}

func put(key, value string) store.Command {
	return store.Command{Op: store.Put, Key: key, Value: []byte(value)}
}

// at returns a keyspace of a new client whose calls enter at the node.
func (c *cluster) at(node, keyspace string) *client.Keyspace {
	c.t.Helper()
	cl, err := c.Client(c.t.Context(), node)
	must(c.t, err)
	c.t.Cleanup(func() { _ = cl.Close() })
	return cl.Keyspace(keyspace)
}

func (c *cluster) admin() kvpb.AdminClient {
	c.t.Helper()
	admin, err := c.Admin("n1")
	must(c.t, err)
	return admin
}

// cut cuts the links between the sides, as in "n1|n2,n3". An empty text heals them.
func (c *cluster) cut(sides string) {
	c.t.Helper()
	var rules []link.Rule
	if one, others, ok := strings.Cut(sides, "|"); ok {
		for other := range strings.SplitSeq(others, ",") {
			rules = append(rules, link.Rule{From: one, To: other, Action: link.Hole}, link.Rule{From: other, To: one, Action: link.Hole})
		}
	}
	must(c.t, c.SetFaults(c.t.Context(), rules))
}

// kvctl runs kvctl backup with the input, and returns its standard output and standard error.
func (c *cluster) kvctl(in []byte, args ...string) (stdout []byte, stderr string, err error) {
	var out, messages bytes.Buffer
	ui := &cli.Console{In: bytes.NewReader(in), Out: &out, Err: &messages, Getenv: func(string) string { return "" }}
	selector := target.NewSelector(ui.Getenv)
	selector.Demo = c.Memory
	cmd := Command(ui, selector)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(args)
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	err = cmd.ExecuteContext(ctx)
	return out.Bytes(), messages.String(), err
}

// save returns a backup, and the messages of kvctl.
func (c *cluster) save(flags ...string) (file []byte, stderr string) {
	c.t.Helper()
	file, stderr, err := c.kvctl(nil, append([]string{"save", "-"}, flags...)...)
	must(c.t, err)
	return file, stderr
}

// restore restores a backup, and returns all that kvctl prints.
func (c *cluster) restore(file []byte, flags ...string) (string, error) {
	stdout, stderr, err := c.kvctl(file, append([]string{"restore", "-"}, flags...)...)
	return string(stdout) + stderr, err
}

// contents returns all keyspaces with their settings and keys, except for what a restore may change.
func (c *cluster) contents() string {
	c.t.Helper()
	cl, err := c.Client(c.t.Context(), "")
	must(c.t, err)
	defer cl.Close()
	keyspaces, err := cl.Keyspaces(c.t.Context())
	must(c.t, err)
	var out strings.Builder
	for _, k := range keyspaces {
		fmt.Fprintln(&out, k.Name, k.Mode, k.Policy, k.W, k.Durability)
		for item, err := range cl.Keyspace(k.Name).Scan(c.t.Context(), store.Query{}) {
			must(c.t, err)
			fmt.Fprintf(&out, "  %s %q %.40q revision %d/%d/%d, expires %v\n", item.Key, item.Fields, item.Values,
				item.Created, item.Revision, item.Version, item.Lease != 0 || item.Remaining != nil)
		}
	}
	return out.String()
}

func (c *cluster) wantContents(want string) {
	c.t.Helper()
	if got := c.contents(); got != want {
		c.t.Errorf("the cluster holds\n%.3000s\nwant\n%.3000s", got, want)
	}
}
