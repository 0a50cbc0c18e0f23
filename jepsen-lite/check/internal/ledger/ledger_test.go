package ledger

import (
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
)

func TestVerdicts(t *testing.T) {
	for _, c := range []struct {
		name       string
		check      func(*Index) verdict.Result
		mode, text string
		want       verdict.Verdict
	}{
		{"a scan is older than a write", (*Index).Scans, "cp", "a 1-2 put x 1 rev=2\nb 3-4 scan - rev=1", verdict.Pass},
		{"a scan lacks a key of its revision", (*Index).Scans, "cp", "a 1-2 put x 1 rev=2\nb 3-4 scan - rev=2", verdict.Fail},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := record.New(checktest.Script(t, c.mode, c.text))
			if res := c.check(NewIndex(r)); res.Verdict != c.want {
				t.Errorf("want %s, got %+v", c.want, res)
			}
		})
	}
}

// The revisions of the writes are in order, but the read has none, so they say nothing about it.
func TestLedgerDoesNotProveAReadWithoutRevision(t *testing.T) {
	r := record.New(checktest.Script(t, "cp", "a 1-2 incr x 1 sum=1 rev=1\nb 3-4 get x 7"))
	if NewIndex(r).ProveOrder("ks").Proved {
		t.Error("the order is proved")
	}
}
