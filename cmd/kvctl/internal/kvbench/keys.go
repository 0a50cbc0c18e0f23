package kvbench

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"strings"

	"github.com/dialkv/dialkv/client"
)

// newPrefix returns a random prefix, so that a measurement shares no key with an application or another measurement.
func newPrefix() string { return "bench-" + strings.ToLower(rand.Text()[:8]) + "/" }

// key returns the key with a number below keyCount. Every key that a load writes begins with such a key.
func (l load) key(n int) string { return fmt.Sprintf("%s%04d", l.prefix, n) }

// fill writes all keys. It does not cancel a write, which could then be applied after cleanUp.
func (b *bench) fill(ctx context.Context) error {
	return b.each(func(i int, k *client.Keyspace, s *client.Session) error {
		for n := i; n < keyCount && ctx.Err() == nil; n += b.Clients {
			if _, err := k.Put(context.WithoutCancel(ctx), b.load.key(n), b.load.value, client.In(s), client.WithTimeout(opTimeout)); err != nil {
				return err
			}
		}
		return context.Cause(ctx)
	})
}

// cleanUp deletes the keys of the measurement. A failure is only a warning, because the results are valid.
func (b *bench) cleanUp(ctx context.Context) {
	var err error
	all := b.conns[0].NewSession()
	for _, s := range b.sessions { // on ap, a delete removes only the writes that it has seen
		err = cmp.Or(err, all.Join(s.Token()))
	}
	if err = cmp.Or(err, b.deleteKeys(ctx, all)); err != nil {
		_ = b.deleteKeys(ctx, b.conns[0].NewSession()) // it does not wait for the writes of a node that is down
		b.Progress("warning: temporary keys may remain: %v\ntry: kvctl delete %s --prefix %s", err, b.Keyspace, b.load.prefix)
	}
}

func (b *bench) deleteKeys(ctx context.Context, s *client.Session) error {
	k := b.conns[0].Keyspace(b.Keyspace)
	// One command for all keys would end the application's watches with Compacted.
	for _, digit := range "0123456789" {
		if _, err := k.DeletePrefix(ctx, b.load.prefix+string(digit), client.In(s), client.WithTimeout(opTimeout)); err != nil {
			return err
		}
	}
	return nil
}
