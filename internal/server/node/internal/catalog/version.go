package catalog

import (
	"context"
	"errors"
	"strconv"

	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
)

// Format returns the format to which the nodes must raise their directories, as this node knows it.
// Earlier releases ignore its record. Without a record the format is the old one.
func (c *Catalog) Format() datadir.Format { return max(c.view.Load().format, datadir.OldFormat) }

// ReadFormat is like Format, but asks the catalog's majority.
func (c *Catalog) ReadFormat(ctx context.Context) (datadir.Format, error) {
	b, _, err := c.remote.Get(ctx, formatKey)
	if err != nil {
		return 0, err
	}
	return decodeFormat(b)
}

// RaiseFormat records a format, unless the cluster is further already. The caller must know that all
// nodes have reached the format before f.
func (c *Catalog) RaiseFormat(ctx context.Context, f datadir.Format) error {
	if c.Format() >= f {
		return nil
	}
	errRecorded := errors.New("the format is recorded")
	err := c.update(ctx, formatKey, func(old []byte) ([]byte, error) {
		recorded, err := decodeFormat(old)
		if err == nil && recorded >= f {
			err = errRecorded
		}
		return strconv.AppendUint(nil, uint64(f), 10), err
	})
	if errors.Is(err, errRecorded) {
		return nil
	}
	return err
}

// decodeFormat decodes a record, which is a decimal number, or nil. It returns at most the newest format
// that this release knows.
func decodeFormat(b []byte) (datadir.Format, error) {
	if b == nil {
		return datadir.OldFormat, nil
	}
	n, err := strconv.ParseUint(string(b), 10, 8)
	return min(datadir.Format(n), datadir.NewFormat), err
}
