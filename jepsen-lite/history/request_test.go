package history_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

func wantJSON(t *testing.T, name string, entry any, want string) {
	t.Helper()
	if got, err := json.Marshal(entry); err != nil || string(got) != want {
		t.Errorf("%s is recorded as\n%s (%v), want\n%s", name, got, err, want)
	}
}

func onCP(c store.Command) history.Request { return history.Request{Mode: store.CP, Command: c} }

func onAP(p store.Policy, c store.Command) history.Request {
	return history.Request{Mode: store.AP, Policy: p, Command: c}
}

var (
	putV    = store.Command{Op: store.Put, Key: "k", Value: []byte("v")}
	casV    = store.Command{Op: store.Put, Key: "k", Value: []byte("v"), If: store.Condition{Kind: store.IfValue, Value: []byte("u")}}
	incrTwo = store.Command{Op: store.Increment, Key: "k", Delta: 2}
	getTxn  = store.Command{Op: store.Transact, Txn: &store.Txn{Then: []store.Step{{Op: store.Get, Key: "k"}}}}
)

func TestRequestBecomesACall(t *testing.T) {
	for name, c := range map[string]struct {
		request history.Request
		want    string
	}{
		"a get at the default level": {history.Request{Mode: store.AP, Policy: store.LWW, Query: &store.Query{Key: "k"}},
			`"op":"get","keyspace":"","mode":"ap","conflict":"lww","key":"k","level":"causal"`},
		"a bounded get": {history.Request{Keyspace: "a", Mode: store.CP, Query: &store.Query{Key: "k", Level: store.Bounded, Bound: time.Second}},
			`"op":"get","keyspace":"a","mode":"cp","key":"k","level":"bounded:1s"`},
		"a cas":        {onCP(casV), `"op":"cas","keyspace":"","mode":"cp","key":"k","expect":"u","value":"v"`},
		"an increment": {onCP(incrTwo), `"op":"incr","keyspace":"","mode":"cp","key":"k","delta":2`},
		"a txn":        {onCP(getTxn), `"op":"txn","keyspace":"","mode":"cp","then":[{"op":"get","key":"k"}]`},
		"a revoke":     {onCP(store.Command{Op: store.Revoke, Lease: 7}), `"op":"lease-revoke","keyspace":"","mode":"cp","lease":7`},
		"a put without a context": {onAP(store.LWW, store.Command{Op: store.Put, Key: "k", W: store.WAll, TTL: time.Second}),
			`"op":"put","keyspace":"","mode":"ap","conflict":"lww","key":"k","w":"all","ttl_ms":1000`},
		"a delete whose context covers nothing": {onAP(store.LWW, store.Command{Op: store.Delete, Key: "k", Context: store.Entry("c")}),
			`"op":"delete","keyspace":"","mode":"ap","conflict":"lww","key":"k","covers":[]`},
		"a blind put": {onAP(store.Siblings, store.Command{Op: store.Put, Key: "k", Blind: true}),
			`"op":"put","keyspace":"","mode":"ap","conflict":"siblings","key":"k","covers":[]`},
		"an added member": {onAP(store.Set, store.Command{Op: store.Put, Key: "k", Field: "m"}),
			`"op":"add","keyspace":"","mode":"ap","conflict":"set","key":"k","value":"m"`},
		"a removed member": {onAP(store.Set, store.Command{Op: store.Delete, Key: "k", Field: "m"}),
			`"op":"remove","keyspace":"","mode":"ap","conflict":"set","key":"k","value":"m"`},
		"an empty field": {onAP(store.Map, store.Command{Op: store.Put, Key: "k", Field: "f"}),
			`"op":"put","keyspace":"","mode":"ap","conflict":"map","key":"k","field":"f"`},
		"a removed field": {onAP(store.Map, store.Command{Op: store.Delete, Key: "k", Field: "f"}),
			`"op":"remove","keyspace":"","mode":"ap","conflict":"map","key":"k","field":"f"`},
	} {
		wantJSON(t, name, c.request.Call(), `{"process":0,`+c.want+`}`)
	}
}

func TestResultBecomesAnAnswer(t *testing.T) {
	result := store.Result{Revision: 9, Replaced: 4, Found: true, Value: []byte("7"), Held: true, Deleted: 3, Steps: []store.StepResult{{Found: true}}}
	conflict := &store.Error{Code: store.Conflict}
	for name, c := range map[string]struct {
		request history.Request
		err     error
		want    string
	}{
		"a cp put":        {onCP(putV), nil, `"ok","revision":9,"replaced":4`},
		"an ap put":       {onAP(store.LWW, putV), nil, `"ok","found":true`},
		"a failed put":    {onCP(putV), conflict, `"fail","code":"Conflict"`},
		"a failed cas":    {onCP(casV), conflict, `"fail","code":"Conflict","found":true,"value":"7","values":["7"],"revision":9`},
		"a cp increment":  {onCP(incrTwo), nil, `"ok","value":"7","revision":9,"replaced":4`},
		"an ap increment": {onAP(store.Counter, incrTwo), nil, `"ok","found":true,"value":"7"`},
		"a txn":           {onCP(getTxn), nil, `"ok","revision":9,"held":true,"steps":[{"found":true}]`},
		"a delete-prefix": {onCP(store.Command{Op: store.DeletePrefix, Prefix: "p"}), nil, `"ok","revision":9,"count":3`},
	} {
		wantJSON(t, name, c.request.WriteAnswer(result, c.err), `{"outcome":`+c.want+`}`)
	}
}

func TestPageBecomesAnAnswer(t *testing.T) {
	cp, ap := history.Request{Mode: store.CP}, history.Request{Mode: store.AP}
	page := store.Page{Revision: 30, Context: store.Entry("c")}
	wantJSON(t, "an absent key", cp.ReadAnswer(page, nil), `{"outcome":"ok","found":false,"revision":30}`)
	wantJSON(t, "a failed get", cp.ReadAnswer(page, &store.Error{Code: store.Unavailable}), `{"outcome":"fail","code":"Unavailable"}`)
	page.Items = []store.Item{{Values: [][]byte{[]byte("a")}, Revision: 12}}
	wantJSON(t, "a value", cp.ReadAnswer(page, nil), `{"outcome":"ok","found":true,"value":"a","values":["a"],"revision":12}`)
	page.Items[0].Values = append(page.Items[0].Values, []byte("b"))
	wantJSON(t, "siblings", ap.ReadAnswer(page, nil), `{"outcome":"ok","found":true,"values":["a","b"],"context":"Yw"}`)
}
