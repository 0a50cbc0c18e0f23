package client_test

import (
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

func TestRevisionOfAnAbsentKeyCreatesItOnce(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		for _, at := range []string{"", "n2"} {
			ks := join(t, m, at).Keyspace("ks")
			must(t, errOf(ks.Put(t.Context(), "other", value)))
			for name, write := range map[string]func(key string, revision uint64) bool{
				"put": func(key string, revision uint64) bool {
					return errOf(ks.Put(t.Context(), key, value, client.IfRevision(revision))) == nil
				},
				"zero": func(key string, _ uint64) bool {
					return errOf(ks.Put(t.Context(), key, value, client.IfRevision(0))) == nil
				},
				"batch": func(key string, revision uint64) bool {
					done, err := ks.Batch(t.Context(), []store.Command{{Op: store.Put, Key: key, If: store.Condition{Kind: store.IfRevision, Revision: revision}}})
					return err == nil && done[0].Err == nil
				},
				"txn": func(key string, revision uint64) bool {
					txn := store.Txn{If: []store.Compare{client.ChangedAt(key, revision)}, Then: []store.Step{client.PutStep(key, value)}}
					r, err := ks.Txn(t.Context(), txn)
					if txn.If[0].Number != revision {
						t.Error("the caller's comparison was changed")
					}
					return err == nil && r.Held
				},
			} {
				item, err := ks.Get(t.Context(), at+name)
				must(t, err)
				if first, second := write(item.Key, item.Revision), write(item.Key, item.Revision); !first || second {
					t.Errorf("%s %s: the first write succeeds: %v, the second: %v", at, name, first, second)
				}
			}
		}
	})
}

func TestRevisionOfADeletedKeyDoesNotCreateIt(t *testing.T) {
	whole(t, 1, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		must(t, errOf(ks.Get(t.Context(), "k")))
		put, err := ks.Put(t.Context(), "k", value)
		must(t, err)
		must(t, errOf(ks.Get(t.Context(), "other"))) // absent at the revision of the put
		must(t, errOf(ks.Delete(t.Context(), "k")))
		must(t, errOf(ks.Get(t.Context(), "k")))
		wantCode(t, errOf(ks.Put(t.Context(), "k", value, client.IfRevision(put.Revision))), store.Conflict)
	})
}
