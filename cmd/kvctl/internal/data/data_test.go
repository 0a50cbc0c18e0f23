package data

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/store"
)

// quiet returns a console without input or environment, and the buffer that receives its output.
func quiet() (ui *cli.Console, stdout, stderr *strings.Builder) {
	stdout, stderr = new(strings.Builder), new(strings.Builder)
	return &cli.Console{In: strings.NewReader(""), Out: stdout, Err: stderr, Getenv: func(string) string { return "" }}, stdout, stderr
}

func TestReplyHasTheFieldsThatApply(t *testing.T) {
	cp := store.Proof{Node: "n1", Role: "leader", Term: 2, Served: store.Strong, Asked: store.Strong}
	ap := store.Proof{Node: "n1", Role: replies.APRole}
	conflict := &store.Error{Code: store.Conflict}
	for want, r := range map[string]*reply{
		`"found":false,"revision":7,`:                                readReply(client.Item{Revision: 7, Proof: cp}, nil),
		`"found":true,"value":"v","revision":3,`:                     readReply(client.Item{Found: true, Value: []byte("v"), Values: [][]byte{[]byte("v")}, Revision: 3, Proof: cp}, nil),
		`"created":1,"version":2,"lease":9,`:                         readReply(client.Item{Found: true, Created: 1, Version: 2, Lease: 9, Proof: cp}, nil),
		`"revision":5,"replaced":3,"level_asked"`:                    writeReply(client.Result{Revision: 5, Replaced: 3, Proof: cp}, nil),
		`"outcome":"ok","value":"7","revision":6,`:                   writeReply(client.Result{Revision: 6, Value: []byte("7"), Proof: cp}, nil),
		`"value_base64":"/w==",`:                                     readReply(client.Item{Found: true, Value: []byte{255}, Values: [][]byte{{255}}, Proof: cp}, nil),
		`"found":false,"values":[],`:                                 readReply(client.Item{Proof: ap}, nil),
		`"values":["a","b"],`:                                        readReply(client.Item{Found: true, Values: [][]byte{[]byte("a"), []byte("b")}, Proof: ap}, nil),
		`"revision":4,"replaced":0,`:                                 writeReply(client.Result{Revision: 4, Proof: cp}, nil),
		`"context":"Yw","acked":1,"wanted":2,`:                       writeReply(client.Result{Acked: 1, Wanted: 2, Context: []byte("c"), Proof: ap}, nil),
		`"outcome":"fail","found":true,"value":"x","revision":9,`:    writeReply(client.Result{Found: true, Value: []byte("x"), Revision: 9, Proof: cp}, conflict),
		`"outcome":"fail","error":{"code":"Conflict"`:                writeReply(client.Result{Found: true}, conflict), // ap
		`"outcome":"unknown","context":"Yw","acked":1,`:              writeReply(client.Result{Acked: 1, Wanted: 2, Context: []byte("c"), Proof: ap}, &store.Error{Code: store.NotReplicated}),
		`"outcome":"fail","node":"n3","error":{"code":"Unavailable"`: readReply(client.Item{}, &store.Error{Code: store.Unavailable, Node: "n3"}),
	} {
		ui, stdout, _ := quiet()
		ui.PrintJSON(r)
		if !strings.Contains(strings.ReplaceAll(stdout.String(), "}", ",}"), want) {
			t.Errorf("%s is not in %s", want, stdout)
		}
	}
}

// A keepalive or a revoke can be repeated safely. Reading a key does not show the state of a lease.
func TestALeaseThatMayHaveChangedHasAdviceOfItsOwn(t *testing.T) {
	l := &leases{keyspace: "config"}
	for op, want := range map[store.Op]string{store.Grant: "kvctl lease list config", store.KeepAlive: "the same again", store.Revoke: "the same again"} {
		if got := cli.Advice(l.advise(&store.Error{Code: store.Unknown, Op: op.String()})); !strings.HasPrefix(got, want) {
			t.Errorf("%v: try: %s", op, got)
		}
	}
}

func TestConflictOfAFieldNamesItAndItsValue(t *testing.T) {
	line, err := json.Marshal(conflictLine{Field: "f", Content: replies.Content{Value: new("v")}})
	if err != nil || !strings.Contains(string(line), `"field":"f","value":"v"`) {
		t.Errorf("%s, %v", line, err)
	}
}

func TestFenceTextIsReadBack(t *testing.T) {
	for _, f := range []client.Fence{{Key: "lock/{a}/1", Revision: 1}, {Key: "a:b:7", Revision: 1<<64 - 1}} {
		if _, err := addFence(nil, fenceText(f)); err != nil {
			t.Errorf("%v: %v", f, err)
		}
	}
	for _, text := range []string{"a", ":", ":1", "a:", "a:0", "a:-1", "a:1x", "a:18446744073709551616"} {
		if _, err := addFence(nil, text); !errors.Is(err, store.Invalid) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestShownIsOneLine(t *testing.T) {
	for in, want := range map[string]string{
		"": "", "v": "v", "grün, ✓": "grün, ✓", "two\nlines": `"two\nlines"`, "\xff": `"\xff"`, "tab\t": `"tab\t"`, "\x1b[31m": `"\x1b[31m"`,
	} {
		if got := shown([]byte(in)); got != want {
			t.Errorf("%q: got %s, want %s", in, got, want)
		}
	}
}

func TestPrefixDeleteErrorHasProgress(t *testing.T) {
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	d := &prefixDelete{total: 9, reply: prefixDeleted{Count: 4}}
	for want, ctx := range map[string]context.Context{"interrupted; at least 4 of 9": interrupted, "no leader; at least 4 of 9": t.Context()} {
		err := d.withProgress(ctx, &store.Error{Code: store.Unavailable, Msg: "no leader"})
		if !strings.Contains(err.Error(), want) || !strings.Contains(cli.Advice(err), "again") {
			t.Errorf("%v; try: %s", err, cli.Advice(err))
		}
	}
}
