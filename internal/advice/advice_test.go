package advice_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/store"
)

func replace() advice.Advice {
	return advice.Format("%v; if it is gone for good, %v, or kvctl keyspace delete %s",
		advice.Restart("n1"), advice.RemoveDead("n1").IfGone("n1").Before(advice.Upgrade()), "orders")
}

func TestFormatBuildsTextAndStepsTogether(t *testing.T) {
	const want = `{"try":"kvctl node restart n1; if it is gone for good, kvctl cluster remove n1 --dead, then kvctl cluster upgrade, ` +
		`or kvctl keyspace delete orders","advice":[{"action":"start","nodes":["n1"]},` +
		`{"action":"run","args":["cluster","remove","n1","--dead"],"nodes":["n1"],"if":"gone",` +
		`"then":{"action":"run","args":["cluster","upgrade","--yes"]}}]}`
	if got, err := json.Marshal(replace()); err != nil || string(got) != want {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
}

func TestErrorKeepsItsSteps(t *testing.T) {
	e := replace().On(&store.Error{Code: store.Invalid})
	for name, err := range map[string]error{
		"wrapped":      errors.Join(fmt.Errorf("n1: %w", e.WithCall("remove", "", store.GroupID{}, "n2"))),
		"after an RPC": protocol.FromStatus(protocol.Status(e)),
	} {
		if got := advice.Of(err); !reflect.DeepEqual(got, replace().Steps) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestErrorWithoutTheTextHasNoSteps(t *testing.T) {
	replaced := replace().On(&store.Error{Code: store.Invalid})
	replaced.Try = "again"
	for _, err := range []error{nil, errors.New("other"), &store.Error{Try: "kvctl cluster add"}, &store.Error{Advice: "{"}, replaced} {
		if got := advice.Of(err); got != nil {
			t.Errorf("%#v: %+v", err, got)
		}
	}
}
