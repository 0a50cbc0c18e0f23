package token

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// Nodes sign the revisions of cp groups in their responses, so that other nodes accept them as dependencies without
// asking anyone (ADR 0013). A signature is optional: a missing, wrong or expired one only costs that question.

// SigningKey is a secret that all nodes of a cluster share.
type SigningKey [16]byte

// A signature has the low byte of the Unix time in seconds, followed by a MAC.
const macBits = 48

// signatureLife is by how many seconds the clocks of signer and verifier may differ. A restore can undo a commit,
// so a signature must not outlast the proofs that nodes cache.
const signatureLife = 3

// signature returns the signature of c at a time. A truncated hash with a secret prefix is a sound MAC for messages
// of a fixed length. This one takes a single block, and a write may need dozens.
func (k *SigningKey) signature(c dependency, second int64) uint64 {
	b := append(make([]byte, 0, sha256.BlockSize), k[:]...)
	b = binary.BigEndian.AppendUint32(b, c.group.Shard)
	for _, n := range [...]uint64{c.group.Keyspace, c.ID, c.N, uint64(second)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	sum := sha256.Sum256(b)
	return uint64(uint8(second))<<macBits | binary.BigEndian.Uint64(sum[:])>>(64-macBits)
}

// Sign appends to b the signatures of the cp revisions in d that the session has not seen.
func (k *SigningKey) Sign(b []byte, d Entries, session *Token, now time.Time) []byte {
	for _, c := range d.list {
		if c.ID >= MaxEpoch || session.hasPassed(c) {
			continue
		}
		if b == nil {
			b = make([]byte, 0, 16*len(d.list))
		}
		b = binary.AppendUvarint(binary.AppendUvarint(appendGroup(b, c.group), c.ID), c.N)
		b = binary.BigEndian.AppendUint64(b, k.signature(c, now.Unix()))
	}
	return b
}

// Verify returns the part of d for which the session has a valid signature.
func (k *SigningKey) Verify(d Entries, session *Token, now time.Time) Entries {
	return d.where(func(c dependency) bool {
		i, known := session.seen.search(c.group, c.ID)
		if !known || session.seen[i].signature == 0 {
			return false
		}
		signature := session.seen[i].signature
		age := int64(int8(uint8(now.Unix()) - uint8(signature>>macBits)))
		return max(age, -age) <= signatureLife && signature == k.signature(c, now.Unix()-age)
	})
}

// AddSignatures stores a result of Sign. It ignores the signatures of revisions that are not the token's latest,
// and input that it cannot decode.
func (t *Token) AddSignatures(b []byte) {
	for r := (reader{b: b}); len(r.b) > 0 && r.err == nil; {
		c, signature := dependency{r.group(), Component{r.uvarint(), r.uvarint()}}, r.uint64()
		if i, known := t.seen.search(c.group, c.ID); known && t.seen[i].dependency() == c && t.seen[i].signature == 0 {
			t.seen[i].signature, t.encoded = signature, encoding{}
		}
	}
}

// signatureGroup holds the signatures in an encoded token. The ID of each component is the position of the signed
// one among all others, and its read number is the signature. The group does not exist, so that
// clients can read the token and pass it on.
var signatureGroup = store.GroupID{Keyspace: contract.CatalogKeyspace, Shard: math.MaxUint32}

// Signatures are left out of a token that would exceed signedBytes with them, and so be too long for a cookie.
const (
	signedBytes    = 2540 // 3,400 characters of base64, with the checksum
	signatureBytes = 8 + binary.MaxVarintLen64 + 1
)

// appendSignatures appends signatureGroup with at most room bytes, or nothing if it would be empty.
func (v vector) appendSignatures(b []byte, room int) []byte {
	n := 0
	for _, m := range v {
		if m.signature != 0 && (n+2)*signatureBytes <= room { // one more for the header
			n++
		}
	}
	if n == 0 {
		return b
	}
	b = binary.AppendUvarint(appendGroup(b, signatureGroup), uint64(n))
	for i, m := range v {
		if m.signature != 0 && n > 0 {
			b, n = progress{id: uint64(i), read: m.signature}.append(b), n-1
		}
	}
	return b
}

// attachSignatures moves the components of signatureGroup in a decoded token to those that they sign.
func (t *Token) attachSignatures() {
	first, _ := t.seen.search(signatureGroup, 0)
	end := first
	for end < len(t.seen) && t.seen[end].group == signatureGroup {
		end++
	}
	after := t.seen[end:] // only the catalog sorts earlier, and it is not signed
	for _, m := range t.seen[first:end] {
		if i := m.id - uint64(first); i < uint64(len(after)) {
			after[i].signature = m.read
		}
	}
	t.seen = append(t.seen[:first], after...)
}
