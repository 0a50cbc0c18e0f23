package client

import (
	"reflect"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// irrelevantToGets has the fields of a query that cannot change the response to a client's get, with the reason.
var irrelevantToGets = map[string]string{
	"After":    "it is not sent; the node takes it from the token",
	"Batch":    "it is not sent",
	"LastPage": "only a scan has pages",
	"Reader":   "only a scan keeps a view",
}

// Gets that differ in a field must not share a response. So the field is in flightKey, or it prevents sharing, or a
// get with it is invalid.
func TestGetsThatDifferShareNoCall(t *testing.T) {
	var c Client
	var s Session
	for _, get := range []store.Query{{Key: "k", Level: store.Eventual}, {Key: "k", Level: store.Bounded, Bound: time.Second}} {
		if contract.CheckQuery(get) != nil || !c.shared(&get) {
			t.Fatalf("%+v is not shared", get)
		}
		for field := range reflect.TypeFor[store.Query]().Fields() {
			if irrelevantToGets[field.Name] != "" {
				continue
			}
			other := get
			changeField(t, reflect.ValueOf(&other).Elem().FieldByIndex(field.Index))
			if contract.CheckQuery(other) == nil && c.shared(&other) && s.flightKey(store.GroupID{}, &other, nil) == s.flightKey(store.GroupID{}, &get, nil) {
				t.Errorf("%v gets that differ in Query.%s share a response; add the field to flightKey, Client.shared or irrelevantToGets", get.Level, field.Name)
			}
		}
	}
}

func changeField(t *testing.T, v reflect.Value) {
	t.Helper()
	switch {
	case v.CanInt():
		v.SetInt(v.Int() + 1)
	case v.CanUint():
		v.SetUint(v.Uint() + 1)
	case v.Kind() == reflect.Bool:
		v.SetBool(!v.Bool())
	case v.Kind() == reflect.String:
		v.SetString(v.String() + "x")
	default:
		t.Fatalf("changeField cannot change a %v; add a case", v.Type())
	}
}
