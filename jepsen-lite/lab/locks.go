package lab

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// lockTTL is the default time after which a lock expires if its holder does not renew it.
const lockTTL = 2 * time.Second

func lock(ctx context.Context, c *call) (any, error) {
	v, err := c.useSession(ctx)
	if err != nil {
		return nil, err
	}
	defer v.release()
	began := time.Now()
	l, err := v.client.Keyspace(c.text("keyspace")).Lock(ctx, c.text("name"), c.time("ttl", lockTTL), client.In(v.live), client.WithTimeout(c.time("timeout", opTimeout)))
	fields := commonFields(store.Proof{}, err)
	fields["took_ms"] = format.Milliseconds(time.Since(began))
	if err != nil {
		return fields, nil
	}
	fields["fence"] = strconv.FormatUint(l.Fence().Revision, 10)
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	c.world.locks[c.text("session")+"\x00"+c.text("name")] = l
	return fields, nil
}

func (c *call) heldLock(name string) *client.Lock {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	return c.world.locks[c.text("session")+"\x00"+name]
}

func unlock(ctx context.Context, c *call) (any, error) {
	l := c.heldLock(c.text("name"))
	if l == nil {
		return nil, &store.Error{Code: store.Invalid, Op: "unlock", Msg: fmt.Sprintf("the session has no lock %q", c.text("name"))}
	}
	fields := commonFields(store.Proof{}, l.Unlock(ctx))
	return fields, nil
}
