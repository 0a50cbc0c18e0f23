package cp_test

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// countedLog adds up the data of the entries that are read from it.
type countedLog struct {
	cp.Log
	read *atomic.Int64
}

func (l countedLog) GetLog(index uint64, log *raft.Log) error {
	err := l.Log.GetLog(index, log)
	l.read.Add(int64(len(log.Data)))
	return err
}

func TestLeaderReadsMissedEntriesOnce(t *testing.T) {
	linktest.Large(t)
	for _, test := range []struct {
		name    string
		entries int
		sizes   []int // of the values, in turn
		restart bool
	}{
		{name: "one entry in an append", entries: 6, sizes: []int{600 << 10}},
		{name: "several entries in an append", entries: 70, sizes: []int{100, 1 << 10, 150 << 10}},
		{name: "small entries", entries: 150, sizes: []int{2 << 10}},
		// The leader cannot commit anything before the member has caught up.
		{name: "after a restart of the leader", entries: 6, sizes: []int{600 << 10}, restart: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				read := map[string]*atomic.Int64{"n1": {}, "n2": {}, "n3": {}}
				c := newCluster(t, 3, func(cfg *cp.Config) {
					cfg.OpenLog = func(e *engine.Engine, g store.GroupID) (cp.Log, io.Closer, error) {
						log, closer, err := cp.EngineLog(e, g)
						return countedLog{log, read[cfg.Node]}, closer, err
					}
				})
				away := c.follower()
				c.stop(away)
				values, missed := make(map[string]string), 0
				for i := range test.entries {
					key := fmt.Sprint("k", i)
					values[key] = strings.Repeat(fmt.Sprint(i%10), test.sizes[i%len(test.sizes)])
					missed += len(values[key])
					c.put(key, values[key])
				}
				leader := c.leader()
				if test.restart {
					c.close()
					c.start(leader.name, leader.fs, c.names)
				}

				read[leader.name].Store(0)
				back := c.start(away.name, away.fs, c.names)
				for key, want := range values {
					c.leader()
					if got, err := back.get(within(t, time.Minute), key, store.Strong); err != nil || got != want {
						t.Fatalf("the member that was away reads %d bytes of %s, want %d: %v", len(got), key, len(want), err)
					}
				}
				if got := int(read[leader.name].Load()); got < missed/2 || got > missed*5/4 {
					t.Errorf("the leader has read %d bytes to send %d", got, missed)
				}
			})
		})
	}
}
