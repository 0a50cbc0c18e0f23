package backup_test

import (
	"testing"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

func TestOnlyItsLeaseMakesAKeyAWaiter(t *testing.T) {
	const created, hex, timed = 20, "1a2b3c4d5e6f7081", "kbl0000000000000"
	const dropped, kept, keptWithoutFence = 0, created, created + 1 // the creation revision afterwards
	for name, c := range map[string]struct {
		id      string
		lease   uint64
		granted bool
		want    uint64
	}{
		"waiter whose put granted its lease":  {timed, created, true, dropped},
		"waiter named after its lease":        {"0000000000000013", 0x13, true, dropped},
		"no lease":                            {timed, 0, false, kept},
		"TTL":                                 {hex, created, false, kept},
		"TTL, named after it by chance":       {"0000000000000014", created, false, kept},
		"lease of the application":            {timed, 7, true, kept},
		"named after another lease":           {"0000000000000013", 7, true, kept},
		"TTL, or waiter at cluster version 2": {timed, created, false, keptWithoutFence},
		"lease that was renumbered":           {"0000000000000013", 99, true, keptWithoutFence},
	} {
		record := &logpb.Record{CreateRevision: created, ModifyRevision: created, Lease: c.lease}
		holder := &logpb.Record{CreateRevision: 5, ModifyRevision: 5, Lease: 98} // an earlier restore has renumbered its lease
		stay, waiters := backup.SplitWaiters([]backup.QueueKey{
			{Key: "lock/{a}/" + c.id, Record: record, Granted: c.granted},
			{Key: "lock/{a}/kbk0000000000000", Record: holder, Granted: true},
		})
		got := record.CreateRevision
		if len(waiters) > 0 {
			got = dropped
		}
		if got != c.want || len(stay)+len(waiters) != 2 || stay[0].Record != holder || holder.CreateRevision != 5 {
			t.Errorf("%s: created at %d, want %d; kept %v", name, got, c.want, stay)
		}
	}
}
