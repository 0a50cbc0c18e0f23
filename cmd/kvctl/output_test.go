package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/store"
)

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
		a, stdout, _ := quiet(nil)
		a.json(r)
		if !strings.Contains(strings.ReplaceAll(stdout.String(), "}", ",}"), want) {
			t.Errorf("%s is not in %s", want, stdout)
		}
	}
}

func TestEveryCodeHasAdvice(t *testing.T) {
	for _, code := range store.Codes {
		if got := advice(&store.Error{Code: code}); got == "" {
			t.Errorf("%s has none", code)
		}
	}
	if advice(&store.Error{Code: store.Conflict, Try: "mine"}) != "mine" {
		t.Error("what the error itself says comes first")
	}
}

// A keepalive or a revoke can be repeated safely. Reading a key does not show the state of a lease.
func TestALeaseThatMayHaveChangedHasAdviceOfItsOwn(t *testing.T) {
	l := &leases{keyspace: "config"}
	for op, want := range map[store.Op]string{store.Grant: "kvctl lease list config", store.KeepAlive: "the same again", store.Revoke: "the same again"} {
		if got := advice(l.advise(&store.Error{Code: store.Unknown, Op: op.String()})); !strings.HasPrefix(got, want) {
			t.Errorf("%v: try: %s", op, got)
		}
	}
}

func TestOnlyControlCharactersAreEscaped(t *testing.T) {
	for in, want := range map[string]string{
		"grün, ✓, 日本　語, 👩‍🚀\n\tend": "grün, ✓, 日本　語, 👩‍🚀\n\tend",
		"\x1b[2J\r\a\x7f":    `<1b>[2J<0d><07><7f>`,
		"\u009b2J \u202eabc": `<9b>2J <202e>abc`,
	} {
		if got := escapeControls(in, func(r rune) string { return fmt.Sprintf("<%02x>", r) }); got != want {
			t.Errorf("%q: got %s, want %s", in, got, want)
		}
	}
}

func TestHintOfTheGoClientBecomesFlags(t *testing.T) {
	for try, want := range map[string]string{
		"a larger bound, or client.At(client.Causal)":                        "a larger bound, or --level causal",
		"client.Config.Seeds with the address that it was told to listen at": "--seeds with the address that it was told to --listen at",
	} {
		if got := advice(&store.Error{Code: store.Unavailable, Try: try}); got != want {
			t.Errorf("try %q, want %q", got, want)
		}
	}
}
