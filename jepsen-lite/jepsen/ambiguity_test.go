package jepsen

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check"
)

func TestLastValueOfALogMayBeCutOff(t *testing.T) {
	log := func(f, written, read string) string {
		return strings.TrimSpace(columns("", "0 invoke "+f+" "+written+"\n0 ok "+f+" "+written+"\n1 invoke read nil\n1 ok read "+read))
	}
	expectVerdicts(t, []verdictCase{
		{"a register", log("write", "150", "15"), Options{}, check.Unknown, "line 4 may be cut off"},
		{"a counter", log("add", "150", "15"), Options{}, check.Unknown, "line 4 may be cut off"},
		{"with a line break", log("write", "150", "15") + "\n", Options{}, check.Fail, ""},
		{"no value begins so", log("write", "150", "16"), Options{}, check.Fail, ""},
		{"complete", log("write", "150", "150"), Options{}, check.Pass, ""},
	})
}

func TestReadOfNilNamesTheOption(t *testing.T) {
	text := serial("0 ok write 1; 1 ok read nil -> 1; 1 ok read nil")
	expectVerdicts(t, []verdictCase{
		{"by default", text, Options{}, check.Fail, "--init nil"},
		{"with the option", text, Options{Init: "nil"}, check.Pass, ""},
	})
}

func TestInitIsSpelledAsInTheHistory(t *testing.T) {
	for init, value := range map[string]string{"a": `"a"`, `"a"`: `"a"`, "0": `"0"`, "0.50": "0.5", "{:b 1, :a 2}": "{:a 2 :b 1}"} {
		text := serial("0 ok read nil -> " + value + "; 0 ok write " + strings.NewReplacer("a", "c", "0", "7").Replace(value))
		if got := checked(t, text, Options{Model: "register", Init: init}); got.Verdict == check.Fail {
			t.Errorf("--init %s: got %+v", init, got)
		}
	}
}

func TestKeyPairsKeepTheKeyOfTheOperation(t *testing.T) {
	text := serial("0 ok acquire [7 nil], :key 1; 1 ok acquire [7 nil], :key 2")
	expectVerdicts(t, []verdictCase{{"two locks", text, Options{}, check.Pass, ""}})
}
