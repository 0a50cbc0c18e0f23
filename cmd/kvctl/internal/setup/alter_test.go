package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// withKeyspace runs a test on three nodes with the cp keyspace ks, which has one key.
func withKeyspace(t *testing.T, test func(*testing.T, *localcluster.Memory)) {
	linktest.Bubble(t, func(t *testing.T) {
		c, err := localcluster.NewMemory(t.Context(), target.MemoryConfig(3, 1))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		expect(t.Context(), t, c, "create ks --mode cp", "")
		app, err := c.Client(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		defer app.Close()
		if _, err := app.Keyspace("ks").Put(t.Context(), "a", []byte("1")); err != nil {
			t.Fatal(err)
		}
		test(t, c)
	})
}

// expect checks the error code of a command, and that it prints the texts. A text that begins with ! must be absent.
func expect(ctx context.Context, t *testing.T, c localcluster.Cluster, line string, code store.Code, texts ...string) {
	t.Helper()
	out, got := runKeyspace(ctx, c, line)
	t.Logf("%s\n%s", line, out)
	if got != code {
		t.Errorf("%s: error %q, want %q", line, got, code)
	}
	for _, want := range texts {
		if text, absent := strings.CutPrefix(want, "!"); strings.Contains(out, text) == absent {
			t.Errorf("%s: want %q", line, want)
		}
	}
}

func TestAlterExplainsAndChanges(t *testing.T) {
	withKeyspace(t, func(t *testing.T, c *localcluster.Memory) {
		want := func(line string, code store.Code, texts ...string) { expect(t.Context(), t, c, line, code, texts...) }
		for _, flags := range []string{
			"--groups 0", "--groups 257", "--mode=", "--mode xp", "--w some", "--dry-run", "--read-only --dry-run",
			"--groups 2 --read-only", "--groups 2 --replicas 1", "--groups 2 --w all", "--mode cp --w all", "--mode ap --quota 1g",
		} {
			want("alter ks --yes "+flags, store.Invalid)
		}
		want("alter none --groups 2 --yes", store.NoSuchKeyspace)
		want("alter ks --w all --read-only", store.Unsupported)
		want("alter ks --groups 2", store.Invalid, "no terminal")
		want("alter ks --groups 2 --dry-run --yes", "", "fail across groups", "one instant", "DISK SPACE", "!Strong")
		want("alter ks --mode ap --dry-run", "", "Strong reads", "w=local", "!{tag}")
		want("alter ks --groups 2 --yes --timeout 200ms", store.Unavailable, "timed out; the migration was aborted")
		want("alter ks --groups 1", "", "already cp with 1 group")
		want("alter ks --groups 2 --yes", "", "cp, 2 groups", "kvctl backup save", "!read-only")
		want("alter ks --read-only", "", "it is read-only")
		want("alter ks --mode ap --w all --yes", "", "ap, 2 groups", "!w=local")
		want("alter ks --mode ap --w all --yes", "", "already")
		want("alter ks --mode ap --w local --yes", store.Invalid)
		want("list", "", "read-only", " all ", "!?", "!migrating")
		want("alter ks --w majority --read-only=false", "", "w=majority", "accepts writes")
		want("alter ks --mode cp --groups 1 --yes", "", "Hidden concurrent", "cp, 1 group", "!fsync", "!{tag}")

		want("create cache --mode ap --durability memory", "")
		want("alter cache --mode cp --dry-run", "", "memory to fsync", "DISK SPACE")
		want("alter cache --groups 2 --dry-run", "", "memory twice", "Conflict", "!DISK SPACE", "!Transactions")
		if err := c.Kill(t.Context(), "n1"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		want("alter ks --groups 2 --yes", store.Unavailable, "n1 did not confirm", "nothing was changed")
		want("alter ks --read-only", "", "n1 did not respond")
		want("alter cache --read-only", store.NotReplicated, "n1")
	})
}

// A load balancer would drop all nodes at once while the new groups elect their leaders.
func TestCopyDoesNotAffectReadiness(t *testing.T) {
	withKeyspace(t, func(t *testing.T, c *localcluster.Memory) {
		running, done := context.WithCancel(t.Context())
		go func() {
			defer done()
			expect(t.Context(), t, c, "alter ks --groups 4 --yes", "")
		}()
		for ; running.Err() == nil; time.Sleep(10 * time.Millisecond) {
			for _, n := range target.ReportedState(t.Context(), c).Nodes {
				// The old group may lose its leader just before a node learns of the switch.
				if n.State != clusterstate.Ready && strings.Contains(fmt.Sprint(n.Reasons), "migrating-") {
					t.Errorf("%s is %s: %v", n.ID, n.State, n.Reasons)
				}
			}
		}
	})
}

// tap is called when a migration has reached a phase. Its error replaces the response.
type tap struct {
	phase kvpb.MigrateResponse_Phase
	do    func(call context.Context) error
}

type tappedCluster struct {
	localcluster.Cluster
	tap
}

func (c tappedCluster) Admin(node string) (kvpb.AdminClient, error) {
	admin, err := c.Cluster.Admin(node)
	return tappedAdmin{admin, c.tap}, err
}

type tappedAdmin struct {
	kvpb.AdminClient
	tap
}

func (a tappedAdmin) Migrate(ctx context.Context, r *kvpb.MigrateRequest, _ ...grpc.CallOption) (kvpb.Admin_MigrateClient, error) {
	stream, err := a.AdminClient.Migrate(ctx, r)
	if r.DryRun {
		return stream, err
	}
	return tappedStream{stream, a.phase, func() error { return a.do(ctx) }}, err
}

type tappedStream struct {
	kvpb.Admin_MigrateClient
	phase kvpb.MigrateResponse_Phase
	do    func() error
}

func (s tappedStream) Recv() (*kvpb.MigrateResponse, error) {
	r, err := s.Admin_MigrateClient.Recv()
	if r.GetPhase() >= s.phase {
		return nil, s.do()
	}
	return r, err
}

func TestBrokenOffMigrationReportsItsOutcome(t *testing.T) {
	const aborted, switched = "is still cp with 1 group", "cp, 2 groups"
	for _, tc := range []struct {
		fault string
		phase kvpb.MigrateResponse_Phase
		kill  []string
		code  store.Code
		text  string
	}{
		{"interrupt", kvpb.MigrateResponse_PHASE_COPY, nil, store.Canceled, aborted},
		{"interrupt", kvpb.MigrateResponse_PHASE_DONE, nil, "", switched},
		{"silence", kvpb.MigrateResponse_PHASE_COPY, nil, "", switched},
		{"crash", kvpb.MigrateResponse_PHASE_VERIFY, []string{"n1"}, store.Unavailable, aborted},
		{"crash", kvpb.MigrateResponse_PHASE_DONE, []string{"n1"}, "", switched},
		{"crash", kvpb.MigrateResponse_PHASE_PAUSE, []string{"n1", "n2"}, store.Unknown, "is either"},
	} {
		t.Run(fmt.Sprint(tc.fault, " ", tc.phase), func(t *testing.T) {
			withKeyspace(t, func(t *testing.T, c *localcluster.Memory) {
				ctx, interrupt := context.WithCancel(t.Context())
				defer interrupt()
				tapped := tappedCluster{c, tap{tc.phase, func(call context.Context) error {
					switch tc.fault {
					case "interrupt":
						interrupt()
					case "silence":
						<-call.Done()
					}
					err := io.ErrUnexpectedEOF
					for _, node := range tc.kill {
						err = errors.Join(err, c.Kill(ctx, node))
					}
					return err
				}}}
				expect(ctx, t, tapped, "alter ks --groups 2 --yes", tc.code, tc.text)
			})
		})
	}
}
