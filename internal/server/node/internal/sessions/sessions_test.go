package sessions

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/node/internal/stage"
	"github.com/dialkv/dialkv/store"
)

func TestConcurrentRequestsShareOneCall(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var asked []int // groups in each call
		b := &batcher[token.Entries]{jobs: new(jobs), do: func(_ context.Context, d token.Entries) (token.Entries, error) {
			asked = append(asked, d.Size().Groups)
			time.Sleep(time.Second)
			return d, nil
		}}
		results := make(chan error, 4)
		add := func(keyspace uint64) {
			d, err := token.EntriesOf(store.GroupID{Keyspace: keyspace}, token.EncodeEntry([]token.Component{{ID: 1, N: 1}}))
			if err != nil {
				t.Fatal(err)
			}
			b.add(d, func(_ token.Entries, err error) { results <- err })
			time.Sleep(time.Millisecond)
		}
		if add(2); !errors.Is(<-results, errStopping) {
			t.Error("a request was served while no jobs run")
		}
		defer stage.Start(t.Context(), nil, b.jobs.run).Stop()
		time.Sleep(time.Millisecond)

		add(2)
		add(3)
		add(4)

		if err := errors.Join(<-results, <-results, <-results); err != nil || !slices.Equal(asked, []int{1, 2}) {
			t.Errorf("the calls had %v groups, %v; want [1 2]", asked, err)
		}
	})
}
