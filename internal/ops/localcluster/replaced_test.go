package localcluster_test

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// The client at n3 knows the keyspace by its old ID, and n3 lacks the session's write to the new one.
func TestScanAtANodeCoversItsSessionInARecreatedKeyspace(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		cfg := client.KeyspaceConfig{Name: "jobs", Mode: store.AP}
		s, _ := migrationSite(t, 0, cfg)
		reader, err := s.Client(s.ctx(), "n3")
		s.must(nil, err)
		defer reader.Close()
		s.must(reader.Keyspace("jobs").Mode(s.ctx()))
		s.delete()
		s.must(s.client().CreateKeyspace(s.ctx(), cfg))
		s.must(reader.Keyspace("jobs").Get(s.ctx(), "k"))

		s.must(nil, s.SetFaults(s.ctx(), link.Isolate("n3", s.Nodes())))
		writer := s.near("n1")
		session := writer.NewSession()
		s.must(writer.Keyspace("jobs").Put(s.ctx(), "k", nil, client.In(session)))
		time.AfterFunc(200*time.Millisecond, func() { s.must(nil, s.SetFaults(s.ctx(), nil)) })
		if n, err := reader.Keyspace("jobs").Count(s.ctx(), store.Query{}, client.In(session)); n != 1 || err != nil {
			t.Errorf("the session counts %d keys after its put: %v", n, err)
		}
	})
}
