package backup

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

var queueKey = regexp.MustCompile(`(?s)^(?:lock|election)/.*\{.+\}.*/[0-9a-v]{16}$`)

// IsQueueKey reports whether a key is named like those that package client writes for the candidates of a lock or an
// election. An application may have such keys, too.
func IsQueueKey(key []byte) bool { return queueKey.Match(key) }

// QueueKey is a saved key for which IsQueueKey is true.
type QueueKey struct {
	Key     string
	Record  *logpb.Record
	Granted bool // it has a lease that outlives its keys, unlike the TTL of an ordinary put
}

// SplitWaiters divides the keys of one group into those that a restore or a recovery keeps, and the waiters.
//
// A waiter may have got the lock after the state was saved. Its fence is accepted as long as its key exists with the
// same creation revision. If the keys before it came back as well, the lock would have several holders.
//
// A key is a waiter only if its lease proves that. If its lease leaves that open, the key is kept, and SplitWaiters
// increments its creation revision, which invalidates a fence. The oldest key of a queue is never changed.
func SplitWaiters(keys []QueueKey) (kept, waiters []QueueKey) {
	slices.SortStableFunc(keys, func(a, b QueueKey) int { return cmp.Compare(a.Record.CreateRevision, b.Record.CreateRevision) })
	held := map[string]bool{}
	for _, k := range keys {
		slash := strings.LastIndexByte(k.Key, '/')
		queue, id := k.Key[:slash], k.Key[slash+1:]
		switch {
		case !held[queue]:
			held[queue] = true
		case k.isCandidate(id) || mutant.DropLockLookalikes && k.Record.Lease != 0:
			waiters = append(waiters, k)
			continue
		case k.mayBeCandidate(id):
			k.Record.CreateRevision++
		}
		kept = append(kept, k)
	}
	return kept, waiters
}

// isCandidate reports whether a lock or an election has written the key. Only store.Command.Enqueue grants a lease
// in the revision that creates a key. A client that grants the lease first names the key after it.
func (k QueueKey) isCandidate(id string) bool {
	return k.Granted && (k.Record.Lease == k.Record.CreateRevision || id == fmt.Sprintf("%016x", k.Record.Lease))
}

// mayBeCandidate reports whether the key has one of the forms in which release 0.4.0 leaves no proof. Before cluster
// version 3, its candidates have the TTL of an ordinary put, and names that begin with a letter after f. And its
// Regrouper gives leases new IDs, above the revisions of their keys, while the waiters are still there.
func (k QueueKey) mayBeCandidate(id string) bool {
	r := k.Record
	isHex := strings.Trim(id, "0123456789abcdef") == ""
	return (k.Granted || !isHex) && (r.Lease == r.CreateRevision || r.Lease > r.ModifyRevision)
}
