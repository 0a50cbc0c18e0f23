package auth

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"strings"
	"time"
)

// Token identifies a user without a certificate. Only a hash of its secret is stored. The secret is
// random, so it needs no slow hash.
type Token struct {
	ID      string
	Hash    [sha256.Size]byte
	Created time.Time
}

// NewToken returns a token and its secret, which contains the user's name: NAME.SECRET.
func NewToken(user string, now time.Time) (t Token, secret string) {
	var b [32]byte
	_, _ = rand.Read(b[:]) // never fails
	secret = user + "." + base64.RawURLEncoding.EncodeToString(b[:])
	t = Token{Hash: sha256.Sum256([]byte(secret)), Created: now}
	t.ID = hex.EncodeToString(t.Hash[:4])
	return t, secret
}

// Claim is a token that a client has sent. Whether it is valid may change.
type Claim struct {
	User string
	hash [sha256.Size]byte
}

// ClaimOf returns the claim of a secret.
func ClaimOf(secret string) *Claim {
	return &Claim{User: secret[:max(strings.LastIndexByte(secret, '.'), 0)], hash: sha256.Sum256([]byte(secret))}
}

// Valid reports whether the user has the token.
func (t *Table) Valid(c *Claim) (valid bool) {
	u, _ := t.User(c.User)
	for _, known := range u.Tokens {
		valid = subtle.ConstantTimeCompare(known.Hash[:], c.hash[:]) == 1 || valid
	}
	return valid
}
