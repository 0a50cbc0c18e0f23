package localcluster_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// keyOfEachGroup returns a key in each of the groups of ks.
func (z zoned) keyOfEachGroup(groups int) []string {
	keys := make([]string, groups)
	for i := 0; slices.Contains(keys, ""); i++ {
		if group, known := z.GroupOf("ks", fmt.Sprint(i)); known {
			keys[group.Shard] = fmt.Sprint(i)
		}
	}
	return keys
}

// timeToWriteAll returns how long it takes until each key has accepted a write, or a minute.
func timeToWriteAll(t *testing.T, c *client.Client, keys []string) time.Duration {
	began := time.Now()
	var writes sync.WaitGroup
	for _, key := range keys {
		writes.Go(func() {
			for ; time.Since(began) < time.Minute; time.Sleep(50 * time.Millisecond) {
				if _, err := c.Keyspace("ks").Put(t.Context(), key, nil, client.In(c.NewSession())); err == nil {
					return
				}
			}
		})
	}
	writes.Wait()
	return time.Since(began)
}

func TestManyGroupsFailOverSoonAfterASlowWrite(t *testing.T) {
	linktest.Large(t)
	const groups = 64
	for name, tt := range map[string]struct {
		size  int
		rule  link.Rule
		limit time.Duration
	}{
		"distant": {store.MaxValue, link.Rule{Delay: 70 * time.Millisecond, Bandwidth: 2_000_000}, 3500 * time.Millisecond},
		"narrow":  {64_000, link.Rule{Uplink: 32_000}, 9 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				z := newZoned(t, 3, nil, client.KeyspaceConfig{Groups: groups, LeaderZone: "a"})
				c, keys := z.app("b"), z.keyOfEachGroup(groups)
				files, err := c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "files", Mode: store.CP, LeaderZone: "b"})
				z.must(err)
				timeToWriteAll(t, c, keys)
				z.wantLeaders(15*time.Second, strings.Repeat("n1 ", groups)+"n2")
				tt.rule.From, tt.rule.To = link.Any, link.Any
				z.must(z.SetFaults(t.Context(), []link.Rule{tt.rule}))
				time.Sleep(25 * time.Second) // idle connections are closed
				_, err = files.Put(t.Context(), "report", make([]byte, tt.size))
				z.must(err)

				z.must(z.Kill(t.Context(), "n1"))

				took := timeToWriteAll(t, c, keys)
				t.Logf("the last group accepted a write %v after the crash", took)
				if took > tt.limit {
					t.Errorf("want at most %v", tt.limit)
				}
			})
		})
	}
}

func TestLeaderOfManyGroupsYieldsBehindAWrongMTU(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		const groups = 32 // their heartbeat needs several packets
		z := newZoned(t, 3, nil, client.KeyspaceConfig{Groups: groups, LeaderZone: "a"})
		c, keys := z.app("b"), z.keyOfEachGroup(groups)
		timeToWriteAll(t, c, keys)
		z.wantLeaders(15*time.Second, strings.TrimSpace(strings.Repeat("n1 ", groups)))
		z.must(z.SetFaults(t.Context(), []link.Rule{
			{From: "n1", To: "n2", MTU: 1400}, {From: "n2", To: "n1", MTU: 1400}, {From: "n1", To: "n3", Action: link.Hole},
		}))

		_, _ = c.Keyspace("ks").Put(within(t, time.Second), keys[0], make([]byte, 4000)) // it cannot commit

		took := timeToWriteAll(t, c, keys)
		t.Logf("the last group accepted a write after %v", took)
		if took > 14*time.Second {
			t.Error("want at most 14s")
		}
	})
}
