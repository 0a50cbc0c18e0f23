package check

import (
	"strings"
	"testing"
	"unicode"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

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
