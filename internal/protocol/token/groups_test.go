package token

import (
	"bytes"
	"testing"

	"github.com/dialkv/dialkv/store"
)

const alive, dead = MaxEpoch + 1, MaxEpoch + 2 // actors

var carts, orders = store.GroupID{Keyspace: 3}, store.GroupID{Keyspace: 2}

func wantEntry(t *testing.T, tok *Token, group store.GroupID, level store.Level, want ...Component) {
	t.Helper()
	if got := tok.For(group, level); !bytes.Equal(got, EncodeEntry(want)) {
		components, _ := DecodeEntry(got)
		t.Errorf("%v of group %v needs %v, want %v", level, group, components, want)
	}
}

// stranded returns a token with writes of an actor whose node has died.
func stranded(t *testing.T) *Token {
	t.Helper()
	tok := &Token{Cluster: cluster}
	must(t, tok.Read(carts, EncodeEntry([]Component{{alive, 5}, {dead, 2}})))
	must(t, tok.Wrote(carts, EncodeEntry([]Component{{dead, 9}})))
	must(t, tok.Wrote(orders, EncodeEntry([]Component{{0, 7}})))
	return tok
}

func TestGiveUpKeepsWhatIsHeld(t *testing.T) {
	tok := stranded(t)
	must(t, tok.GiveUp(carts, tok.Clone(), EncodeEntry([]Component{{alive, 8}, {dead, 4}})))

	wantEntry(t, tok, carts, store.Monotonic, Component{alive, 5}, Component{dead, 2})
	wantEntry(t, tok, carts, store.ReadYourWrites, Component{dead, 4})
	wantEntry(t, tok, orders, store.Causal, Component{0, 7})
	if got := tok.Others(carts); got.Len() != 1 {
		t.Errorf("a write would depend on %d other groups, want 1", got.Len())
	}
}

func TestGiveUpKeepsTheClosureOfAnActor(t *testing.T) {
	tok := stranded(t)
	must(t, tok.GiveUp(carts, tok.Clone(), EncodeEntry([]Component{{alive, 8}, {ClosedSum, 4}, {ClosedID, 1}})))

	wantEntry(t, tok, carts, store.ReadYourWrites, Component{ClosedSum, 4}, Component{ClosedID, 1})
}

func TestGiveUpKeepsWhatWasSeenSinceTheCheck(t *testing.T) {
	tok := stranded(t)
	checked := tok.Clone()
	must(t, tok.Read(carts, EncodeEntry([]Component{{dead, 10}})))
	must(t, tok.GiveUp(carts, checked, EncodeEntry([]Component{{alive, 8}})))

	wantEntry(t, tok, carts, store.Causal, Component{alive, 5}, Component{dead, 10})
}

func TestGivenUpWritesAreNotLearnedAgain(t *testing.T) {
	tok := stranded(t)
	must(t, tok.GiveUp(carts, tok.Clone(), EncodeEntry([]Component{{alive, 8}, {dead, 4}})))
	resumed, err := Parse(tok.String())
	must(t, err)

	resumed.Learn(orders, depsOf(t, carts, Component{alive, 6}, Component{dead, 9}))
	wantEntry(t, &resumed, carts, store.Causal, Component{alive, 6}, Component{dead, 4})
	resumed.Learn(orders, depsOf(t, carts, Component{dead, 10}))
	wantEntry(t, &resumed, carts, store.Causal, Component{alive, 6}, Component{dead, 10})
}

func TestMergeGivesUpWhatACopyHasGivenUp(t *testing.T) {
	caller := stranded(t)
	callee := caller.Clone()
	must(t, callee.GiveUp(carts, callee.Clone(), EncodeEntry([]Component{{alive, 8}, {dead, 4}})))

	must(t, caller.Merge(callee))
	wantEntry(t, caller, carts, store.Causal, Component{alive, 5}, Component{dead, 4})

	must(t, caller.Read(carts, EncodeEntry([]Component{{dead, 9}}))) // the node is back
	must(t, caller.Merge(callee))
	wantEntry(t, caller, carts, store.Causal, Component{alive, 5}, Component{dead, 9})
}

func TestDropKeepsWhatHasGrown(t *testing.T) {
	tok := stranded(t)
	settled := tok.All()
	must(t, tok.Read(carts, EncodeEntry([]Component{{alive, 6}})))

	tok.Drop(settled)

	wantEntry(t, tok, carts, store.Causal, Component{alive, 6})
	wantEntry(t, tok, orders, store.Causal)
}

func TestTokenKeepsItsNewestRecordsOfGivenUpWrites(t *testing.T) {
	var tok Token
	giveUp := func(keyspace uint64, groups int) (all Deps) {
		for n := range uint32(groups) {
			all.Entries.add(dependency{store.GroupID{Keyspace: keyspace, Shard: n}, Component{dead, 1}})
		}
		tok.Learn(store.GroupID{}, all)
		checked := tok.Clone()
		for group := range all.Entries.Groups() {
			if err := tok.GiveUp(group, checked, nil); err != nil {
				t.Fatal(err)
			}
		}
		return all
	}
	giveUp(8, maxGivenUp-1)
	if tok.Learn(store.GroupID{}, giveUp(9, 2)); tok.Size() != (Size{}) || tok.GivenUp().Size().Groups != 2 {
		t.Errorf("the token has the size %+v and %d records", tok.Size(), tok.GivenUp().Size().Groups)
	}
	if giveUp(10, 256); tok.GivenUp().Size().Groups != maxGivenUp {
		t.Errorf("the token has %d records", tok.GivenUp().Size().Groups)
	}
}

func TestJoinedReceiptsShowALossBetweenThem(t *testing.T) {
	after := Deps{Losses: Counts{8: 1}}
	both := Deps{Receipts: Counts{8: 0, 9: 0}}.Join(Deps{Mark: Mark{1, 5}, Receipts: after.Losses})
	if !after.LostSince(both, 8) || after.LostSince(both, 9) || after.LostSince(Deps{Receipts: after.Losses}, 8) {
		t.Error("the loss is reported to the wrong receipts")
	}
	if got := both.Mark; got != (Mark{1, 5}) {
		t.Errorf("the mark beside the receipts is %+v", got)
	}
}
