package check

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
)

// cutOff is a partition of n1 and n2 from the other nodes, from 10 s to 30 s.
const cutOff = `{"seq":10000,"t_ns":10000000000,"type":"fault","fault":"partition","phase":"begin","detail":"n1,n2|n3,n4,n5"}
{"seq":30000,"t_ns":30000000000,"type":"fault","fault":"partition","phase":"end","detail":"n1,n2|n3,n4,n5","since":10100,"until":29900}
`

// everywhere has the dumps of five replicas.
const everywhere = "\nn1 end\nn2 end\nn3 end\nn4 end\nn5 end"

// askedOf returns calls to one node, ten per second between two seconds. A # in the row is replaced
// by a unique value.
func askedOf(node string, from, to int, row string) string {
	var text strings.Builder
	for at := from*1000 + 8*int(node[1]-'0'); at < to*1000; at += 100 {
		value := fmt.Sprint(node, ".", at)
		fmt.Fprintf(&text, "\n%s %d-%d %s node=%s", node, at, at+5, strings.ReplaceAll(row, "#", value), node)
	}
	return text.String()
}

func TestWhatIsOwedIsServed(t *testing.T) {
	const (
		put, none   = "put x #", "put! x # code=Unavailable"
		get, nobody = "get x nil level=eventual", "get! x nil level=eventual code=Unavailable"
	)
	well := askedOf("n1", 1, 9, put) + askedOf("n3", 1, 9, get)
	for name, c := range map[string]struct{ mode, text, fails string }{
		"all is refused after the heal":          {"cp", well + askedOf("n4", 31, 40, none), "after the last heal none of 90 calls was served"},
		"reads are, and writes are not":          {"cp", well + askedOf("n4", 31, 40, nobody) + askedOf("n3", 31, 40, put), "get on ks at eventual"},
		"ap refuses writes on one side":          {"lww", well + askedOf("n1", 11, 20, none) + askedOf("n3", 11, 20, put), "on a minority side of a partition none of 90 calls"},
		"ap refuses reads on the larger side":    {"lww", well + askedOf("n3", 11, 20, nobody) + askedOf("n1", 11, 20, get), "on the majority side of a partition"},
		"cp refuses the majority":                {"cp", well + askedOf("n3", 11, 30, none), "on the majority side of a partition"},
		"a minority acknowledges on cp":          {"cp", well + askedOf("n1", 11, 12, put+" served_by=n1"), "requires a majority, but was served by n1"},
		"one replica passes for a majority":      {"lww", well + askedOf("n1", 11, 12, put+" w=majority served_by=n1"), "put on ks with w=majority"},
		"a minority refuses on cp":               {"cp", well + askedOf("n1", 11, 30, none) + askedOf("n1", 31, 40, put), ""},
		"a minority cannot replicate":            {"lww", well + askedOf("n1", 11, 30, "put! x # w=majority code=NotReplicated"), ""},
		"a session is ahead of a side":           {"lww", well + askedOf("n1", 11, 30, "put! x # code=SessionUnreachable"), ""},
		"there are too many calls":               {"cp", well + askedOf("n1", 31, 40, "put! x # code=Overloaded"), ""},
		"an election after the heal":             {"cp", well + askedOf("n1", 31, 34, none) + askedOf("n1", 34, 35, put), ""},
		"the run ends too early to say":          {"cp", well + askedOf("n1", 31, 34, none), ""},
		"few calls":                              {"cp", well + "\na 31000-31001 " + none + "\na 39000-39001 " + none, ""},
		"one node does not answer":               {"cp", well + askedOf("n1", 31, 40, none) + askedOf("n2", 31, 40, put), ""},
		"what was never served":                  {"lww", well + askedOf("n1", 31, 40, "get! x nil level=quorum code=Unavailable"), ""},
		"a majority was there before the cut is": {"cp", well + "\na 10010-10050 put x a served_by=n1\na 29850-29950 put x b served_by=n1", ""},
	} {
		t.Run(name, func(t *testing.T) {
			for _, placed := range []bool{true, false} {
				text := c.text
				if placed {
					text += everywhere
				}
				got := runClaim(t, readText(t, string(checktest.Lines(t, c.mode, text))+cutOff), "availability")
				inCut := !strings.Contains(c.fails, "after the last heal") && !strings.Contains(c.fails, "eventual")
				if fails := c.fails != "" && (placed || !inCut); (got.Verdict == Fail) != fails || fails && !strings.Contains(got.Sentence, c.fails) {
					t.Errorf("replicas known %t: %s: %s", placed, got.Verdict, got.Sentence)
				}
			}
		})
	}
}
