package main

import (
	"io"
	"testing"
)

func TestProfileCountsEachInstructionOnce(t *testing.T) {
	const profile = `version: 1
positions: line
events: Ir
summary: 127

fl=???
fn=github.com/dialkv/dialkv/client.(*Keyspace).Get
0 100
cfn=runtime.mallocgc
calls=2 0
0 20
0 4

fn=runtime.mallocgc
0 20

fn=time.Now
0 3
totals: 127
`
	if got, err := sumProfile(profile); got != (instructions{own: 107, all: 127}) || err != nil {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := sumProfile("fn=0x401000\n0 100\n"); err == nil {
		t.Error("a profile without names is accepted")
	}
}

func TestCostMayGrowOnlyWithinItsLimits(t *testing.T) {
	usual := instructions{own: 1000, all: 2000}
	for last, allowed := range map[instructions]bool{{900, 1800}: true, {1039, 2159}: true, {1041, 2000}: false, {1000, 2161}: false} {
		err := reportCost(io.Discard, releases[0], []instructions{usual, usual, usual}, []instructions{usual, usual, last})
		if (err == nil) != allowed {
			t.Errorf("%+v: %v", last, err)
		}
	}
}
