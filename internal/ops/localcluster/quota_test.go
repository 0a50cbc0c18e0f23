package localcluster_test

import (
	"bufio"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// wantSize checks the size of the keyspace jobs, and that the replicas of each group agree.
func (s *site) wantSize(least, most uint64) {
	s.t.Helper()
	time.Sleep(2 * time.Second)
	k, _ := clusterstate.Ask(s.ctx(), s.Memory, s.Nodes(), time.Second).Keyspace("jobs")
	var total uint64
	for _, g := range k.Groups {
		total += *g.Size()
		for _, r := range g.Replicas {
			if *r.Size != *g.Size() {
				s.t.Errorf("group %s has %d bytes, but %d at %s", g.ID, *g.Size(), *r.Size, r.Node)
			}
		}
	}
	if total < least || total > most {
		s.t.Errorf("the keyspace has %d bytes, want %d to %d", total, least, most)
	}
}

func TestQuotaRejectsOnlyNewData(t *testing.T) {
	const keys, keyBytes = 10, 500
	put := store.Command{Op: store.Put, Value: make([]byte, 2000)}
	for name, tc := range map[string]struct {
		cfg   client.KeyspaceConfig
		write store.Command
	}{
		"cp":                  {client.KeyspaceConfig{Mode: store.CP}, put},
		"cp on several nodes": {client.KeyspaceConfig{Mode: store.CP, Groups: 3, Replicas: 1}, put},
		"memory":              {client.KeyspaceConfig{Mode: store.AP, Durability: store.Memory, Groups: 18, Replicas: 2}, put},
		"counter":             {client.KeyspaceConfig{Mode: store.AP, Policy: store.Counter, Durability: store.OS}, store.Command{Op: store.Increment, Delta: 1}},
		"set":                 {client.KeyspaceConfig{Mode: store.AP, Policy: store.Set}, store.Command{Op: store.Put, Field: "m"}},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				s := &site{Memory: memory(t, 3), t: t}
				size := uint64(keys * (keyBytes + len(tc.write.Value)))
				tc.cfg.Name, tc.cfg.Quota = "jobs", size
				k, err := s.client().CreateKeyspace(s.ctx(), tc.cfg)
				s.must(nil, err)
				key := func(i int) string { return fmt.Sprintf("%0*d", keyBytes, i) }
				write := func(i int) error {
					tc.write.Key = key(i)
					_, err := k.Write(s.ctx(), tc.write)
					return err
				}
				for i := range keys {
					s.must(nil, write(i))
				}
				s.wantSize(size, size+keys*50)
				s.must(nil, s.Restart(s.ctx(), "n2"))
				s.wantSize(size, size+keys*50)
				for i := range keys {
					if err := write(keys + i); !errors.Is(err, store.QuotaExceeded) || !errors.Is(err, store.KeyspaceFull) {
						t.Fatalf("a write to the full keyspace: %v", err)
					}
				}
				s.must(nil, s.client().AlterKeyspace(s.ctx(), "jobs", 3))
				s.wantSize(size, size+keys*50)
				for i := range keys {
					s.must(k.Get(s.ctx(), key(i)))
					s.must(k.Delete(s.ctx(), key(i)))
				}
				s.wantSize(0, 0)
				s.must(nil, write(0))
			})
		})
	}
}

func TestSizeFollowsRestoresAndExpiry(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &site{Memory: memory(t, 1), t: t}
		k, err := s.client().CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: "jobs", Mode: store.CP})
		s.must(nil, err)
		s.must(k.Put(s.ctx(), "a", make([]byte, 5000)))
		s.must(k.Put(s.ctx(), "a", make([]byte, 99)))
		s.must(nil, k.Save(s.ctx(), &s.snapshot))
		s.must(k.Write(s.ctx(), store.Command{Op: store.Put, Key: "b", TTL: 3 * time.Second}))
		s.wantSize(101, 101)
		s.must(k.Write(s.ctx(), store.Command{Op: store.DeletePrefix, Prefix: "a"}))
		s.wantSize(0, 0)
		s.restoreSnapshot()
		s.wantSize(100, 100)
	})
}

func TestFullKeyspaceInOtherProtocols(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &site{Memory: memory(t, 1), t: t}
		c := localcluster.Piped{Memory: s.Memory}
		s.must(s.client().CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: "jobs", Mode: store.CP, Quota: 1}))
		const rest = " /v1/keyspaces/jobs/keys/a HTTP/1.1\r\nHost: localhost\r\n"
		for _, step := range [][2]string{
			{"SET a 1", "+OK"}, {"SET b 1", "-OOM"}, {"INCR a", "-OOM"}, {"MSET b 1 c 1", "-OOM"}, {"APPEND a 1", "-OOM"},
			{"GET a", "$1"}, {"EXPIRE a 100", ":1"}, {"DEL a b", ":1"},
			{"PUT" + rest, "HTTP/1.1 200"}, {"PUT" + rest, "HTTP/1.1 507"}, {"DELETE" + rest, "HTTP/1.1 200"},
		} {
			dial := c.DialRedis
			if strings.HasSuffix(step[0], rest) {
				dial = c.DialHTTP
			}
			conn, err := dial(s.ctx(), "n1")
			s.must(nil, err)
			s.must(fmt.Fprint(conn, step[0], "\r\n"))
			if got, err := bufio.NewReader(conn).ReadString('\n'); !strings.HasPrefix(got, step[1]) {
				t.Errorf("%q: got %q, %v, want %s", step[0], got, err, step[1])
			}
			s.must(nil, conn.Close())
		}
	})
}

func TestQuotaAddsLittleIdleTraffic(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &site{Memory: memory(t, 4), t: t}
		s.must(s.client().CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: "jobs", Mode: store.CP, Groups: 16, Replicas: 1}))
		traffic := func() uint64 {
			ofNodes := func(from, to string, _ link.Kind) bool { return from != link.Client && to != link.Client }
			time.Sleep(8 * time.Second)
			before := s.Usage(ofNodes).Bytes
			time.Sleep(10 * time.Second)
			return s.Usage(ofNodes).Bytes - before
		}
		without := traffic()
		s.must(nil, s.client().SetQuota(s.ctx(), "jobs", 1<<30))
		with := traffic()
		if t.Logf("%d bytes with a quota, and %d without", with, without); with >= 2*without {
			t.Error("the quota doubles the traffic")
		}
	})
}
