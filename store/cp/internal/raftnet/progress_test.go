package raftnet

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/link"
)

func TestAppendFailsOnlyWithoutProgress(t *testing.T) {
	for name, tt := range map[string]struct {
		rule           link.Rule
		disk           time.Duration
		fails, shrinks bool
	}{
		"narrow link":        {rule: link.Rule{Bandwidth: 2000}, shrinks: true},
		"slow disk":          {disk: 8 * time.Second},
		"large packets lost": {rule: link.Rule{MTU: 1400}, fails: true},
		"partition":          {rule: link.Rule{Action: link.Hole}, fails: true},
	} {
		for _, size := range []int{maxSharedAppend / 2, maxAppendBytes / 2} {
			onTwoNodes(t, func(t *testing.T, n *twoNodes) {
				n.share()
				trans := n.open(0, (&fakeFollower{disk: tt.disk}).process)
				tt.rule.From, tt.rule.To = "n1", "n2"
				if err := n.network.Rules().Set([]link.Rule{tt.rule}); err != nil {
					t.Fatal(err)
				}

				began := time.Now()
				err := tryAppend(trans, 1, size)

				if took := time.Since(began); (err != nil) != tt.fails || tt.fails && took > RequestTimeout*11/10 {
					t.Errorf("%s, %d bytes: got %v after %v", name, size, err, took)
				}
				if lag := trans.MaxLag("n2"); size > maxSharedAppend && (lag < maxAppendBytes) != tt.shrinks {
					t.Errorf("%s: the next append may have %d bytes", name, lag)
				}
				n.setLink(2*oneWay, link.Reset)
			})
		}
	}
}

func TestSlownessIsForgotten(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		n.share()
		mustAppend(t, n.open(0, func(rpc raft.RPC) (raft.RPCResponse, bool) {
			time.Sleep(600 * time.Millisecond)
			return acknowledge(rpc)
		}), 1, 0)
		for _, want := range []time.Duration{2 * reportPeriod, 0} {
			if sender, receiver := n.muxes["n1"].Slowness("n2"), n.muxes["n2"].Slowness("n1"); sender != want || receiver != want {
				t.Errorf("the sender has %v and the receiver %v, want %v", sender, receiver, want)
			}
			time.Sleep(slownessMemory)
		}
	})
}

func TestHeartbeatCarriesOnlyChanges(t *testing.T) {
	before := []claim{{term: 1}, {term: 2}, {term: 3}}
	changed := []claim{{term: 1}, {term: 2, match: Position{7, 2, 6}}, {term: 3}}
	for _, tt := range []struct {
		claims   []claim
		upgraded bool
		size     int
	}{
		{before, true, 4},
		{changed, true, 8 + claimLen},
		{changed, false, 4 + 3*claimLen},
		{changed[1:], true, 4 + 2*claimLen},
		{nil, true, 4},
	} {
		beat := encodeBeat(tt.claims, before, tt.upgraded)
		got, err := readBeat(bytes.NewReader(beat), slices.Clone(before))
		if err != nil || !slices.Equal(got, tt.claims) || len(beat) != tt.size {
			t.Errorf("%+v arrives in %d bytes as %+v, %v", tt, len(beat), got, err)
		}
	}
	if _, err := readBeat(bytes.NewReader(encodeBeat(changed, before, true)), nil); err == nil {
		t.Error("a change of an unknown claim is accepted")
	}
}

func TestGroupsTakeTurnsToDialUnlessTheNodeIsOnlyDistant(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		m := n.muxes["n1"]
		wantTurns := func(when string, want int) {
			got := 0
			for range 2 * maxDials {
				if end, err := m.awaitDialTurn(t.Context(), "n2"); err == nil {
					defer end()
					got++
				}
			}
			if got != want {
				t.Errorf("%s: %d dials at a time, want %d", when, got, want)
			}
		}
		n.share()
		wantTurns("near", maxDials)
		n.openDistant(new(fakeFollower))
		time.Sleep(5 * time.Second)
		wantTurns("distant", 2*maxDials)
		for range maxDials + 1 {
			m.noteDial("n2", time.Second, nil)
		}
		wantTurns("after a pause", 2*maxDials)
		time.Sleep(time.Second)
		m.noteDial("n2", time.Second, nil)
		wantTurns("distant and slow", maxDials)
	})
}
