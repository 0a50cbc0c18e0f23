package check

import (
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
)

// The group is on n1, n2 and n3, so the smaller side of the cut has its majority.
func TestMinorityOfNodesMayBeMajorityOfGroup(t *testing.T) {
	text := askedOf("n3", 1, 9, "put x #") + askedOf("n1", 11, 30, "put x # served_by=n1") +
		askedOf("n3", 11, 30, "put! x # code=Unavailable") + askedOf("n3", 31, 40, "put x #")
	for dumps, want := range map[string]Verdict{"\nn1 end\nn2 end\nn3 end": Pass, everywhere: Fail} {
		if got := runClaim(t, readText(t, string(checktest.Lines(t, "cp", text+dumps))+cutOff), "availability"); got.Verdict != want {
			t.Errorf("with the dumps %q: %s: %s", dumps, got.Verdict, got.Sentence)
		}
	}
}
