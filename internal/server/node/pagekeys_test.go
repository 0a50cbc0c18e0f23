package node_test

import (
	"io"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/pagetest"
)

func TestRoutesOfThePageKeepToOnePrefix(t *testing.T) {
	linktest.Large(t)
	p, root := pagetest.StartWithAlice(t)
	alice := p.Open(p.As("alice", false))
	const denied = `"code":"Denied"`
	cases := [][3]string{
		{"POST /api/keys/keyspaces", `{}`, `"keyspaces":[{"name":"orders","mode":"cp"}]`},
		{"POST /api/keys/list", `{"keyspace":"orders"}`, `"entries":[{"key":"eu/","folder":true}]`},
		{"POST /api/keys/list", `{"keyspace":"orders","prefix":"eu"}`, `"entries":[{"key":"eu/","folder":true}]`},
		{"POST /api/keys/list", `{"keyspace":"orders","prefix":"eu/"}`, `"entries":[{"key":"eu/1001"}]`},
		{"POST /api/keys/list", `{"keyspace":"orders","prefix":"eu/","after":"a"}`, `"entries":[{"key":"eu/1001"}]`},
		{"POST /api/keys/list", `{"keyspace":"orders","prefix":"us/","known":"x"}`, denied},
		{"POST /api/keys/list", `{"keyspace":"secrets"}`, denied},
		{"POST /api/keys/get", `{"keyspace":"orders","key":"eu/1001"}`, `"state":"same"`},
		{"POST /api/keys/history", `{"keyspace":"orders","key":"eu/1001"}`, `"did":"written"`},
		{"POST /api/keys/edit", `{"do":"put","keyspace":"orders","key":"eu/de/1"}`, `{}`},
		{"POST /api/keys/edit", `{"do":"put","keyspace":"orders","key":"eu/2"}`, denied},
		{"GET /api/events", ``, "event: keysonly"},
		{"GET /api/record", ``, denied},
		{"GET /lesson/cap/api/events", ``, "not found"},
	}
	for _, key := range []string{`"keyspace":"orders","key":"eu"`, `"keyspace":"orders","key":"us/1"`, `"keyspace":"orders","key":"us/absent"`, `"keyspace":"secrets","key":"eu/1"`} {
		cases = append(cases, [][3]string{
			{"POST /api/keys/get", "{" + key + "}", denied},
			{"POST /api/keys/history", "{" + key + "}", denied},
			{"POST /api/keys/edit", `{"do":"delete",` + key + "}", denied},
			{"POST /api/keys/edit", `{"do":"put","at":"n1",` + key + "}", denied},
		}...)
	}
	for _, route := range []string{"op", "key", "links", "node", "load", "record", "lesson", "turn"} {
		cases = append(cases, [3]string{"POST /api/" + route, `{}`, denied})
	}
	for _, c := range cases {
		method, path, _ := strings.Cut(c[0], " ")
		_, answer := p.Ask(alice, method, path, c[1])
		if !strings.Contains(answer, c[2]) || strings.Contains(answer, "secret") && !strings.Contains(c[1], "secret") {
			t.Errorf("%s %s: %s, want %s", c[0], c[1], answer, c[2])
		}
	}

	// An open page has the console only while its user has the rights.
	everything := &kvpb.GrantRequest{Role: "alice", Range: &kvpb.KeyRange{Keyspace: "*", Rights: []string{"read", "admin"}}}
	if _, err := root.Grant(t.Context(), everything); err != nil {
		t.Fatal(err)
	}
	events := p.Events(alice)
	event(t, events, "secret")
	everything.Range.Rights = nil
	if _, err := root.Grant(t.Context(), everything); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, events); err != nil { // until the node ends it
		t.Error(err)
	}
}
