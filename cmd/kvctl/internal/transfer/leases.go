package transfer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// maxRereads limits how often a key is read again because its lease has ended.
const maxRereads = 20

// leaseTable lists the leases of a cp group in the order of their IDs. A node of an earlier release returns
// only the ID of a key's lease, and there is no read of a single lease.
type leaseTable []lease

type lease struct {
	id   uint64
	left time.Duration // the whole TTL, if the node did not know how much is left
	due  bool          // the leader has said that nothing is left
}

func (t leaseTable) find(id uint64) (lease, bool) {
	i, found := slices.BinarySearchFunc(t, id, func(l lease, id uint64) int { return cmp.Compare(l.id, id) })
	if !found {
		return lease{}, false
	}
	return t[i], true
}

// listLeases adds the leases of a group that are newer than those in its table.
func (e *export) listLeases(ctx context.Context, shard uint32) error {
	table := &e.leases[shard]
	for q := (store.Query{Leases: true, Limit: store.MaxPage}); ; {
		page, err := e.handle.Read(ctx, q, e.callOptions(client.InGroup(shard))...)
		if err != nil {
			return err
		}
		for _, l := range page.Leases {
			if n := len(*table); n == 0 || l.ID > (*table)[n-1].id {
				*table = append(*table, lease{l.ID, cmp.Or(l.Remaining, l.TTL), l.Remaining == 0 && page.Proof.Role == "leader"})
			}
		}
		if q.Page = page.Next; q.Page == "" {
			return nil
		}
	}
}

// withLeaseTTL returns the item with the time that its lease has left.
//
// The leases are listed after the view of the scan was taken. If the lease has ended in between, the
// key has either expired or was put again, which also ends the lease of a put with a TTL. So the key
// is read again, and the result may be a later item, or one that is not found.
func (e *export) withLeaseTTL(ctx context.Context, item client.Item) (_ client.Item, err error) {
	shard := e.info.Shard(item.Key)
	if e.leases[shard] == nil {
		if err := e.listLeases(ctx, shard); err != nil {
			return item, err
		}
	}
	l, listed := e.leases[shard].find(item.Lease)
	for rereads := 0; !listed || l.due && rereads == 0; rereads++ {
		if rereads == maxRereads {
			return item, &store.Error{Code: store.Unavailable, Msg: fmt.Sprintf("the key %.60q gets new leases faster than they can be read", item.Key)}
		}
		if item, err = e.handle.Get(ctx, item.Key, e.callOptions()...); err != nil || item.Lease == 0 {
			return item, err
		}
		if l, listed = e.leases[shard].find(item.Lease); listed {
			break
		}
		if err := e.listLeases(ctx, shard); err != nil {
			return item, err
		}
		l, listed = e.leases[shard].find(item.Lease)
	}
	item.Remaining = []time.Duration{l.left}
	return item, nil
}
