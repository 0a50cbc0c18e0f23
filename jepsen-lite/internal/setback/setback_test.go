package setback

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// site is a cluster with a recorder for the keyspace ks.
type site struct {
	*localcluster.Memory
	t        *testing.T
	client   *client.Client
	recorded *history.Buffer
	setbacks *Recorder
}

func onSite(t *testing.T, nodes int, test func(*site)) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &site{t: t, recorded: new(history.Buffer)}
		var err error
		s.Memory, err = localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Nodes: nodes, Seed: 1})
		s.must(err)
		defer s.Close()
		s.client, err = s.Client(t.Context(), "")
		s.must(err)
		defer s.client.Close()
		rec := history.NewRecorder(s.recorded)
		rec.Invoke(history.Call{Kind: history.Get, Keyspace: "ks", Mode: "cp", Key: "x"}) // a history needs an operation
		s.setbacks = New(s.Memory, rec, []string{"ks"})
		test(s)
	})
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) create(groups uint32) {
	s.t.Helper()
	_, err := s.client.CreateKeyspace(s.t.Context(), client.KeyspaceConfig{Name: "ks", Mode: store.CP, Groups: groups, Replicas: 3})
	s.must(err)
	time.Sleep(2 * time.Second) // every replica catches up
}

// recover kills all nodes, and recovers the cluster from some.
func (s *site) recover(survivors ...string) {
	s.t.Helper()
	for _, node := range s.Nodes() {
		_ = s.Kill(s.t.Context(), node) // it may be down already
	}
	announced, err := s.setbacks.BeginRecovery(s.t.Context(), survivors)
	s.must(err)
	s.must(s.Recover(survivors...))
	announced.End(s.t.Context())
}

func (s *site) lastRestore() history.Restore {
	s.t.Helper()
	h, err := s.recorded.History()
	s.must(err)
	return h.Restores[len(h.Restores)-1]
}

func TestRecoveryNamesOnlyForcedGroups(t *testing.T) {
	onSite(t, 5, func(s *site) {
		s.create(5)
		topology, err := s.client.Topology(s.t.Context())
		s.must(err)
		k, _ := topology.Keyspace("ks")
		survivors := k.Members(0)[:2]
		var want, got []uint32
		for n := range k.Groups {
			if slices.Contains(k.Members(n), survivors[0]) != slices.Contains(k.Members(n), survivors[1]) {
				want = append(want, n)
			}
		}

		s.recover(survivors...)

		r := s.lastRestore()
		for _, g := range r.Groups {
			got = append(got, g.Shard)
		}
		if !r.Partial || len(want) == 0 || !slices.Equal(got, want) {
			s.t.Errorf("recorded %+v, want the groups %v", r, want)
		}
	})
}

func TestRecoveryThatUndoesACreationHasNoOutcome(t *testing.T) {
	onSite(t, 3, func(s *site) {
		ctx := s.t.Context()
		s.create(1)
		s.must(s.Stop(ctx, "n3"))
		announced := s.setbacks.Begin(ctx, "ks", nil, nil)
		s.must(s.client.DeleteKeyspace(ctx, "ks"))
		s.create(1)
		announced.End(ctx)
		absent, err := s.client.Keyspace("ks").Get(ctx, "x")
		s.must(err)
		if r := s.lastRestore(); len(r.Groups) != 1 || r.Groups[0].Next == 0 || r.Groups[0].Next > absent.Revision {
			s.t.Fatalf("recorded %+v, and the keyspace begins at %d", r, absent.Revision)
		}

		s.recover("n3")

		if r := s.lastRestore(); len(r.Groups) > 0 {
			s.t.Errorf("recorded %+v, want an unknown outcome", r)
		}
	})
}

func TestLossNamesClosedActors(t *testing.T) {
	onSite(t, 3, func(s *site) {
		ctx := s.t.Context()
		_, err := s.client.CreateKeyspace(ctx, client.KeyspaceConfig{Name: "ks", Mode: store.AP})
		s.must(err)
		put, err := s.client.Keyspace("ks").Write(ctx, store.Command{Op: store.Put, Key: "x"})
		s.must(err)
		s.must(s.Restart(ctx, put.Proof.Node))
		time.Sleep(20 * time.Second) // its earlier actor is closed

		s.setbacks.NoteDead(ctx, put.Proof.Node)

		h, err := s.recorded.History()
		s.must(err)
		if got := h.Losses[0].Remaining[0].Vector; !strings.HasPrefix(got, "closed:") || !strings.HasSuffix(got, ","+put.Proof.Vector) {
			s.t.Errorf("recorded %q, want a closure and %q", got, put.Proof.Vector)
		}
	})
}

func TestFirstRevision(t *testing.T) {
	slowest := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	at := func(d time.Duration) uint64 { return uint64(slowest.Add(d).UnixMicro()) }
	for name, c := range map[string]struct{ reached, want uint64 }{
		"not read":                    {0, at(0)},
		"group that has not skipped":  {57, at(0)},
		"slowest clock":               {at(time.Millisecond), at(0)},
		"faster clock":                {at(time.Hour), at(time.Hour) - maxWritten},
		"clock that was set back too": {at(-time.Hour), at(-time.Hour) - maxWritten},
	} {
		if got := firstRevision(slowest, c.reached); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
