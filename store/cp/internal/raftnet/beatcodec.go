package raftnet

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// encodeBeat encodes the claims that follow those before. It may leave out unchanged ones, so that
// one busy group among many does not fill a narrow link with heartbeats.
func encodeBeat(claims, before []claim) []byte {
	if slices.Equal(claims, before) {
		return binary.BigEndian.AppendUint32(nil, sameAgain)
	}
	b, head := make([]byte, 4, 4+claimLen*len(claims)), uint32(0)
	changes := len(claims) == len(before)
	if changes {
		head = onlyChanges
	}
	for i, c := range claims {
		if changes {
			if c == before[i] {
				continue
			}
			b = binary.BigEndian.AppendUint32(b, uint32(i))
		}
		head++
		b = binary.BigEndian.AppendUint64(b, c.group.Keyspace)
		b = binary.BigEndian.AppendUint32(b, c.group.Shard)
		for _, v := range []uint64{c.lineage, c.term, c.match.Index, c.match.Term, c.match.Commit} {
			b = binary.BigEndian.AppendUint64(b, v)
		}
	}
	binary.BigEndian.PutUint32(b, head)
	return b
}

// answerLen returns the length in bytes of the answer to so many claims.
func answerLen(claims int) int { return max((claims+7)/8, 1) }

// readBeat reads the claims that follow those before, which it may overwrite.
func readBeat(in io.Reader, before []claim) ([]claim, error) {
	var head [4]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, err
	}
	count := binary.BigEndian.Uint32(head[:])
	switch {
	case count == sameAgain:
		return before, nil
	case count >= onlyChanges:
		return before, readChanges(in, before, count-onlyChanges)
	case count > maxClaims:
		return nil, fmt.Errorf("cp: a heartbeat for %d groups, the limit is %d", count, maxClaims)
	}
	b := make([]byte, claimLen*int(count))
	if _, err := io.ReadFull(in, b); err != nil {
		return nil, err
	}
	claims := make([]claim, count)
	for i := range claims {
		claims[i] = decodeClaim(b[claimLen*i:])
	}
	return claims, nil
}

// readChanges replaces count of the claims.
func readChanges(in io.Reader, claims []claim, count uint32) error {
	var b [4 + claimLen]byte
	for range count {
		if _, err := io.ReadFull(in, b[:]); err != nil {
			return err
		}
		i := binary.BigEndian.Uint32(b[:])
		if i >= uint32(len(claims)) {
			return fmt.Errorf("cp: a heartbeat changes claim %d of %d", i, len(claims))
		}
		claims[i] = decodeClaim(b[4:])
	}
	return nil
}

func decodeClaim(b []byte) claim {
	return claim{
		group:   store.GroupID{Keyspace: binary.BigEndian.Uint64(b), Shard: binary.BigEndian.Uint32(b[8:])},
		lineage: binary.BigEndian.Uint64(b[12:]), term: binary.BigEndian.Uint64(b[20:]),
		match: Position{Index: binary.BigEndian.Uint64(b[28:]), Term: binary.BigEndian.Uint64(b[36:]), Commit: binary.BigEndian.Uint64(b[44:])},
	}
}
