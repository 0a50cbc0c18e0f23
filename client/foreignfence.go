package client

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// Limits of the search for the keyspace of a fence.
const (
	fenceSearchTime  = time.Second
	fenceSearchCalls = 16
)

// explainFence replaces the error of a lost fence by Invalid if the fence is current in another keyspace. It
// returns other errors unchanged. It has to search, because a fence does not name its keyspace.
func (k *Keyspace) explainFence(ctx context.Context, f Fence, err error) error {
	if e, ok := errors.AsType[*store.Error](err); !ok || e.Op != fencedWrite {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, fenceSearchTime)
	defer cancel()
	search, ctx := errgroup.WithContext(ctx)
	search.SetLimit(fenceSearchCalls)
	for _, other := range k.c.router.Topology().Keyspaces {
		if other.Mode != store.CP || other.Name == k.name || other.ID == contract.CatalogKeyspace {
			continue
		}
		search.Go(func() error {
			// The new session keeps the caller's from depending on the other keyspace.
			item, err := k.c.Keyspace(other.Name).forInternalUse().Get(ctx, f.Key, At(Strong), In(k.c.NewSession()))
			// An ordinary key can have the same name and revision by chance. The key of a holder has a lease.
			if held := err == nil && item.Created == f.Revision && item.Lease != 0; !held {
				return nil // also if the keyspace cannot be read, because the fence was refused in any case
			}
			return &store.Error{
				Code: store.Invalid, Keyspace: k.name, Msg: "the fencing token belongs to another keyspace, " + other.Name,
				Try: "a lock or an election in the keyspace " + k.name,
			}
		})
	}
	if foreign := search.Wait(); foreign != nil {
		return foreign
	}
	return err
}
