package setup

import (
	"fmt"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

func TestScrubNamesKeysThatDifferOrCannotBeRead(t *testing.T) {
	same, broken := &kvpb.KeyDigest{Key: []byte("same"), Sum: 1}, &kvpb.KeyDigest{Key: []byte("broken"), Unreadable: true}
	got := differingKeys([]string{"n1", "n2"}, []*kvpb.DigestResponse{
		{Keys: []*kvpb.KeyDigest{same, broken, {Key: []byte("only"), Sum: 2}}},
		{Keys: []*kvpb.KeyDigest{same, broken}},
	})
	const want = "[{broken map[n1:unreadable n2:unreadable]} {only map[n1:0000000000000002 n2:absent]}]"
	if fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
