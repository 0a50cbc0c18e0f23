package catalog

import "context"

// BalancingPaused reports whether an operator has paused balancing, as far as this node knows.
func (c *Catalog) BalancingPaused() bool { return c.view.Load().paused }

// PauseBalancing records whether balancing is paused. It is paused while the record exists.
func (c *Catalog) PauseBalancing(ctx context.Context, paused bool) error {
	return c.update(ctx, pausedKey, func([]byte) ([]byte, error) {
		if paused {
			return []byte("paused"), nil
		}
		return nil, nil
	})
}
