package token

import (
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

var (
	signingKey = &SigningKey{1}
	signedAt   = time.Unix(1<<30-2, 0) // just before the low byte wraps
)

func revision(shard uint32, n uint64) Deps {
	return Deps{Entries: Entries{[]dependency{{store.GroupID{Keyspace: 2, Shard: shard}, Component{1, n}}}}}
}

// signedToken returns the token of a new session after a response with d, as another process receives it.
func signedToken(t *testing.T, d Deps) Token {
	t.Helper()
	tok := Token{Cluster: strings.Repeat("a", 32), Epoch: 1}
	signatures := signingKey.Sign(nil, d.Entries, &tok, signedAt)
	tok.Learn(store.GroupID{}, d)
	tok.AddSignatures(signatures)
	parsed, err := Parse(tok.String())
	if err != nil || !same(parsed.All(), d) {
		t.Fatalf("the token has %v, want %v: %v", parsed.All(), d, err)
	}
	return parsed
}

func verified(tok Token) Deps {
	return Deps{Entries: signingKey.Verify(tok.All().Entries, &tok, signedAt)}
}

func TestOnlyCPRevisionsAreSigned(t *testing.T) {
	cp := revision(0, 7).Join(revision(2, 9))
	ap := Deps{Entries: Entries{[]dependency{{store.GroupID{Keyspace: 2, Shard: 1}, Component{MaxEpoch, 5}}}}}
	if got := verified(signedToken(t, cp.Join(ap).Join(Deps{Mark: Mark{1, 3}}))); !same(got, cp) {
		t.Errorf("verified %v, want %v", got, cp)
	}
}

func TestSignatureExpires(t *testing.T) {
	tok := signedToken(t, revision(0, 7))
	for age := time.Duration(-600); age <= 600; age++ {
		valid := !signingKey.Verify(tok.All().Entries, &tok, signedAt.Add(age*time.Second)).Empty()
		if valid != (age.Abs() <= 3) {
			t.Errorf("after %d s: valid is %t", age, valid)
		}
	}
}

// Changes each byte of a token to every other value, and corrects the checksum.
func TestChangedTokenProvesNothingElse(t *testing.T) {
	issued := revision(0, 7).Join(revision(1, 9))
	tok := signedToken(t, issued)
	if got := new(SigningKey).Verify(issued.Entries, &tok, signedAt); !got.Empty() {
		t.Errorf("another key verifies %v", got)
	}
	b, _ := tok.Encode()
	for i := range len(b) - 4 {
		for value := range 256 {
			body := append([]byte(nil), b[:len(b)-4]...)
			body[i] = byte(value)
			if forged, err := Decode(seal(body)); err == nil && !verified(forged).Beyond(issued).Empty() {
				t.Fatalf("byte %d as %d proves %v", i, value, verified(forged))
			}
		}
	}
}

func TestMergeKeepsTheSignatureOfTheLaterRevision(t *testing.T) {
	a, b := signedToken(t, revision(0, 7).Join(revision(1, 9))), signedToken(t, revision(0, 8).Join(revision(1, 2)).Join(revision(2, 1)))
	if err := a.Merge(b); err != nil || !same(verified(a), a.All()) {
		t.Errorf("verified %v of %v: %v", verified(a), a.All(), err)
	}
}

func TestSignaturesNeverOverflowACookie(t *testing.T) {
	var d Deps
	for shard := range uint32(256) {
		d = d.Join(revision(shard, 1<<20))
		tok := signedToken(t, d)
		if signed, length := verified(tok).Len(), len(tok.String()); (signed > 0 || tok.Size().Bytes <= Full) && length > 3400 || shard < 64 && signed != d.Len() {
			t.Fatalf("%d groups: %d are signed, in %d characters", d.Len(), signed, length)
		}
	}
}

// The revisions of a migrated or restored keyspace take eight bytes.
func TestFullTokenWithReadsAndWritesFitsIntoACookie(t *testing.T) {
	for _, n := range []uint64{1, 1 << 20, 1 << 30, 1 << 51} {
		tok := Token{Cluster: strings.Repeat("0", 32), Epoch: 1}
		for shard := uint32(128); tok.Size().Bytes <= Full; shard++ {
			if length := len(tok.String()); length > 3400 {
				t.Fatalf("%d groups at revision %d take %d characters", tok.Size().Groups, n, length)
			}
			tok.raise(progress{group: store.GroupID{Keyspace: 2, Shard: shard}, id: 1, read: n, write: n})
		}
	}
}
