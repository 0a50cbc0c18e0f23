package catalog

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// Version returns the version of the cluster, as this node knows it. The majority may have a higher one.
func (c *Catalog) Version() clusterversion.Version { return c.Step().Version() }

// Allows reports whether the version of the cluster allows f. It asks the majority before it says no.
func (c *Catalog) Allows(ctx context.Context, f clusterversion.Feature) (bool, error) {
	if c.Version().Allows(f) {
		return true, nil
	}
	step, err := c.ReadStep(ctx)
	return step.Version().Allows(f), err
}

// Step returns the step of an upgrade that the nodes must take, as this node knows it.
func (c *Catalog) Step() clusterversion.Step { return c.view.Load().step }

// ReadStep is like Step, but asks the catalog's majority.
func (c *Catalog) ReadStep(ctx context.Context) (clusterversion.Step, error) {
	b, _, err := c.remote.Get(ctx, stepKey)
	if err != nil {
		return 0, err
	}
	return decodeStep(b)
}

// RaiseStep records a step, unless the cluster is further already. The caller must know that all nodes
// have taken the step before.
func (c *Catalog) RaiseStep(ctx context.Context, step clusterversion.Step) error {
	if c.Step() >= step {
		return nil
	}
	errRecorded := errors.New("the step is recorded")
	err := c.update(ctx, stepKey, func(old []byte) ([]byte, error) {
		recorded, err := decodeStep(old)
		if err == nil && recorded >= step {
			err = errRecorded
		}
		return strconv.AppendUint(nil, uint64(step), 10), err
	})
	if errors.Is(err, errRecorded) {
		return nil
	}
	return err
}

// decodeStep decodes a record, which is a decimal number, or nil in a cluster of the first version. Like
// every release it returns at most the last step that it knows, so an upgrade to a later one waits for it.
func decodeStep(b []byte) (clusterversion.Step, error) {
	if b == nil {
		return clusterversion.First.Step(), nil
	}
	n, err := strconv.ParseUint(string(b), 10, 8)
	return min(clusterversion.Step(n), clusterversion.Newest.Step()), err
}

// MirrorVersion runs until ctx ends, and makes nodes of release 0.3.0 follow the version in their use of
// the floor. They use it if every node has a record floor-reader/<node>. So this node has its record
// exactly while the version allows the floor and such nodes can still run. Nothing else reads the records.
func (c *Catalog) MirrorVersion(ctx context.Context, node string) error {
	wanted := func() bool { return c.Version() == clusterversion.Floor.Since() }
	differs := func() bool { return wanted() != slices.Contains(c.view.Load().readers, node) }
	for c.Await(ctx, differs) {
		write := store.Command{Op: store.Delete, Key: readerPrefix + node}
		if wanted() {
			write.Op = store.Put
		}
		limited, cancel := context.WithTimeout(ctx, syncWait)
		_, _ = c.remote.Write(limited, write) // it is repeated while the record differs
		cancel()
		if sleep.For(ctx, syncPause) != nil {
			break
		}
	}
	return nil
}
