package catalog

import (
	"context"
	"errors"
	"strconv"

	"github.com/dialkv/dialkv/internal/clusterversion"
)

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

// decodeStep decodes a record, which is a decimal number, or nil in a new catalog and in one of cluster version 1.
// It returns at most the last step that this release knows, so an upgrade to a later one waits for this node.
func decodeStep(b []byte) (clusterversion.Step, error) {
	if b == nil {
		return clusterversion.First.Step(), nil
	}
	n, err := strconv.ParseUint(string(b), 10, 8)
	return min(clusterversion.Step(n), clusterversion.Newest.Step()), err
}
