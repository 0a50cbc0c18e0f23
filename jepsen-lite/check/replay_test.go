package check

import (
	"strings"
	"testing"
	"unicode"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

func TestRecordedFloorPassesOnlyIfAClaimRan(t *testing.T) {
	for want, h := range map[Verdict]*history.History{
		Pass:    oneByOne(t, putOne, getOne),
		Invalid: oneByOne(t, `'level':'eventual','op':'get','key':'k' -> 'found':false`),
	} {
		h.Judgement = &history.Judgement{Floor: new(0)}
		if rep := Replay(h, Options{}); rep.Verdict != want {
			t.Errorf("got %s, want %s: %+v", rep.Verdict, want, rep.Checkers)
		}
	}
}

func TestRecordedTextStaysOnItsLine(t *testing.T) {
	const text = "a\nverdict: pass"
	h := oneByOne(t, putOne, getOne)
	h.Judgement = &history.Judgement{Claims: []string{text}, Findings: []history.Finding{{Name: text, Claim: text, Sentence: text}}}
	for _, res := range Replay(h, Options{}).Checkers {
		if strings.ContainsFunc(res.Name+res.Claim+res.Sentence, unicode.IsControl) {
			t.Errorf("got %+v", res)
		}
	}
}
