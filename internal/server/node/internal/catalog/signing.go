package catalog

import (
	"context"
	"crypto/rand"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// SigningKey returns the key for session tokens, or nil if there is none yet. Backups do not include it.
func (c *Catalog) SigningKey() *token.SigningKey { return c.view.Load().signing }

// CreateSigningKey stores a random key. It returns Conflict if there is one.
func (c *Catalog) CreateSigningKey(ctx context.Context) error {
	var key token.SigningKey
	_, _ = rand.Read(key[:]) // never fails
	return c.remote.Put(ctx, signingKey, key[:], store.Condition{Kind: store.IfAbsent})
}
