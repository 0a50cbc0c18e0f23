package verdict

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

func TestALongWitnessSaysThatItIsCut(t *testing.T) {
	v := Violation{Sentence: "so it is"}
	for i := range int64(20) {
		v.Ops = append(v.Ops, &history.Op{ID: i, Begin: i})
	}
	res := v.Result("")
	if len(res.Witness) != MaxWitness || res.Witness[0] != 0 || res.Witness[7] != 19 || !strings.Contains(res.Sentence, "of 20 operations the first and the last 7") {
		t.Errorf("%+v", res)
	}
}
