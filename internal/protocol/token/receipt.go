package token

import "github.com/dialkv/dialkv/store"

// The floor counts for each keyspace without fsync how often it has dropped lost writes. A session that leaves
// writes of such a keyspace in the floor gets a receipt with that count. If the count has grown since, the session
// may have seen the lost writes (ADR 0013).
//
// The count is the only component of a group that does not exist. A receipt is a component of the catalog's
// group, which clients of every release send with each request. Its ID is MaxEpoch plus the keyspace. Its N falls
// with the count, so that a join keeps the older receipt.
const (
	lossesShard = 1 << 30
	noLosses    = 1 << 32 // the N of a receipt for the count 0
)

func (a dependency) isReceipt() bool { return a.group == store.CatalogGroup && a.ID >= MaxEpoch }

func lossesOf(keyspace, count uint64) dependency {
	return dependency{store.GroupID{Keyspace: keyspace, Shard: lossesShard}, Component{N: count}}
}

// NextLoss returns what raises the count of a keyspace by one when it is joined with the floor d.
func (d Deps) NextLoss(keyspace uint64) Deps {
	return Deps{[]dependency{lossesOf(keyspace, d.number(lossesOf(keyspace, 0))+1)}}
}

// NewReceipt returns the receipt for a keyspace that the floor d gives.
func (d Deps) NewReceipt(keyspace uint64) Deps {
	return Deps{[]dependency{{store.CatalogGroup, Component{MaxEpoch + keyspace, noLosses - d.number(lossesOf(keyspace, 0))}}}}
}

// Receipt returns the receipt for a keyspace in d. It is empty if there is none.
func (d Deps) Receipt(keyspace uint64) Deps {
	return d.where(func(c dependency) bool { return c.isReceipt() && c.ID == MaxEpoch+keyspace })
}

// Receipts returns the keyspaces for which d has a receipt.
func (d Deps) Receipts() (keyspaces []uint64) {
	for _, c := range d.where(dependency.isReceipt).list {
		keyspaces = append(keyspaces, c.ID-MaxEpoch)
	}
	return keyspaces
}

// Receipt returns the token's receipt for a keyspace. It is empty if there is none.
func (t *Token) Receipt(keyspace uint64) Deps {
	if i, known := t.search(store.CatalogGroup, MaxEpoch+keyspace); known {
		return Deps{[]dependency{t.seen[i].dependency()}}
	}
	return Deps{}
}

// LostSince reports whether the floor d has dropped lost writes of a keyspace since it gave the receipt in seen.
func (d Deps) LostSince(seen Deps, keyspace uint64) bool {
	return !seen.Receipt(keyspace).Beyond(d.NewReceipt(keyspace)).Empty()
}
